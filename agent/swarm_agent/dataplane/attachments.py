"""Plain containers on cluster networks: `docker run --network NET`, `docker network connect`.

As in Swarm, an attachment is a task with the runtime "attachment" and no service. It holds the address, blocks removal
of the network and makes the managers extend the network to this host. The managers keep all state. This module
reconciles the tasks with the engine whenever a container changes. It gossips the row of a running container, so that
others reach it by address and name. It releases the task when the container is removed or disconnected."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from swarm_agent.manager.reconcile.single_loop import BackgroundLoop
from swarm_agent.model import times
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.model.host.management import (
    ATTACH,
    BIND,
    DETACH,
    AttachAnswer,
    AttachRequest,
    BindRequest,
    is_attachment,
)
from swarm_agent.model.ids import new_id
from swarm_agent.model.network.addresses import ip_of, mac_of
from swarm_agent.model.network.rows import AddressRow, EndpointRow
from swarm_agent.model.objects import Network, Task, TaskStatus
from swarm_agent.model.session import Assignments, TaskStatusUpdate
from swarm_agent.model.states import TaskState
from swarm_agent.system.background import end, spawn
from swarm_agent.system.engine import EngineError, suppress_refusal
from swarm_agent.worker.engine_calls import Container, Engine

from . import container_names, given_dns
from .data_plane import DataPlane

log = logging.getLogger(__name__)

RETRY = 1.0
EVENTS = ("connect", "disconnect", "start", "die", "rename", "destroy")


@dataclass(frozen=True, slots=True)
class ReservedEndpoint:
    """The network attachment of one container on this host."""

    task_id: str
    engine_network: str
    ip: str
    mac: str
    resolvers: tuple[str, ...]
    ip6: str = ""  # on networks with IPv6


class Attachments(BackgroundLoop):
    """Reconciles this host's attachments. `ask(path, body)` posts to the leader; `report` sends it task states."""

    NAME = "attachments"

    def __init__(
        self,
        engine: Engine,
        plane: DataPlane,
        ask: Callable[[str, bytes], Awaitable[bytes]],
        report: Callable[[list[TaskStatusUpdate]], None],
    ) -> None:
        super().__init__(retry=RETRY)
        self._engine = engine
        self._plane = plane
        self._ask = ask
        self._report = report
        self._rng = secrets.SystemRandom()
        self._tasks: dict[str, Task] = {}
        self._rows: dict[str, EndpointRow] = {}
        self._pending: set[str] = set()  # requested attachments, until the leader sends their container id
        self.steady = plane.steady
        self._running: set[asyncio.Task[None]] = set()
        self._redirects = given_dns.Redirects()
        self._assigned = asyncio.Event()  # from then on, this host's addresses on its networks are known

    @property
    def networks(self) -> Sequence[Network]:
        """The cluster networks that this host has."""
        return self._plane.networks

    async def start(self) -> None:
        await super().start()
        spawn(self._running, self._watch(), "attachments-events")

    async def stop(self, *, leave: bool = False) -> None:
        """Stop. With `leave`, containers stop using the cluster's DNS."""
        await super().stop()
        await end(*self._running)
        if leave:
            await self.release_names()

    async def release_names(self) -> None:
        """Restore the engine's resolver in all containers of this host. Best effort."""
        try:
            listed = await self._engine.list_containers([])
        except EngineError as error:
            log.warning("some containers may still use the cluster's DNS: %s", error)
            return
        for one in listed:
            with contextlib.suppress(EngineError):  # it may be gone meanwhile
                container = await self._engine.inspect(one.id)
                if container.state.running and container.resolv_conf_path:
                    await container_names.write_resolvers(container, [])

    def assign(self, message: Assignments) -> Assignments:
        """Extract the attachment tasks from the message. Returns the rest, for the worker."""
        self._assigned.set()
        own = [task for task in message.tasks if is_attachment(task)]
        message.apply_to(self._tasks, {task.id: task for task in own})
        self._pending -= {task.id for task in own if _container_id(task)}
        if self._tasks or self._rows:
            self.wake()
        return msgspec.structs.replace(message, tasks=[task for task in message.tasks if not is_attachment(task)])

    async def changed(self, container_id: str) -> None:
        """Update a container's DNS server after it was connected or disconnected."""
        with contextlib.suppress(EngineError):
            await self._configure_dns(await self._engine.inspect(container_id))
        self.wake()

    async def _configure_dns(self, container: Container) -> None:
        internal = [network.spec.name for network in self.networks if network.spec.internal]
        is_redirected = await self._redirects.update(container, self._plane.names.dns_server)
        await container_names.configure_container(container, self._plane.names, internal, is_redirected=is_redirected)

    # --- for the front door ------------------------------------------------------------------------------------------

    async def attach(self, network: str, address: str = "") -> ReservedEndpoint:
        """Reserve an attachment for a future container on the network (id, name or id prefix), at the IPv4 `address` if
        given. The caller must `bind` or `release` it.

        Raises ClusterError: 404 for an unknown network, 403 when it is not attachable, 500 when it has no free address.
        """
        task_id = new_id(self._rng)  # chosen here, because the assignment may arrive before the answer
        self._pending.add(task_id)
        try:
            answer = await self._ask(ATTACH, msgspec.json.encode(AttachRequest(task_id, network, address)))
        except BaseException:
            self._pending.discard(task_id)
            raise
        task = msgspec.json.decode(answer, type=AttachAnswer).task
        try:
            attachment = task.networks_attachments[0]
            name = await self._plane.attach(attachment.network.id)
            ip = ip_of(attachment.addresses[0])
            ip6 = next((ip_of(address) for address in attachment.addresses if ":" in address), "")
            return ReservedEndpoint(task.id, name, ip, mac_of(ip), tuple(self._plane.names.resolvers(task)), ip6)
        except BaseException:
            await self.release(task.id)
            raise

    async def bind(self, task_id: str, container_id: str) -> None:
        """Bind the attachment to the container. Raises ClusterError."""
        await self._ask(BIND, msgspec.json.encode(BindRequest(task_id, container_id)))
        await self.changed(container_id)

    async def release(self, task_id: str) -> None:
        """Release an attachment. After a failure, retry in the background until it succeeds."""
        self._pending.discard(task_id)
        request = msgspec.json.encode(BindRequest(task_id, ""))
        try:
            await self._ask(DETACH, request)
        except (ClusterError, TimeoutError) as error:
            if not self._running:  # stopped: nothing would end the retries
                return
            log.warning("cannot release attachment %s; retrying: %s", task_id, reason_of(error))
            spawn(self._running, self._retry_release(request), f"release {task_id}")

    async def _retry_release(self, request: bytes) -> None:
        while True:
            await asyncio.sleep(RETRY)
            with contextlib.suppress(ClusterError, TimeoutError):
                await self._ask(DETACH, request)
                return

    # --- reconciling -------------------------------------------------------------------------------------------------

    async def _watch(self) -> None:
        """Wake the reconcile loop after each event that can change an attachment."""
        await self._assigned.wait()
        while True:
            with contextlib.suppress(EngineError):
                async for event in self._engine.events([], *EVENTS):
                    if event is None:
                        listed = await self._engine.list_containers([given_dns.LABEL])
                        await self._redirect(*(container.id for container in listed))
                    elif event.action in ("connect", "disconnect"):
                        await self._connected(event.actor.attributes or {})
                    elif event.action in ("start", "die") and given_dns.LABEL in (event.actor.attributes or {}):
                        await self._redirect(event.actor.id)
                    if self._tasks or self._rows:
                        self.wake()
            await asyncio.sleep(RETRY)

    async def _redirect(self, *container_ids: str) -> None:
        """A container that has left all cluster networks has no attachment, so `reconcile` does not see it."""
        for container_id in container_ids:
            with suppress_refusal(404):
                await self._redirects.update(await self._engine.inspect(container_id), self._plane.names.dns_server)

    async def _connected(self, event: Mapping[str, str]) -> None:
        """A task needs the engine's resolver for the names on the engine's own networks, while it is on one."""
        container_id, ours = event.get("container", ""), {network.spec.name for network in self.networks}
        if event.get("name") not in ours and self._plane.names.has_row(container_id):
            await self.changed(container_id)

    async def reconcile(self) -> None:
        for task_id in self._rows.keys() - self._tasks.keys():
            await self._withdraw(task_id)
        for task_id in list(self._tasks):
            task = self._tasks.get(task_id)
            if task is None or task_id in self._pending:
                continue
            async with self.steady:
                container = await self._container(task)
            if self._tasks.get(task_id) is not task:
                continue  # the leader sent a newer one, which wakes this loop again
            if container is not None:
                await self._configure_dns(container)
            ip = ip_of(task.networks_attachments[0].addresses[0])
            if container is None or not any(ip in endpoint.addresses for endpoint in container.endpoints):
                self._plane.names.forward_to_engine(ip, 0)
                await self._withdraw(task.id)
                self._tasks.pop(task.id, None)
                await self.release(task.id)
            elif container.state.running:
                await self._publish(task, row_of(task, container))
            else:
                await self._withdraw(task.id)

    async def _container(self, task: Task) -> Container | None:
        """The task's container; None if it does not exist."""
        container_id = _container_id(task)
        if not container_id:
            return None  # the request ended before there was a container
        with suppress_refusal(404):
            return await self._engine.inspect(container_id)
        return None

    async def _publish(self, task: Task, row: EndpointRow) -> None:
        if self._rows.get(task.id) != row:
            self._rows[task.id] = row
            await self._plane.activate(row)
            log.info("container %s is on network %s", row.hostname, task.networks_attachments[0].network.spec.name)
            status = TaskStatus(timestamp=times.now(), state=TaskState.RUNNING, message="started")
            self._report([TaskStatusUpdate(task.id, status)])

    async def _withdraw(self, task_id: str) -> None:
        row = self._rows.pop(task_id, None)
        if row is not None:
            self._plane.names.forward_to_engine(row.addresses[0].ip, 0)
            await self._plane.deactivate(task_id)
            await self._plane.withdraw(task_id)


def _container_id(task: Task) -> str:
    spec = task.spec.network_attachment_spec
    return spec.container_id if spec is not None else ""


def row_of(task: Task, container: Container) -> EndpointRow:
    """The container's gossip row. Its name and aliases belong to no service."""
    attachment = task.networks_attachments[0]
    ip = ip_of(attachment.addresses[0])
    places = [place for place in container.endpoints if ip in place.addresses]
    aliases = {alias for place in places for alias in place.aliases or ()}
    # Engines from 28 on choose a random MAC for a container that is connected while it runs, and again at each start.
    mac = next((place.mac_address for place in places if place.mac_address), "") or mac_of(ip)
    name = container.name.removeprefix("/")
    return EndpointRow(
        task_id=task.id,
        service_id="",
        service_name="",
        slot=0,
        container_id=container.id,
        addresses=(AddressRow(attachment.network.id, ip, mac, aliases=tuple(sorted(aliases - {name}))),),
        hostname=name,
    )
