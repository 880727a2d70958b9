"""Enables signed gossip rows in a cluster that older agents created, without refusing any valid row meanwhile.

First, all nodes must run an agent that supports signatures. Then the leader creates the key and signs their rows.
Later, nodes accept only signed rows. This is irreversible, so an old or hostile agent cannot force a downgrade.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from msgspec.structs import replace

from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.objects import Cluster
from swarm_agent.pki.row_signatures import new_key
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

log = logging.getLogger(__name__)

GRACE = 60.0
"""Seconds that nodes get to announce their rows with signatures."""


class RowSigning(SingleLoop):
    """Runs on the leader. `ready()`: whether all nodes that are not down support signatures."""

    NAME = "row-signing"
    KINDS = (Cluster,)

    def __init__(self, store: Store, ready: Callable[[], bool], *, grace: float = GRACE) -> None:
        super().__init__(store, every=grace, retry=grace)
        self._ready = ready
        self._grace = grace
        self._since: float | None = None

    async def reconcile(self) -> None:
        cluster = self._store.view().cluster()
        if cluster is None or cluster.rows_signed:
            self.every = None  # no more periodic checks
            return
        now = asyncio.get_running_loop().time()
        if not self._ready():
            self._since = None
        elif self._since is None:
            self._since = now
            if not cluster.row_key:
                await self._store.update(lambda tx: _change(tx, row_key=new_key()))
        elif now - self._since >= self._grace:
            await self._store.update(lambda tx: _change(tx, rows_signed=True))
            log.info("all nodes announce signed rows; unsigned rows are refused from now on")


def _change(tx: Tx, **changes: object) -> None:
    for cluster in tx.all(Cluster):
        tx.update(replace(cluster, **changes))
