"""Orders hosts to delete a stack's logs. The order is stored, so it also reaches a host that is down now."""

from __future__ import annotations

import random

from msgspec.structs import replace

from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Node
from swarm_agent.model.stack.logs import MOST_PURGES, LogOrders, LogPurge
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .feeds import Feed


def order_purge(tx: Tx, stack: str, rng: random.Random, *, forgotten: bool = False) -> None:
    """Store a new purge of a stack's logs."""
    if earlier := tx.get(LogPurge, stack):
        tx.update(replace(earlier, token=new_id(rng), forgotten=forgotten))
        return
    oldest_first = sorted(tx.all(LogPurge), key=lambda purge: purge.version.index)
    for purge in oldest_first[: 1 - MOST_PURGES]:
        tx.delete(LogPurge, purge.id)
    tx.create(LogPurge(id=stack, token=new_id(rng), forgotten=forgotten))


def _list_orders(view: Reader, node: Node) -> LogOrders | None:
    purges = {purge.id: purge.token for purge in view.all(LogPurge)}
    return LogOrders(purges=purges) if purges else None


FEED = Feed(kinds=(LogPurge,), compute=_list_orders)
