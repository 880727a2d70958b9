"""The problems that the hosts' checks have found. A problem's kind is the name of its check."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from swarm_agent.manager.predicates import is_unfit, node_is_lost
from swarm_agent.model.host.checks import (
    LINK,
    PROGRESS,
    causes_of_silence,
    meaning_of,
    reason_for,
    shows_peer_runs,
    worded,
)
from swarm_agent.model.objects import Fault, Node
from swarm_agent.store.view import Reader

from .schema import Problem

OwnFaults = Mapping[str, Sequence[Fault]]
"""The faults of the manager that answers, by its node id. With a failed disk or no leader, the store may lack them."""


def current(view: Reader, own: OwnFaults | None = None) -> Iterator[tuple[Node, Fault]]:
    """The faults that no other problem explains. A lost host explains those of it and about it, and a failed engine or
    disk explains stalled tasks."""
    own = own or {}
    faulty = [node for node in view.all(Node) if node.faults or node.id in own]
    for node in sorted(faulty, key=lambda it: it.display_name):
        for fault in causes_of_silence(node) if node_is_lost(node) else (*node.faults, *own.get(node.id, ())):
            peer = view.get(Node, fault.peer)
            names_lost_host = bool(fault.peer) and node_is_lost(peer) and not (peer and shows_peer_runs(fault))
            if not names_lost_host and not (fault.check == PROGRESS and is_unfit(node)):
                yield node, fault


def cut_off(view: Reader) -> set[str]:
    """The ids of the hosts that are known to run, but lack a link. If such a one is down, the link is its problem."""
    return {fault.peer for _, fault in current(view) if fault.check == LINK}


def problems(view: Reader, own: OwnFaults | None = None) -> Iterator[Problem]:
    """One for each fault. Two hosts that name each other are one problem."""
    told: set[tuple[str, str]] = set()
    for node, fault in current(view, own):
        problem = _problem(node, fault, view.get(Node, fault.peer))
        if (problem.kind, problem.id) not in told:
            told.add((problem.kind, problem.id))
            yield problem


def _problem(node: Node, fault: Fault, peer: Node | None) -> Problem:
    meaning, names = meaning_of(fault), (node.display_name, peer.display_name if peer else "")
    reason = reason_for(fault, *names)
    if fault.check == LINK and peer is not None and node_is_lost(peer):
        effect = "its tasks are replaced, and those with managed volumes wait"
        reason = f"{names[1]} runs, but counts as down because the leader has no contact with it: {effect}; {reason}"
    return Problem(
        kind=fault.check,
        id="/".join(filter(None, (*sorted((node.id, fault.peer)), fault.subject))),
        name=node.display_name,
        text=worded(meaning.text, fault, *names),
        reason=reason,
        severity=meaning.severity,
    )
