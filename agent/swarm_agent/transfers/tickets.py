"""Tickets: the leader issues one for each transfer, and the host that has the data checks it. Pure."""

from __future__ import annotations

from swarm_agent.model.transfers import Ticket
from swarm_agent.pki.row_signatures import is_ticket, sign_ticket

TTL = 3600  # seconds during which a ticket can start a transfer


class SourceError(Exception):
    """The source host cannot or will not send the data. The message says why."""


def issue(key: str, node_id: str, kind: str, subject: str, now: float) -> Ticket:
    """A ticket that lets the node download this thing. `key`: the leader's private one."""
    return sign_ticket(key, Ticket(node_id, subject, int(now) + TTL, kind=kind))


def check(key: str, ticket: Ticket, node_id: str, kind: str, now: float) -> None:
    """Raise SourceError unless the leader issued the ticket to this node, for this kind of thing, and it has not
    expired. `key`: the leader's public one."""
    if not key or (ticket.node_id, ticket.kind) != (node_id, kind) or not is_ticket(key, ticket):
        raise SourceError(f"the leader did not let node {node_id} have this {kind}")
    if ticket.expires < now:
        raise SourceError(f"the permission for this {kind} has expired; check the clocks of the hosts")
