"""`Leader`: the control loops that run only on the leader.

A manager creates and starts it on becoming the leader, and stops and discards it on losing leadership. There is no
handover: all loops read their state from the store, so a new leader continues where the old one stopped.
"""

from __future__ import annotations

import logging
import random
import time
from collections.abc import Callable, Container, Sequence

from swarm_agent.model.network.addresses import DEFAULT_GOSSIP_PORT
from swarm_agent.model.objects import Node
from swarm_agent.raft.driver import RaftNode
from swarm_agent.store.store import Store

from . import log_purges
from .allocator.core import Allocator
from .backups import orders as backup_orders
from .backups.joint_pauses import JointPauseLoop
from .backups.loop import BackupLoop
from .backups.state_saver import StateSaver
from .clock_repair import ClockRepair
from .dispatcher.dispatcher import Dispatcher
from .dispatcher.liveness import Gossip
from .encryption_switch import EncryptionSwitch
from .ends.sweeper import EndSweeper
from .feeds import Feed
from .gossip_keys import GossipKeys
from .images import loop as image_loop
from .level_raiser import LevelRaiser
from .orchestrator.loop import Orchestrator
from .orchestrator.rebalancer import Rebalancer
from .orchestrator.runs import RunSweeper
from .previews.loop import PreviewLoop
from .proofs import orders as proof_orders
from .proofs.loop import ProofLoop
from .raft_roster import RaftRoster
from .reconcile.key_loop import Clock
from .reconcile.single_loop import BackgroundLoop
from .releases.look import LeaderParts
from .releases.loop import ReleaseLoop
from .root_rotation import RootRotation
from .routes import answer_check_orders
from .routes import table as route_table
from .routes.certificate_loop import CertificateLoop
from .routes.routers import RouterStates
from .scheduler.core import Scheduler
from .variable_expiry import VariableSweeper
from .volumes import orders as volume_orders
from .volumes.loop import VolumeLoop

log = logging.getLogger(__name__)

KeysSettled = Callable[[Sequence[bytes], Container[str]], bool]
"""Whether all live hosts of these nodes hold exactly these gossip keys (DataPlane.all_hold)."""

FEEDS: list[Feed] = [
    answer_check_orders.FEED,
    route_table.FEED,
    volume_orders.FEED,
    backup_orders.FEED,
    proof_orders.FEED,
    image_loop.FEED,
    log_purges.FEED,
]
"""What the hosts get besides Welcome and Assignments."""


class Leader:
    """The leader's loops.

    `rng`: id source (`random.SystemRandom()`). `clock`: wall clock in ns since the epoch. `liveness(node_id)`: gossip's
    verdict (True alive, False dead, None unknown). `raft`: None for a store without it.
    `restart` asks the manager to replace this object with a new one. `dispatcher` serves node sessions, and
    explains `booting_until`. `api_socket` leads to this host's agent.
    """

    def __init__(
        self,
        store: Store,
        *,
        rng: random.Random,
        clock: Clock = time.time_ns,
        liveness: Gossip = lambda _: None,
        gossip_port: int = DEFAULT_GOSSIP_PORT,
        raft: RaftNode | None = None,
        keys_settled: KeysSettled = lambda keys, nodes: False,
        restart: Callable[[], None] = lambda: None,
        booting_until: float = 0.0,
        api_socket: str = "",
    ) -> None:
        self._store, self._raft = store, raft
        self.dispatcher = Dispatcher(
            store, clock=clock, liveness=liveness, gossip_port=gossip_port, feeds=FEEDS, booting_until=booting_until
        )
        around = LeaderParts(rng, self.dispatcher.reports, gossip_port, liveness)
        # Tasks pass through the loops in this order. Only the first must start before the others.
        self._loops: list[BackgroundLoop | Orchestrator] = [
            ClockRepair(store, clock=clock, restart=restart),
            Orchestrator(
                store, clock=clock, rng=rng, is_connected=self.dispatcher.is_connected, reports=self.dispatcher.reports
            ),
            Allocator(store, clock=clock),
            Scheduler(store, clock=clock),
            Rebalancer(store, clock=clock, rng=rng),
            RunSweeper(store),
            EndSweeper(store, clock=clock),
            VariableSweeper(store),
            VolumeLoop(store, self.dispatcher.reports, clock=clock, rng=rng),
            RootRotation(store, rng=rng),
            EncryptionSwitch(store),
            CertificateLoop(store, clock=clock),
            RouterStates(store, self.dispatcher.reports),
            ReleaseLoop(store, around, clock=clock, api_socket=api_socket),
            BackupLoop(store, self.dispatcher.reports, clock=clock, rng=rng),
            JointPauseLoop(store, self.dispatcher.reports),
            StateSaver(store, clock=clock),
            ProofLoop(store, self.dispatcher.reports, clock=clock, rng=rng),
            PreviewLoop(store, rng=rng),
            image_loop.ImageLoop(store, self.dispatcher.reports),
            LevelRaiser(store, self.dispatcher.is_connected),
            self.dispatcher,
            GossipKeys(store, lambda keys: keys_settled(keys, {node.id for node in store.view().all(Node)})),
        ]
        if raft is not None:
            self._loops.append(RaftRoster(store, raft))

    async def start(self) -> None:
        """Start all loops. Returns when they are running."""
        for loop in self._loops:
            await loop.start()
        # A leader hands over when its agent stops in order. Its containers keep running, although gossip loses it.
        predecessor = self._raft.predecessor if self._raft is not None else 0
        for node in self._store.view().all(Node):
            if predecessor and node.raft_id == predecessor:
                self.dispatcher.expect_restart(node.id)
        log.info("started %d control loops", len(self._loops))

    async def stop(self) -> None:
        """Stop all loops. A write in progress may still take effect. Stopping twice is harmless."""
        for loop in reversed(self._loops):
            await loop.stop()
