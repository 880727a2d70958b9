"""Keeps a manager's keys on disk under the cluster's unlock key.

The unlock key is in the cluster object, so every manager learns of a new one through the log. `Autolock` puts the keys
under the new lock, and then makes a new raft key, because the old one was on disk under another lock, or none. It also
replaces a raft key after KEY_LIFE. After a start, it finishes what a crash interrupted.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.objects import Cluster
from swarm_agent.pki import locking
from swarm_agent.raft.driver import RaftNode
from swarm_agent.store.store import Store

from .keys import lock_name, turn_is_due

if TYPE_CHECKING:
    from .certificates import CertificateHolder

log = logging.getLogger(__name__)

CHECK_INTERVAL = 3600.0  # seconds between looks at the key's age
RETRY = 5.0  # seconds


class Autolock(SingleLoop):
    """Runs on every manager. Calls `relocked()` after a change of the lock, because the TLS key should be new then
    too."""

    NAME = "autolock"
    KINDS = (Cluster,)

    def __init__(
        self, store: Store, raft: RaftNode, certificates: CertificateHolder, *, relocked: Callable[[], None]
    ) -> None:
        super().__init__(store, every=CHECK_INTERVAL, retry=RETRY)
        self._raft = raft
        self._certificates = certificates
        self._relocked = relocked

    async def reconcile(self) -> None:
        clusters = self._store.view().all(Cluster)
        if not clusters:
            return
        keys, wanted = self._certificates.keys, locking.parse_unlock_key(clusters[0].unlock_key)
        if wanted != keys.lock:
            await self._certificates.change_lock(wanted)
            log.info("this manager's keys are %s", "locked" if wanted is not None else "no longer locked")
            if wanted is not None:
                self._relocked()
        if turn_is_due(await asyncio.to_thread(keys.raft_keys), wanted, time.time_ns()):
            turning = await asyncio.to_thread(keys.begin_turning)
            await self._raft.rotate_keys(turning.raw)
            await asyncio.to_thread(keys.end_turning, turning, lock_name(wanted))
