"""Joins the verdicts of both ends of a path, and says what follows from them (pure).

One end may be alone with its verdict: a host whose large packets arrive does not notice that the answers to them would
be lost. A host speaks only about its own paths, so a hostile one can only make the others avoid it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from swarm_agent.model.host.checks import DATA_PORT, LARGE_PACKETS, LINK
from swarm_agent.model.objects import Fault
from swarm_agent.network.plan.tables import NetworkTables
from swarm_client.rules.words import format_count

from .rows import PathCause, PathKind, PathRow, PathVerdict
from .targets import PathTarget
from .watch import PathKey

NAMED_SERVICES = 3


class BrokenPath(NamedTuple):
    """`sender`: the node whose packets are lost, if the other's are known to arrive; else ""."""

    path: PathKey
    cause: PathCause
    certain: bool
    sender: str = ""


def accusations(node_id: str, rows: Mapping[str, PathRow]) -> dict[PathKey, PathVerdict]:
    """The other hosts' verdicts about their paths to this one."""
    verdicts = ((owner, verdict) for owner, row in rows.items() if owner != node_id for verdict in row.verdicts)
    return {PathKey(owner, verdict.tunnel): verdict for owner, verdict in verdicts if verdict.peer == node_id}


def broken_paths(node_id: str, own: Iterable[PathVerdict], theirs: Mapping[PathKey, PathVerdict]) -> list[BrokenPath]:
    """The paths that either end calls broken. Both ends get the same result."""
    mine = {PathKey(verdict.peer, verdict.tunnel): verdict for verdict in own}
    found = []
    for path in sorted({*mine, *theirs}):
        ends = {end: side[path] for end, side in ((node_id, mine), (path.peer, theirs)) if path in side}
        _, surest = max(ends.items(), key=lambda end: (end[1].certain, end[0]))
        hearing = [end for end, verdict in ends.items() if verdict.hears]
        found.append(BrokenPath(path, surest.cause, surest.certain, hearing[0] if len(hearing) == 1 else ""))
    return found


def unreached(tables: NetworkTables, paths: Collection[PathKey], beside_mesh: Collection[str]) -> frozenset[str]:
    """The addresses of the tasks behind these paths. `beside_mesh`: the networks of `PathKind.NETWORK`."""
    if not paths:
        return frozenset()
    found: set[str] = set()
    for owner, row in tables.endpoints:
        if (owner, PathKind.MESH) in paths:
            found.update(address.ip for address in row.addresses)
        elif (owner, PathKind.NETWORK) in paths:
            found.update(address.ip for address in row.addresses if address.network_id in beside_mesh)
    return frozenset(found)


def fault_of(
    broken: BrokenPath, target: PathTarget, node_id: str, tables: NetworkTables, rows: Mapping[str, PathRow]
) -> Fault:
    """The fault that the node reports for a path. model/host/checks.py has its text and its remedy."""
    peer = broken.path.peer
    names = {end: rows.get(end, PathRow()).hostname or end for end in (node_id, peer)}
    ends = sorted(names, key=lambda end: (end != broken.sender, names[end]))
    first, second = (f"{names[end]} ({tables.hosts.get(end, 'no address')})" for end in ends)
    way = f"from {first} to {second}, but not the other way" if broken.sender else f"between {first} and {second}"
    large_are_lost = f"small packets pass, and those of {target.wire_size} bytes are lost {way}"
    check, subject, seen = {
        PathCause.LINK: (LINK, "", f"UDP and TCP are lost {way}"),
        PathCause.PORT: (DATA_PORT, str(target.port), f"TCP passes, and the tunnel's packets are lost {way}"),
        PathCause.SIZE: (LARGE_PACKETS, "", large_are_lost),
    }[broken.cause]
    only_on = _services_by_only_host(tables)
    cut_off = [(here, there) for here, there in (ends, ends[::-1]) if there in only_on]
    effects = [f"{names[here]} may be unable to reach any task of {_some(only_on[there])}" for here, there in cut_off]
    return Fault(check=check, subject=subject, peer=peer, detail="; ".join((seen, *effects)))


def _services_by_only_host(tables: NetworkTables) -> dict[str, list[str]]:
    """For each host, the services that have active tasks there and nowhere else, such as a database."""
    hosts: dict[str, set[str]] = {}
    for owner, row in tables.endpoints:
        if row.active and row.service_name:
            hosts.setdefault(row.service_name, set()).add(owner)
    found: dict[str, list[str]] = {}
    for name, owners in sorted(hosts.items()):
        if len(owners) == 1:
            found.setdefault(owners.pop(), []).append(name)
    return found


def _some(names: list[str]) -> str:
    more = len(names) - NAMED_SERVICES
    return ", ".join(names[:NAMED_SERVICES]) + (f" and {format_count(more, 'other service')}" if more > 0 else "")
