"""Words what retention has deleted, and how long backups stay."""

from __future__ import annotations

import time

from swarm_client.api.schema import Backups
from swarm_client.resources.backup_jobs import Outcome
from swarm_client.rules.keep_rules import GRACE_DAYS, MAX_MANUAL, describe_keep
from swarm_client.rules.words import format_count, parse_stamp


def describe_expiry(outcome: Outcome, found: Backups) -> list[str]:
    """Return the lines that follow a manual backup. `found` is the list of the volume's backups."""
    if outcome.snapshot is None:
        return []
    lines = [f"Expired: {backup}" for backup in outcome.expired]
    if unnamed := outcome.expired_count - len(outcome.expired):
        lines.append(f"Expired: {format_count(unnamed, 'older backup')}")
    if not lines and not outcome.error:
        lines.append("No backup has expired.")
    stay = "It does not expire, because swarm.backup.keep is not set."
    if found.get("Keep"):
        end = _describe_end_of_grace(outcome.snapshot.time)
        stay = f"It stays at least until {end}, or until {MAX_MANUAL} more manual backups follow."
    return [stay, *lines, *describe_former_keep(found)]


def describe_former_keep(found: Backups) -> list[str]:
    """Return a line about retention rules that were lowered and still apply."""
    if not (former := found.get("FormerKeep")):
        return []
    rules, end = describe_keep(former.get("Keep", {})), _describe_end_of_grace(former["LoweredAt"])
    return [
        f"Retention was lowered from {rules} to {describe_keep(found['Keep'])}. "
        f"The new retention deletes backups from {end} on."
    ]


def _describe_end_of_grace(start: str) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(parse_stamp(start) + GRACE_DAYS * 86400))
