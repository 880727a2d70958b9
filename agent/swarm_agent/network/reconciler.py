"""Reconciles this host's data plane with the cluster's tables.

One task does all the work in rounds: plan, create engine networks, update the kernel and iptables. Updates that arrive
during a round are merged into the next round. Between rounds the task checks every second for external changes, such as
flushed rules or deleted links, and repairs them.

A round continues after a failure and is retried soon. A generation of tables counts as applied when its round had no
failure in the kernel or iptables. A node therefore acknowledges rows only when they are in effect.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from swarm_agent.model.network.addresses import DEFAULT_DATA_PATH_PORT
from swarm_agent.model.network.encryption import is_encrypted
from swarm_agent.model.report.encryption_stages import HostEncryption
from swarm_agent.system.background import end

from .bridge_networks import BridgeNetworks, EngineNetworks
from .choice import AUTO, choose, lacking_for_ipv6
from .encryption_watch import EncryptionWatch
from .kernel import conntrack, ipvs, nftables, rtnetlink, surroundings, wireguard
from .kernel.docker_proxy import Proxies
from .kernel.host import HostKernel
from .plan.clashes import clashes
from .plan.diff import Operation, summary
from .plan.drain import Draining, stale_connections
from .plan.encryption import LACKING
from .plan.names import BRIDGE_PREFIX, MESH_LINK
from .plan.plan import plan
from .plan.plan_cache import PlanCache
from .plan.proxies import plan_proxies
from .plan.state import KernelState
from .plan.tables import HeldPort, HostFacts, NetworkTables, NetworkUnavailable, duals_of
from .report import MeshReport, Reporter
from .saved_tables import SavedTables

log = logging.getLogger("swarm.network")

CHECK_PERIOD = 1.0  # seconds between cheap checks for external changes
BUSY_PERIODS = 5  # check periods that may pass without a check while new tables keep arriving
RETRY_FIRST = 0.1  # seconds until a failed round is tried again; doubles up to CHECK_PERIOD
REMOVE_TIMEOUT = 20.0  # seconds that a leaving node waits for the cleanup
ATTACH_TIMEOUT = 20.0  # seconds that a task waits for its network


def has_leftovers(tables_file: Path) -> bool:
    """Whether an earlier process has built networks on this host. After a boot, only the engine's bridges are left."""
    return tables_file.exists() or any(name.startswith((BRIDGE_PREFIX, MESH_LINK)) for _, name in socket.if_nameindex())


def key_file(tables_file: Path) -> Path:
    """The file of this host's private WireGuard key."""
    return tables_file.with_suffix(".key")


class NetworkReconciler:
    """The data plane of one host while it is in a cluster."""

    def __init__(
        self,
        *,
        node_id: str,
        underlay: str,
        behind_nat: bool = False,
        data_path_port: int = DEFAULT_DATA_PATH_PORT,
        engine_socket: str = "/run/docker.sock",
        engine: EngineNetworks | None = None,
        balancer: str = AUTO,
        held: tuple[HeldPort, ...] = (),
        on_applied: Callable[[int], None] = lambda generation: None,
        on_encryption: Callable[[], None] = lambda: None,
        tables_file: Path,
        steady: asyncio.Lock | None = None,
    ) -> None:
        """`on_applied(generation)` is called in the event loop each time a newer generation is applied, and
        `on_encryption()` when `public_key` or `encryption` has changed.

        `balancer`: "ipvs", "iptables", or "auto": IPVS where the kernel has it (choice.py).
        `held`: the agent's ports, which no published port may take.
        `tables_file`: a file below /run for the tables (saved_tables.py). The host's WireGuard key is kept beside it.
        `steady`: held while the containers of a network are connected again.
        """
        self._facts = HostFacts(node_id, underlay, port=data_path_port, behind_nat=behind_nat, held=held)
        self._wanted_balancer = balancer
        self._reason = ""  # why `start` chose the balancer
        self._on_applied = on_applied
        self._on_encryption = on_encryption
        self._key_file = key_file(tables_file)
        self._lacking = ""  # why this host has no WireGuard
        self._encryption = EncryptionWatch()
        self._saved_tables = SavedTables(tables_file)
        self._engine = engine or EngineNetworks(engine_socket)
        self._bridges = BridgeNetworks(self._engine, time.monotonic, steady)
        self._kernel = HostKernel()
        self._proxies = Proxies()

        self._tables = NetworkTables()
        self._generation = 0
        self.applied_generation = 0  # the newest generation (from `update`) that is fully applied
        self._wake = threading.Event()
        self._checked = time.monotonic()
        self._round_done = asyncio.Condition()
        self._task: asyncio.Task[None] | None = None

        # State from the last round:
        self._around = surroundings.Surroundings()
        self._clash_inputs: object = None
        self._tolerated: list[str] = []  # clashes that do not remove their network
        self._draining = Draining()
        self._cache = PlanCache()
        self._used = NetworkTables()  # includes saved and draining rows
        self._planned = KernelState()
        self._attachable: dict[str, str] = {}  # network id → engine's name for it
        self.failures: tuple[str, ...] = ()
        self.counters: Counter[str] = Counter()  # rounds, operations, repairs (rounds that undid external changes)

    @property
    def has_ipv6_vips(self) -> bool:
        """Whether this host balances IPv6 VIPs."""
        return not self._facts.lacking.vips

    @property
    def public_key(self) -> str:
        """This host's public WireGuard key, or "" if it has none."""
        return self._facts.key

    @property
    def encryption(self) -> HostEncryption | None:
        """What this host does about the cluster's encryption; None if the cluster has none."""
        return self._encryption.status

    @property
    def proxied_ports(self) -> set[str]:
        """The ports at which this host's proxies listen over IPv6, as 8080/tcp."""
        return set(map(str, self._proxies.pids))

    async def tables_in_use(self, timeout: float) -> NetworkTables | None:
        """The tables of the last round, with saved and draining rows; None before the first. It waits up to `timeout`
        seconds for the newest tables."""
        await self.wait_applied(self._generation, timeout)
        return self._used if self._used.networks or self.applied_generation else None

    def last_round(self) -> tuple[NetworkTables, KernelState]:
        """The tables of the last round, and the plan for them."""
        return self._used, self._planned

    async def report(self) -> MeshReport:
        """The ports and VIPs that this host balances, as of the last round."""
        tables, state = self._used, self._planned
        connections = await asyncio.to_thread(ipvs.connections, state.services) if state.services else {}
        beside_firewalld = self._facts.firewalld and self._facts.balancer == "ipvs"
        return MeshReport(
            node_id=self._facts.node_id,
            underlay=self._facts.underlay,
            mtu=self._facts.mtu,
            balancer=self._facts.balancer,
            reason=self._reason + ("; published ports use iptables because firewalld runs" if beside_firewalld else ""),
            rules=sum(map(len, state.chains.values())),
            services=len(state.services),
            destinations=len(state.destinations),
            frontends=Reporter(tables, self._facts.node_id, state, connections).frontends(),
            hosts=dict(self._tables.hosts),
            failures=list(self.failures),
            problems=state.problems,
            encryption=self.encryption,
        )

    async def start(self) -> None:
        """Start reconciling. Raises LookupError if the underlay address has no link or the balancer is unavailable."""
        behind_nat = self._facts.behind_nat
        mtu = await asyncio.to_thread(rtnetlink.underlay_mtu, self._facts.underlay, behind_nat=behind_nat)
        balancer, self._reason = await asyncio.to_thread(choose, self._wanted_balancer)
        log.info("load balancer: %s (%s)", balancer, self._reason)
        lacking6 = await asyncio.to_thread(lacking_for_ipv6)
        self._facts = replace(self._facts, mtu=mtu, balancer=balancer, lacking=lacking6)
        await self._find_key()
        if self._lacking:
            log.info("encryption is not available: %s", self._lacking)
        await asyncio.to_thread(self._saved_tables.load)
        self._launch()

    async def _find_key(self) -> None:
        """Get a key if this host has WireGuard. wireguard-go may be installed while the agent runs."""
        self._lacking = await asyncio.to_thread(wireguard.available)
        if not self._lacking:
            self._kernel.private_key = await asyncio.to_thread(wireguard.own_key, self._key_file)
            self._facts = replace(self._facts, key=wireguard.public_key(self._kernel.private_key))

    def _launch(self) -> None:
        self._task = asyncio.create_task(self._run(), name="network")
        self._task.add_done_callback(lambda _: self._wake.set())  # ends a thread that still waits

    async def stop(self) -> None:
        """Stop reconciling. The kernel state stays and keeps forwarding traffic."""
        await end(self._task)
        self._task = None
        self._kernel.close()
        await self._engine.close()

    def update(self, tables: NetworkTables) -> int:
        """Set new tables and return their generation at once. `on_applied` reports when they are applied."""
        self._tables = tables
        self._generation += 1
        self._wake.set()
        return self._generation

    def hold(self, held: tuple[HeldPort, ...]) -> None:
        """Set the ports that no published port may take."""
        if held != self._facts.held:
            self._facts = replace(self._facts, held=held)
            self._wake.set()

    async def wait_applied(self, generation: int, timeout: float) -> bool:
        """Wait until the generation is applied; False when that takes longer than `timeout` seconds."""
        return await self._wait_until(lambda: self.applied_generation >= generation, timeout)

    async def attach(self, network_id: str, timeout: float = ATTACH_TIMEOUT) -> str:
        """Wait until a task can use the network; return its name in the engine. Raises NetworkUnavailable."""
        await self._wait_until(lambda: bool(self._engine_name(network_id)), timeout)
        if name := self._engine_name(network_id):
            return name
        known = next((item for item in self._tables.networks if item.id == network_id), None)
        if known is None:
            reason = "the manager has not sent the network to this host"
        elif network_id not in self._tables.own:
            reason = "the manager has not given this host an address on the network"
        else:
            problems = [text for text in self._planned.problems if network_id in text]
            reason = "; ".join((*problems, *self.failures)) or "this host is still creating the network"
        name = known.spec.name if known else network_id
        raise NetworkUnavailable(f"network {name} is not usable on this host after {timeout:.0f} s: {reason}")

    def _engine_name(self, network_id: str) -> str:
        """The network's name in the engine, or "" if it is not ready. Raises NetworkUnavailable if it never will be."""
        for network in self._tables.networks:
            needs_key = is_encrypted(network) or (network.is_overlay and self._tables.encryption.sends)
            if network.id == network_id and needs_key and not self._facts.key:
                raise NetworkUnavailable(f"network {network.spec.name} is not available on this host: {LACKING}")
            if network.id == network_id and (reason := self._facts.refused.get(network_id)):
                raise NetworkUnavailable(f"network {network.spec.name} is not available on this host: {reason}")
            if network.id == network_id and not network.is_overlay:
                return network.spec.name or network_id
        return self._attachable.get(network_id, "") if self._keeps_network(self._tables, network_id) else ""

    def _keeps_network(self, tables: NetworkTables, network_id: str) -> bool:
        """Return whether these tables leave the engine's network as it is. Another address creates it again."""
        return tables.own.get(network_id) == self._used.own.get(network_id)

    async def remove_all(self) -> None:
        """Remove all our network state when the host leaves the cluster. Remaining containers are disconnected.

        It needs no `start`, so it also works if the host has lost its address.
        """
        self._bridges.paused_until = 0.0
        generation = self.update(NetworkTables())
        self._saved_tables.remove()
        self._key_file.unlink(missing_ok=True)
        if self._task is None:
            self._launch()
        if not await self._wait_until(
            lambda: self.applied_generation >= generation and not self.failures, REMOVE_TIMEOUT
        ):
            reason = "; ".join(self.failures) or "the removal is still in progress"
            log.warning("cannot remove network state from this host: %s", reason)

    async def _wait_until(self, condition: Callable[[], bool], timeout: float) -> bool:
        """Wait for a round after which the condition holds; False when that takes longer than `timeout` seconds."""
        try:
            async with asyncio.timeout(timeout), self._round_done:
                await self._round_done.wait_for(condition)
        except TimeoutError:
            return False
        return True

    # --- rounds ------------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        await asyncio.to_thread(self._wake.wait)  # the desired state is unknown until the first tables arrive
        retry = RETRY_FIRST
        while True:
            try:
                failed = bool(await self._round())
            except Exception:
                log.exception("updating the data plane failed; retrying in %.1f s", retry)
                self._kernel.known = None
                failed = True
            retry = min(retry * 2, CHECK_PERIOD) if failed else RETRY_FIRST
            if failed:
                await asyncio.to_thread(self._wake.wait, retry)
            else:
                await asyncio.to_thread(self._rest)

    def _rest(self) -> None:
        """Block until new tables arrive, a deadline passes or an external change is detected.

        It runs in a thread, so its checks do not wake the event loop.
        """
        if time.monotonic() - self._checked > BUSY_PERIODS * CHECK_PERIOD and self._disturbed():
            return
        due = min(self._draining.next_wake(), self._saved_tables.due)
        while not self._wake.wait(min(CHECK_PERIOD, max(0.0, due - time.monotonic()))):
            if due <= time.monotonic() or self._disturbed():
                return

    def _disturbed(self) -> bool:
        """Whether an external change may have happened. If so, the next round reads the full state.

        A change of WireGuard's sessions or of the proxies counts too, but needs no full read.
        """
        self._checked = time.monotonic()
        # No need to query the engine: removing an engine network also removes its bridge.
        if not self._kernel.undisturbed() or (self._lacking and not wireguard.available()):
            self._kernel.known = None
        return self._kernel.known is None or self._encryption.is_outdated() or self._proxies.is_outdated()

    async def _round(self) -> tuple[str, ...]:
        """Plan and apply once. Returns the failures."""
        self._wake.clear()
        generation, tables = self._generation, self._saved_tables.completed(self._tables)
        # Newer tables may want a network back while this round removes it.
        self._attachable = {key: name for key, name in self._attachable.items() if self._keeps_network(tables, key)}
        encryption = self.public_key, self.encryption
        if tables.encryption is not self._used.encryption:
            self._kernel.known = None  # only a full read restores the containers' MTU
        # A new network must not be built on an old view of the host.
        looking, facts = self._kernel.known is None, self._facts
        has_news = (tables.own, tables.hosts) != (self._used.own, self._used.hosts)
        engine_failures = await self._look(tables) if looking or has_news else []
        self._check_clashes(tables)
        used = replace(tables, endpoints=self._draining.advance(tables.endpoints, tables.hosts, time.monotonic()))
        wanted = await asyncio.to_thread(plan, used, self._facts, self._cache)
        wanted.problems += self._tolerated + await asyncio.to_thread(self._apply_proxies, tables)

        before = dict(self._bridges.networks)
        if not engine_failures:
            engine_failures = await self._bridges.evict(self._facts.refused) + await self._bridges.create(
                wanted.networks
            )
        if self._bridges.networks != before:  # the engine creates a bridge with each network
            self._kernel.known = None
        if self._kernel.known is None:
            engine_failures += await asyncio.to_thread(self._keep_tables, wanted)
        operations, kernel_failures, damaged = await asyncio.to_thread(
            self._kernel.apply, wanted, self._bridges.networks, None if self.failures else self._planned
        )
        duals, avoided = duals_of(tables.networks), used.unreached - self._used.unreached
        stale = stale_connections(self._used.endpoints, used.endpoints, duals, self._facts.node_id, avoided)
        stale_failures = await asyncio.to_thread(conntrack.drop, stale) if stale else []
        if unwanted := self._bridges.unwanted(wanted.networks):
            # A network stays until it has no containers, unless this host leaves its cluster.
            engine_failures += await self._bridges.change(unwanted, {}, force=not tables.networks)
            self._kernel.known = None  # a bridge that we recreated after an external deletion may remain
            applied = None if engine_failures or kernel_failures else wanted
            more, left, lost = await asyncio.to_thread(self._kernel.apply, wanted, self._bridges.networks, applied)
            operations, kernel_failures, damaged = operations + more, kernel_failures + left, damaged or lost

        failures = (*engine_failures, *kernel_failures, *stale_failures)
        await asyncio.to_thread(self._saved_tables.save, tables)
        others = {*tables.hosts.values()} - {self._facts.underlay}
        await asyncio.to_thread(self._encryption.after_round, tables.encryption, others, self._lacking, kernel_failures)
        if encryption != (self.public_key, self.encryption):
            self._on_encryption()
        repaired = damaged or (looking and generation == self.applied_generation and facts == self._facts)
        self._record(operations, failures, wanted.problems, repaired=repaired)
        self._used, self._planned, self.failures = used, wanted, failures
        self._kernel.known = None if failures else wanted
        async with self._round_done:
            self._attachable = {key: one.name for key, one in self._bridges.networks.items() if key in wanted.networks}
            newly = not kernel_failures and generation > self.applied_generation
            if newly:
                self.applied_generation = generation
            self._round_done.notify_all()
        if newly:
            self._on_applied(generation)
        return failures

    def _apply_proxies(self, tables: NetworkTables) -> list[str]:
        """Open and close ports over IPv6, and return the problems. A withdrawn row frees its port at once."""
        ports, problems = plan_proxies(tables, self._facts)
        return problems + self._proxies.apply(ports)

    async def _look(self, tables: NetworkTables) -> list[str]:
        """Read what the plan depends on besides the tables. Returns the engine's failures."""
        await asyncio.to_thread(self._kernel.begin_look)
        if self._lacking:
            await self._find_key()
        hosts = list(tables.hosts.values())
        around = self._around = await asyncio.to_thread(surroundings.read, self._facts, self._kernel.firewalld, hosts)
        self._kernel.underlay = around.underlay
        self._kernel.routed_hosts = [address for address, _link in around.host_links]
        if around.mtu and around.mtu != self._facts.mtu:
            log.info("the MTU of the data path is now %d", around.mtu)
        self._facts = around.applied_to(self._facts)
        failures = await self._bridges.look()
        if around.engine_nftables:
            self._facts = replace(self._facts, engine_subnets=await self._bridges.list_other_subnets())
        return failures

    def _keep_tables(self, wanted: KernelState) -> list[str]:
        """Add or remove our tables of nftables. Returns the failures."""
        try:
            nftables.keep_tables(wanted=self._facts.engine_nftables and bool(wanted.networks))
        except OSError as error:
            return [str(error)]
        return []

    def _check_clashes(self, tables: NetworkTables) -> None:
        """Find the networks that this host must not have. Most rounds change only rows, which do not matter here."""
        built = {*self._around.bridges, *(network.bridge for network in self._bridges.networks.values())}
        inputs = (replace(tables, endpoints=(), peers=()), self._around.uses, built)
        if inputs != self._clash_inputs:
            refused, self._tolerated = clashes(*inputs)
            self._facts, self._clash_inputs = replace(self._facts, refused=refused), inputs

    def _record(
        self, operations: list[Operation], failures: tuple[str, ...], problems: list[str], *, repaired: bool
    ) -> None:
        self.counters["rounds"] += 1
        self.counters["operations"] += len(operations)
        if repaired and operations:
            self.counters["repairs"] += 1
            log.warning("another program changed the data plane; restored: %s", summary(operations))
        elif operations:
            log.info("data plane changed: %s", summary(operations))
        if failures != self.failures and failures:
            log.error("the data plane is incomplete; retrying: %s", "; ".join(failures))
        if problems != self._planned.problems and problems:
            log.error("the data plane skips these items: %s", "; ".join(problems))
