"""Rewords the engine's errors that only mean that its firewall rules were flushed."""

from __future__ import annotations

import re

_NO_CHAIN = re.compile(r"No chain/target/match by that name|Chain '[^']+' does not exist|Couldn't load target")


def explained(error: str, hostname: str) -> str:
    """The error with its cause and remedy, or else as it is."""
    if "iptables" not in error or "DOCKER" not in error or not _NO_CHAIN.search(error):
        return error
    return f"the engine's firewall rules on {hostname} are gone; run `systemctl restart docker` there"
