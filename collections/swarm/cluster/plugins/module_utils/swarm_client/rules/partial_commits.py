"""The history names the services of a partial deployment behind its commit, as in "1a2b-dirty (only web)"."""

from __future__ import annotations

ONLY = "(only "


def has_deployed(commit: str, service: str) -> bool:
    """Return whether an entry deployed this service from the files, and did not just record its existing spec."""
    named = commit.partition(ONLY)[2]
    return not named.endswith(")") or service in named[:-1].split(", ")  # the cluster cuts a long list off
