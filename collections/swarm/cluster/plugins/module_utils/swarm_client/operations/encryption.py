"""Decides whether a cluster encrypts all traffic between its hosts, and waits until the hosts apply the setting."""

from __future__ import annotations

from collections.abc import Iterable

from ..api.answers import Json
from ..api.client import Client
from ..api.polling import FOREVER, Tell, ignore, poll
from ..rules.address_choice import is_address, is_public

PATH = "/swarm-agent/v1/encryption"
PROGRESS = 10.0  # seconds between the lines of a wait


def read_report(client: Client) -> Json:
    """Return the setting, and what each host does."""
    return dict(client.get(PATH))


def read_stored_setting(cluster: Json) -> str:
    """Return "on" or "off" from the cluster's object, or "" if nobody has chosen."""
    return str(((cluster.get("Spec") or {}).get("Labels") or {}).get("swarm.encryption", ""))


def select_public(addresses: Iterable[str]) -> list[str]:
    """Return the public IP addresses among these. Interface names are skipped."""
    return [address for address in addresses if is_public(address)]


def choose_initial_setting(chosen: bool | None, addresses: Iterable[str]) -> bool | None:
    """Return the setting for a new cluster with these data path addresses. None selects the agent's default."""
    return True if chosen is None and select_public(addresses) else chosen


def is_join_exposed(report: Json, addresses: Iterable[str]) -> bool:
    """Return whether the new hosts among these data path addresses must wait until the cluster encrypts."""
    members = {node["Address"] for node in report["Nodes"]}
    new = set(filter(is_address, addresses)) - members
    is_clear = report["Setting"] != "off" and report["Stage"] not in ("sending", "on")
    return is_clear and bool(new) and bool(select_public(members | new))


def find_obstacles(report: Json, setting: str) -> str:
    """Return why a host has not applied the setting, or "" if all hosts have."""
    if found := "; ".join(filter(None, [report["Blocked"], *report["Problems"]])):
        return found
    is_done = report["Settled"] and (report["Setting"] or "off") == setting
    return "" if is_done else f"no confirmation from {', '.join(report['WaitingFor']) or 'the leader'}"


def await_setting(client: Client, setting: str, timeout: float, patience: float = FOREVER, tell: Tell = ignore) -> Json:
    """Return the report when all hosts apply the setting, at the timeout, or when the same hosts were blocked for
    `patience` seconds."""
    blocked, blocked_at, told_at = "", 0.0, 0.0
    for waited in poll(timeout):
        report = dict(client.get(PATH))
        if report["Blocked"] != blocked:
            blocked, blocked_at = report["Blocked"], waited
        if not (obstacles := find_obstacles(report, setting)) or (blocked and waited - blocked_at >= patience):
            break
        if waited - told_at >= PROGRESS:
            told_at = waited
            tell(f"waiting: {obstacles}")
    return report
