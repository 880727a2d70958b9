"""Runs the rounds of probes, gossips their verdicts, and holds the results for balancers, router and checks."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import msgspec

from swarm_agent.gossip import GossipNode, State
from swarm_agent.gossip.types import NO_VERSION
from swarm_agent.model.host.checks import MAX_FAULTS
from swarm_agent.model.objects import Fault
from swarm_agent.network.plan.probes import beside_mesh
from swarm_agent.network.plan.state import KernelState
from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.system.background import end

from . import findings
from .clear_proof import ClearProof
from .findings import BrokenPath
from .rows import KEY, MAX_VERDICTS, TABLE, PathKind, PathRow, PathVerdict, RouterHealth, decode_row
from .targets import PathTarget, own_sizes, targets
from .watch import CALM, PathKey, PathWatch
from .wire import ProbeSockets

log = logging.getLogger(__name__)

ASKING = 30.0  # seconds for which gossip asks the other hosts to confirm a verdict, also through third hosts
_IGNORES_PINGS = Path("/proc/sys/net/ipv4/icmp_echo_ignore_all")

InKernel = Callable[[], tuple[NetworkTables, KernelState]]


class PathMonitor:
    """The paths of one host. `on_change` is called when `marked` would give another result, and
    `on_proof` when `unanswered_in_clear` has changed."""

    def __init__(
        self, node_id: str, on_change: Callable[[], None], on_proof: Callable[[], None] = lambda: None
    ) -> None:
        self._node_id = node_id
        self._on_change = on_change
        self._on_proof = on_proof
        self._proof = ClearProof()
        self._gossip: GossipNode | None = None
        self._task: asyncio.Task[None] | None = None
        self._asking: asyncio.Task[set[str]] | None = None
        self._watch = PathWatch()
        self._error = ""
        self._own_health: RouterHealth | None = None
        self._row, self._version = PathRow(), NO_VERSION  # as published

        # These change with the tables:
        self._is_outdated = True
        self._tables, self._state = NetworkTables(), KernelState()
        self._beside_mesh: set[str] = set()
        self._sizes: dict[PathKind, int] = {}
        self._rows: dict[str, PathRow] = {}
        self._accusations: dict[PathKey, PathVerdict] = {}
        self._targets: dict[PathKey, PathTarget] = {}

        self._broken: list[BrokenPath] = []

    def start(self, gossip: GossipNode, in_kernel: InKernel, underlay: str) -> None:
        """`in_kernel()`: the tables that the kernel has, and the plan for them."""
        self._gossip = gossip
        self._task = asyncio.create_task(self._run(gossip, in_kernel, underlay), name="paths")

    async def stop(self) -> None:
        await end(self._task, self._asking)
        self._gossip, self._broken = None, []

    # --- results -----------------------------------------------------------------------------------------------------

    def marked(self, tables: NetworkTables) -> NetworkTables:
        """The tables, with the addresses that this host does not reach. Call it after each change in gossip."""
        self._is_outdated = True
        paths = {broken.path for broken in self._broken}
        return replace(tables, unreached=findings.unreached(tables, paths, self._beside_mesh)) if paths else tables

    def cut_off(self, tables: NetworkTables) -> frozenset[str]:
        """Those of the unreached addresses whose host is known to run."""
        return findings.unreached(tables, {broken.path for broken in self._broken if broken.certain}, self._beside_mesh)

    @property
    def unanswered_in_clear(self) -> list[str]:
        """The addresses of the hosts that are not known to answer without WireGuard."""
        return self._proof.unanswered

    async def faults(self) -> list[Fault]:
        """One for each path that is certainly broken. Raises OSError if this host cannot send probes."""
        if self._error:
            raise OSError(self._error)
        named = [broken for broken in self._broken if broken.certain and broken.path in self._targets][:MAX_FAULTS]
        return [findings.fault_of(it, self._targets[it.path], self._node_id, self._tables, self._rows) for it in named]

    def other_routers(self, own: RouterHealth | None) -> list[RouterHealth]:
        """Announce this router's health. Returns those of the other routers whose agents answer."""
        self._own_health = own
        if self._gossip is None or own is None:
            return []
        found = []
        for owner, row in self._rows.items():
            if row.router is not None and owner != self._node_id:
                member = self._gossip.member(owner)
                found += [row.router] if member is not None and member.state is State.ALIVE else []
        return found

    # --- rounds ------------------------------------------------------------------------------------------------------

    async def _run(self, gossip: GossipNode, in_kernel: InKernel, underlay: str) -> None:
        sockets = ProbeSockets(underlay, gossip.address[1])
        try:
            while True:
                try:
                    self._round(gossip, in_kernel, sockets)
                    self._error = ""
                except Exception as error:
                    self._give_up(error)
                await asyncio.sleep(CALM if self._error else self._watch.pause)
        finally:
            sockets.close()

    def _round(self, gossip: GossipNode, in_kernel: InKernel, sockets: ProbeSockets) -> None:
        arrivals = sockets.receive()
        tables, state = in_kernel()
        if self._is_outdated or state is not self._state:
            self._read(gossip, tables, state)
            sockets.aim(self._targets)
        probes = self._watch.round(arrivals, lambda peer: gossip.has_applied(peer, self._version))
        verdicts = self._watch.verdicts
        self._publish(gossip, verdicts)
        self._conclude(findings.broken_paths(self._node_id, verdicts, self._accusations))
        unanswered = self._proof.unanswered
        self._proof.round(arrivals.answered, [it.path for it in self._broken], self._targets, self._rows)
        if self._proof.unanswered != unanswered:
            self._on_proof()
        sockets.send(probes, listen=self._watch.listens)

    def _give_up(self, error: Exception) -> None:
        """Probes that were never sent prove nothing."""
        if not self._error:
            log.error("cannot test the paths to other hosts: %s", error, exc_info=not isinstance(error, OSError))
        self._error = f"cannot send probes to other hosts: {error}"
        self._watch, self._is_outdated = PathWatch(), True

    def _read(self, gossip: GossipNode, tables: NetworkTables, state: KernelState) -> None:
        self._is_outdated, self._tables, self._state = False, tables, state
        self._beside_mesh, self._sizes = beside_mesh(state), own_sizes(state)
        if PathKind.NETWORK in self._sizes and _IGNORES_PINGS.read_text().strip() != "0":
            del self._sizes[PathKind.NETWORK]
        self._rows = {row.owner: decode_row(row.value) for row in gossip.rows(TABLE) if row.key == KEY}
        self._accusations = findings.accusations(self._node_id, self._rows)
        self._targets = targets(tables, state, self._rows)
        used = {path for path, target in self._targets.items() if target.used}
        self._watch.set_paths(used, self._targets.keys() - used, self._accusations)

    def _publish(self, gossip: GossipNode, verdicts: list[PathVerdict]) -> None:
        row = PathRow(socket.gethostname(), self._sizes, tuple(verdicts[:MAX_VERDICTS]), self._own_health)
        if row == self._row:
            return
        self._row, self._version = row, gossip.publish(TABLE, KEY, msgspec.msgpack.encode(row))
        if self._asking is not None:
            self._asking.cancel()
        if not all(verdict.certain for verdict in verdicts):
            self._asking = asyncio.create_task(gossip.wait_applied(self._version, ASKING), name="paths-confirm")

    def _conclude(self, broken: list[BrokenPath]) -> None:
        before, after = {it.path for it in self._broken}, {it.path for it in broken}
        self._broken = broken
        for path in sorted(after - before):
            log.info("avoiding the tasks of node %s: probes through the %s tunnel get no answer", *path)
        for path in sorted(before - after):
            log.info("no longer avoiding the tasks of node %s in the %s tunnel", *path)
        if before != after:
            self._on_change()
