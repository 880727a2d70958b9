"""Makes signed gossip rows mandatory in a cluster that rose to feature level 2, without refusing any valid row.

The level brings the key, and the leader signs all rows with it. Nodes need some time to announce them again. After
that, they accept only signed rows.
"""

from __future__ import annotations

import asyncio
import logging

from msgspec.structs import replace

from swarm_agent.model.objects import Cluster
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

from .reconcile.single_loop import SingleLoop

log = logging.getLogger(__name__)

GRACE = 60.0
"""Seconds that nodes get to announce their rows with signatures."""


class RowSigning(SingleLoop):
    """Runs on the leader."""

    NAME = "row-signing"
    KINDS = (Cluster,)

    def __init__(self, store: Store) -> None:
        super().__init__(store, retry=GRACE)

    async def reconcile(self) -> None:
        cluster = self._store.view().cluster()
        if cluster is not None and cluster.row_key and not cluster.rows_signed:
            await asyncio.sleep(GRACE)
            await self._store.update(_require_signatures)
            log.info("all nodes announce signed rows; unsigned rows are refused from now on")


def _require_signatures(tx: Tx) -> None:
    for cluster in tx.all(Cluster):
        tx.update(replace(cluster, rows_signed=True))
