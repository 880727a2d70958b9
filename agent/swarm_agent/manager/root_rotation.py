"""Completes a root certificate rotation when every node has a certificate from the next root. Runs on the leader.

The rotation also waits for nodes that are down, because they could not reconnect otherwise. Remove a permanently lost
node to let the rotation complete.
"""

from __future__ import annotations

import logging
import random

from swarm_agent.model.objects import Cluster, Node
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

from .control import roots
from .reconcile.single_loop import SingleLoop

log = logging.getLogger(__name__)


class RootRotation(SingleLoop):
    """Completes the rotation as soon as `roots.is_complete` is true."""

    NAME = "root-rotation"
    KINDS = (Cluster, Node)

    def __init__(self, store: Store, *, rng: random.Random) -> None:
        super().__init__(store)
        self._rng = rng

    async def reconcile(self) -> None:
        view = self._store.view()
        due = any(roots.is_complete(cluster, view.all(Node)) for cluster in view.all(Cluster))
        if due and await self._store.update(self._complete):
            log.info("all nodes have a certificate of the new root; the old root is no longer trusted")

    def _complete(self, tx: Tx) -> bool:
        for cluster in tx.all(Cluster):
            if roots.is_complete(cluster, tx.all(Node)):
                tx.update(roots.completed(cluster, self._rng))
                return True
        return False
