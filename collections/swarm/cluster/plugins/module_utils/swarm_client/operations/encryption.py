"""Decides whether a cluster encrypts all traffic between its hosts, and reads the agent's report about it. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from ..rules.address_choice import is_address, is_public

Json = dict[str, Any]
LABEL = "swarm.encryption"
PATH = "/swarm-agent/v1/encryption"


def public(addresses: Iterable[str]) -> list[str]:
    """Those that are addresses of the internet. A name of an interface is none."""
    return [address for address in addresses if is_address(address) and is_public(address)]


def of_new_cluster(chosen: bool | None, addresses: Iterable[str]) -> bool | None:
    """The setting of a new cluster whose hosts have these data path addresses. None leaves it to the agent."""
    return True if chosen is None and public(addresses) else chosen


def exposure(report: Json, addresses: Iterable[str]) -> str:
    """The warning for a cluster that is to have hosts at these addresses, or "".

    Whoever has turned encryption off is warned only about new hosts.
    """
    members = {node["Address"] for node in report["Nodes"]}
    hosts = members | set(addresses)
    exposed = public(sorted(hosts - members if report["Setting"] else hosts))
    if report["Setting"] == "on" or len(hosts) < 2 or not exposed:
        return ""
    return (
        f"this cluster does not encrypt the traffic between its hosts, so containers' traffic to {', '.join(exposed)} "
        "crosses the internet in clear text. Run `swarm encryption on`, or set swarm_cluster_encryption to true. "
        "That restarts no task."
    )


def obstacles(report: Json) -> list[str]:
    """Why some host does not do what the setting says; empty if all do."""
    if report["Blocked"]:
        return [f"{report['Blocked']}, or turn encryption on again", *report["Problems"]]
    if report["Problems"] or report["Settled"]:
        return list(report["Problems"])
    return [f"no confirmation from {', '.join(report['WaitingFor']) or 'the leader'}"]
