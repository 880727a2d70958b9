"""Raises the cluster's feature level when all nodes have reached a higher one."""

from __future__ import annotations

import logging
from collections.abc import Callable

from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Node
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

from .control import levels, volume_defaults
from .reconcile.single_loop import SingleLoop

log = logging.getLogger(__name__)

PERIOD = 1.0  # seconds between checks while only sessions are missing; a new session may change no object


class LevelRaiser(SingleLoop):
    """Runs on the leader. `connected(node_id)`: whether the node has a session with this leader.

    A node's stored level may be outdated if its host went back under an older leader. So the loop waits until each
    node has reported to this leader or is down.
    """

    NAME = "level-raiser"
    KINDS = (Node,)

    def __init__(self, store: Store, connected: Callable[[str], bool]) -> None:
        super().__init__(store)
        self._connected = connected

    async def reconcile(self) -> None:
        view = self._store.view()
        level = levels.current(view)
        due = level < CURRENT and levels.reachable(view) > level
        self.every = PERIOD if due else None
        if due and (raised := await self._store.update(self._raise)) > level:
            log.info("the cluster's feature level rose from %d to %d; older agents are refused", level, raised)

    def _raise(self, tx: Tx) -> int:
        if all(node.status.state == "down" or self._connected(node.id) for node in tx.all(Node)):
            levels.raise_to(tx, levels.reachable(tx))
            volume_defaults.store_default(tx)
        return levels.current(tx)
