"""The problems that the hosts' checks have found. A problem's kind is the name of its check."""

from __future__ import annotations

from collections.abc import Iterator

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.checks import meaning_of, worded
from swarm_agent.model.objects import Fault, Node
from swarm_agent.store.view import Reader

from .schema import Problem


def problems(view: Reader) -> Iterator[Problem]:
    """One for each fault. A lost host has its own problem, which explains the faults of it and about it."""
    told: set[tuple[str, str]] = set()
    for node in sorted((node for node in view.all(Node) if node.faults), key=_name):
        for fault in () if node_is_lost(node) else node.faults:
            peer = view.get(Node, fault.peer) if fault.peer else None
            if fault.peer and node_is_lost(peer):
                continue
            problem = _problem(node, fault, peer)
            if (problem.kind, problem.id) not in told:  # two hosts that name each other are one problem
                told.add((problem.kind, problem.id))
                yield problem


def _problem(node: Node, fault: Fault, peer: Node | None) -> Problem:
    meaning, names = meaning_of(fault), (_name(node), _name(peer) if peer else "")
    return Problem(
        kind=fault.check,
        id="/".join(filter(None, (*sorted((node.id, fault.peer)), fault.subject))),
        name=_name(node),
        text=worded(meaning.text, fault, *names),
        reason="; ".join(filter(None, (fault.detail, worded(meaning.remedy, fault, *names)))),
        severity=meaning.severity,
    )


def _name(node: Node) -> str:
    return node.description.hostname or node.id
