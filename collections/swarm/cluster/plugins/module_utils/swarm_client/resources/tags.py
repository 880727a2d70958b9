"""Reads what the cluster has seen of its services' tags, and lets it ask the registries. All raise ClientError."""

from __future__ import annotations

from ..api.client import Client
from ..api.schema import TagReport

PATH = "/swarm-agent/v1/images/tags"
OUTDATED, UNKNOWN = "outdated", "unknown"


def read_tags(client: Client, stack: str | None = None) -> TagReport:
    report: TagReport = client.get(PATH, stack=stack)
    return report


def check_tags(client: Client, stack: str | None = None) -> TagReport:
    """Let the leader ask the registries now, even if the daily check is off."""
    report: TagReport = client.post(f"{PATH}/check", {}, stack=stack)
    return report


def set_daily(client: Client, is_on: bool, *, dry_run: bool = False) -> bool:
    """Turn the daily check on or off, and return whether that is a change."""
    is_change = read_tags(client, "-")["IsDaily"] != is_on
    if is_change and not dry_run:
        client.post(f"{PATH}/daily", {}, on=is_on)
    return is_change
