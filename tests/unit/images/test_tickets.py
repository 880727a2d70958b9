"""Tickets permit one node to get one thing of one kind, and older agents understand those for images."""

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.model.transfers import Ticket
from swarm_agent.pki.row_signatures import _private, new_key, public_key
from swarm_agent.transfers import tickets

KEY = new_key()
TICKET = tickets.issue(KEY, "node", "image", "sha256:1", now=0)


@pytest.mark.parametrize(
    ("ticket", "node_id", "kind", "now"),
    [
        (TICKET, "other", "image", 0),
        (TICKET, "node", "volume", 0),
        (replace(TICKET, kind="volume"), "node", "volume", 0),
        (replace(TICKET, subject="sha256:2"), "node", "image", 0),
        (TICKET, "node", "image", tickets.TTL + 1),
    ],
)
def test_a_ticket_is_refused_for_anything_else(ticket, node_id, kind, now):
    with pytest.raises(tickets.SourceError):
        tickets.check(public_key(KEY), ticket, node_id, kind, now)


class ReleasedTicket(msgspec.Struct, array_like=True):
    node_id: str
    image: str
    expires: int
    signature: bytes = b""


def test_tickets_for_images_pass_between_old_and_new_agents():
    signature = _private(KEY).sign(msgspec.msgpack.encode(("image", "node", "sha256:1", tickets.TTL)))
    old = ReleasedTicket("node", "sha256:1", tickets.TTL, signature)
    assert msgspec.json.decode(msgspec.json.encode(TICKET), type=ReleasedTicket) == old
    tickets.check(public_key(KEY), msgspec.json.decode(msgspec.json.encode(old), type=Ticket), "node", "image", 0)
