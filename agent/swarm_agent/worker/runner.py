"""Drives one task: asks `task_state.decide` for the next step and carries it out, until the task is removed.

A runner sleeps until the assignment or the container changes. While the engine is unavailable it waits, then decides
again.
Pitfalls: inspect responses can arrive out of order, so each request is numbered and an older response never replaces a
newer one. A create call is never cancelled, because that would leave an unknown container.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypeVar

import msgspec

from swarm_agent.images.references import image_reference
from swarm_agent.model import times
from swarm_agent.model.errors import BadRequest, reason_of
from swarm_agent.model.network.rows import EndpointRow, listeners_of, web_ports
from swarm_agent.model.objects import Config, Network, Node, ObservedEnd, PortStatus, Secret, Task, TaskStatus
from swarm_agent.model.service.ends import OF_MEMORY, EndCause
from swarm_agent.model.service.extensions import START_WITHIN, follows_compose, start_within
from swarm_agent.model.service.runs import RUN_OF
from swarm_agent.model.specs import ContainerSpec, read_memory_limit
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.project_folders import content_mounts, folder_images
from swarm_agent.system.background import end, is_set_within, spawn
from swarm_agent.system.engine import EngineError, EngineGone, EngineRefusal
from swarm_agent.system.reserve import RESERVE
from swarm_agent.volumes.errors import VolumeBusy, VolumeError
from swarm_agent.volumes.local_volumes import LocalVolumes

from . import container_config, firewall_errors, owners, start_period, subpaths, task_state, templates
from .content import ContentCopies, as_volume
from .ending import KILLED, judge_failure
from .engine_calls import Container, Engine
from .files import Confinement, FilesError, FileStore, MissingDependency, confinement, plan_files
from .gotemplate import TemplateError
from .log_limit import LogLimit
from .memory_kills import MemoryKills
from .merged_folders import MergedFolders
from .observe import ContainerPhase, ContainerView, HealthState, default_gateway, endpoint_row, view_of
from .pull import Puller
from .routed_ports import closed_port, open_choice
from .socket_mounts import redirected, wants_agent
from .sockets import LISTEN_TIMEOUT, ROUTED_TIMEOUT, SERVE_TIMEOUT, until_drained, until_listening
from .task_state import Decision, Step, TaskFacts

log = logging.getLogger(__name__)

S = TypeVar("S")
T = TypeVar("T")

RETRY_SECONDS = 1.0  # between retries of a stop or removal that the engine refused
VOLUME_RETRY_SECONDS = 0.25  # between looks at a volume that is sealed or in use
TRIAL_SECONDS = 180.0  # for an update's task to open its routed ports, unless its label START_WITHIN says otherwise
ALL_PORTS = range(1 << 16)
RESUME_SECONDS = 5.0  # between inspections of a container whose health is unknown after a pause


class PrepareError(Exception):
    """The container cannot be created. The message becomes the task's error."""


class _Interrupted(Exception):
    """The task is not wanted any more."""


class PendingWork(NamedTuple):
    """A task that has work to do. `mark` changes with each progress. `allowance`: the seconds that its spec allows."""

    task: str
    doing: str
    mark: object
    allowance: float


class TaskNetworks(Protocol):
    """The host's side of cluster networks. It also announces to all hosts which tasks here receive traffic."""

    async def attach(self, network_id: str) -> str:
        """The engine's name of a cluster network, once the host has it. Raises when that takes too long."""

    async def activate(self, row: EndpointRow) -> None:
        """Publish or replace the row. An inactive row only announces the task's addresses to the other hosts."""

    async def deactivate(self, task_id: str) -> None:
        """Stop new traffic to the task; existing connections continue. Returns when every live host has applied the
        change, or after a timeout. Does nothing if there is no row."""

    async def withdraw(self, task_id: str) -> None:
        """Remove the row after the container exited. Does not wait for other hosts. Does nothing if there is no row."""


@dataclass(slots=True)
class RunnerContext:
    """The state and dependencies that all runners of a host share."""

    engine: Engine
    networks: TaskNetworks
    files: FileStore
    puller: Puller
    contents: ContentCopies
    merged: MergedFolders
    log_limit: LogLimit
    hostname: str
    node: Node
    resolvers: Callable[[Task], list[str]]
    inspected: Callable[[Task, Container], Awaitable[None]]
    changed: Callable[[Runner], None]
    engine_lost: Callable[[], None]
    agent_socket: Path | None
    volumes: LocalVolumes | None
    is_wanted: Callable[[str], bool]  # whether the task with this id is assigned here and should keep running
    # Set while the engine is reachable and all containers have been inspected since it connected.
    up: asyncio.Event = field(default_factory=asyncio.Event)
    secrets: dict[str, Secret] = field(default_factory=dict)
    configs: dict[str, Config] = field(default_factory=dict)
    memory_kills: MemoryKills = field(default_factory=MemoryKills)
    complete: bool = False  # a manager has sent a complete assignment
    longest_grace: int | None = None  # seconds; caps each task's grace period while the host leaves the cluster
    background: set[asyncio.Task[None]] = field(default_factory=set)  # cancelled when the worker stops


class Runner:
    """One task on this host. `status` is the last observed and reported status."""

    def __init__(self, host: RunnerContext, task: Task) -> None:
        self.host = host
        self.task = task
        self.status = task.status
        self.view: ContainerView | None = None
        self.row: EndpointRow | None = None  # as last published
        self.unhealthy = False
        self.leaving = False
        self._awaited_since = math.inf  # monotonic; when the wait for its routed ports began
        self._fetching = False
        self._was_killed = self._was_undrained = False  # see ObservedEnd
        self._changed = asyncio.Event()
        self._sequence = itertools.count(1)
        self._view_number = 0  # the sequence number of the inspection that `view` comes from

    # --- calls from the worker ----------------------------------------------------------------------------------------

    def assign(self, task: Task) -> None:
        """Store a manager's current version of the task. Its state may be ahead of ours (rejected or orphaned)."""
        self.task = task
        if task.status.state.rank > self.status.state.rank:
            self.status = task.status
        self.wake()

    def leave(self) -> None:
        """Stop the task and remove its container and files, because the cluster no longer has it."""
        self.leaving = True
        self.wake()

    def wake(self) -> None:
        self._changed.set()

    def expects(self, action: str) -> bool:
        """Whether the runner causes this event itself, and inspects the container afterwards."""
        return self.unwanted if action == "die" else action == "start" and self.status.state is TaskState.STARTING

    def set_view(self, view: ContainerView | None) -> None:
        """Record the container's state, overriding all earlier and pending inspections."""
        self._view_number = next(self._sequence)
        self.view = view
        self.wake()

    async def inspect(self, container_id: str | None = None, *, exit_cause: str = "") -> None:
        """Inspect the container and update `view`. `exit_cause` is the external cause of its exit, if it has exited."""
        known = container_id or (self.view.id if self.view else None)
        if known is None:
            return
        number = next(self._sequence)
        try:
            container = await self.host.engine.inspect(known)
            await self.host.inspected(self.task, container)
            view: ContainerView | None = view_of(container)
        except EngineRefusal as error:
            if error.status != 404:
                raise
            view = None
        if number <= self._view_number:
            return
        self._view_number = number
        if view is not None and view.life is ContainerPhase.ENDED:
            known_cause = self.view.exit_cause if self.view is not None else ""
            view = replace(view, exit_cause=known_cause or exit_cause)
        self.view = view
        self.wake()

    # --- the loop -----------------------------------------------------------------------------------------------------

    @property
    def unwanted(self) -> bool:
        return self.leaving or self.task.desired_state.rank >= TaskState.SHUTDOWN.rank

    def facts(self) -> TaskFacts:
        return TaskFacts(
            state=self.status.state,
            desired=self.task.desired_state,
            container=self.view,
            networked=container_config.attaches(self.task),
            announced=self.row is not None,
            active=self.row is not None and self.row.active,
            unhealthy=self.unhealthy,
            opens_early=follows_compose(self.task.service_labels) and not (self.row is not None and self.row.early),
        )

    def pending_work(self) -> PendingWork | None:
        """None while the task waits for the managers, or for its program to end or become healthy."""
        step = Step.STOP if self.leaving else task_state.decide(self.facts()).step
        if step is Step.WAIT:
            return None
        allowance = 0.0
        if step in (Step.STOP, Step.STOP_UNHEALTHY):
            allowance = container_config.stop_grace_seconds(self.task.spec.container_spec)
        elif step is Step.ACTIVATE:
            allowance = start_within(self.task.service_labels) / times.SECOND or TRIAL_SECONDS
        mark = step, self.status.state, self.status.err, self._fetching and self.host.puller.advances
        work = "get its image" if self._fetching else "remove it" if self.leaving else f"{step.value} it"
        doing = f"it stays in the state {self.status.state}, while the host tries to {work}"
        return PendingWork(self.task.name, doing, mark, allowance)

    async def run(self) -> None:
        """Drive the task. Returns after `leave`, when everything has been removed."""
        while True:
            await self.host.up.wait()
            self._changed.clear()
            try:
                if self.leaving:
                    await self._remove()
                    return
                decision = task_state.decide(self.facts())
                if decision.step is Step.WAIT:
                    await self._wait()
                else:
                    await self._carry_out(decision)
            except EngineGone as error:
                log.info("task %s: waiting for the engine: %s", self.task.id, error)
                self.host.engine_lost()
            except _Interrupted:
                continue
            except Exception as error:
                await self._on_error(error)

    async def _wait(self) -> None:
        if (
            self.view is None
            or self.view.life is not ContainerPhase.RUNNING
            or self.view.health is not HealthState.UNKNOWN
        ):
            await self._changed.wait()
        elif not await is_set_within(self._changed, RESUME_SECONDS):
            await self.inspect()  # the engine sends no event if the probes keep failing

    @contextlib.asynccontextmanager
    async def _guarded(self, *, starting: bool) -> AsyncIterator[None]:
        """Enter the block when the task's volumes allow it, and keep them as they are. Raises VolumeError."""
        volumes, may_share = self.host.volumes, self.host.is_wanted if starting else None
        async with contextlib.AsyncExitStack() as guard:
            while volumes is not None:
                try:
                    await guard.enter_async_context(volumes.guard(self.task, may_share))
                    break
                except VolumeBusy as busy:
                    if self.status.err != (text := f"Waiting: {busy}"):
                        self._report(Decision(Step.REPORT, self.status.state, self.status.message, text))
                    await self._interruptible(asyncio.sleep(VOLUME_RETRY_SECONDS))
            if self.unwanted or self.status.state.is_terminal:
                raise _Interrupted
            yield

    async def _on_error(self, error: Exception) -> None:
        """Handle an unexpected error: fail the task, or retry the step if the task is stopping or has ended."""
        log.exception("task %s (%s): unexpected error", self.task.id, self.task.name)
        if self.unwanted or self.status.state.is_terminal:
            await asyncio.sleep(RETRY_SECONDS)
        else:
            self._fail(f"{type(error).__name__}: {error}")

    async def _carry_out(self, decision: Decision) -> None:
        view = self.view
        if decision.step in (Step.PREPARE, Step.START) and RUN_OF in self.task.service_labels:
            await asyncio.to_thread(RESERVE.free_portion)  # a run may be the repair of a full disk
        match decision.step:
            case Step.REPORT if decision.state.is_terminal and folder_images(self.task.spec):
                self._report(decision, await self._written() if view else ())
                if decision.state is TaskState.SHUTDOWN:  # a task that ended by itself will likely run again
                    await self.host.contents.release()
            case Step.REPORT:
                self._report(decision)
            case Step.PREPARE:
                await self._prepare(decision)
            case Step.WITHDRAW:
                await self._withdraw()
            case Step.START if view is not None:
                await self._start(view)
            case Step.ANNOUNCE if view is not None:
                # Not awaited: a slow host must not delay the start.
                self.row = endpoint_row(self.task, view, active=False)
                spawn(self.host.background, self.host.networks.activate(self.row), f"announce {self.task.id}")
                await asyncio.sleep(0)  # lets it publish the row, so that it cannot replace a later one
            case Step.OPEN_EARLY if view is not None:
                self.row = msgspec.structs.replace(endpoint_row(self.task, view, active=False), early=True)
                await self.host.networks.activate(self.row)
                self._report(decision)
            case Step.ACTIVATE if view is not None:
                await self._activate(view)
            case Step.STOP if view is not None:
                await self._stop(view)
            case Step.STOP_UNHEALTHY if view is not None:
                log.info("task %s (%s): unhealthy, stopping it", self.task.id, self.task.name)
                self.unhealthy = True
                await self._stop(view)

    def _report(self, decision: Decision, written: Sequence[str] = ()) -> None:
        status = TaskStatus(timestamp=times.now(), state=decision.state, message=decision.message, err=decision.err)
        if decision.state.rank >= TaskState.STARTING.rank:
            status = msgspec.structs.replace(
                status,
                container_status=self.view.status() if self.view else self.status.container_status,
                port_status=PortStatus(ports=list(self.view.ports) if self.view else []),
                written=list(written),
                end=self._observe_end(decision),
            )
        self.status = status
        if decision.state.rank >= TaskState.RUNNING.rank:
            log.info("task %s (%s): %s %s", self.task.id, self.task.name, decision.state, decision.err)
        self.host.changed(self)

    def _observe_end(self, decision: Decision) -> ObservedEnd | None:
        """Return what the reported state and error do not tell about the task's end."""
        if decision.state is TaskState.SHUTDOWN and (self._was_killed or self._was_undrained):
            return ObservedEnd(killed=self._was_killed, undrained=self._was_undrained)
        is_flagged = self.view is not None and self.view.oom_killed
        if decision.state is not TaskState.FAILED:
            return ObservedEnd(lost_process=True) if is_flagged else None
        kills, has_limit = self.host.memory_kills, read_memory_limit(self.task.spec) > 0
        cause = judge_failure(self.facts(), decision.err, kills.count_recent(), has_limit=has_limit)
        if cause is EndCause.HOST_MEMORY:
            kills.note_shortage()
        return ObservedEnd(cause=cause.value, lost_process=is_flagged and cause not in OF_MEMORY)

    async def _written(self) -> list[str]:
        try:
            return await self.host.contents.written(self.task, self.task.service_labels)
        except (EngineRefusal, VolumeError, OSError):  # somebody has removed the copy, or a volume has taken it over
            return []

    async def notice_writes(self) -> None:
        """Report when a running task begins to have files in its content, or no longer has any."""
        written = await self._written()
        if self.status.state is TaskState.RUNNING and bool(written) != bool(self.status.written):
            self.status = msgspec.structs.replace(self.status, written=written)
            self.host.changed(self)

    def _fail(self, error: str) -> None:
        if (told := firewall_errors.explained(error, self.host.hostname)) != error:
            log.warning("task %s (%s): %s", self.task.id, self.task.name, error)
        self._report(task_state.failed(self.status.state, told))

    # --- preparing ----------------------------------------------------------------------------------------------------

    async def _prepare(self, after: Decision) -> None:
        try:
            spec = self.task.spec.container_spec
            if spec is None:
                raise PrepareError("this node runs containers only; the task has no container spec")
            values = templates.context(self.task, self.host.node, self.host.hostname)
            try:
                spec = templates.expand_spec(spec, values)
            except TemplateError as error:
                rejected = task_state.failed(self.status.state, str(error))
                self._report(replace(rejected, message="resolving controller failed"))
                return
            if self.view is not None and self.view.life is ContainerPhase.CREATED:
                # An agent or engine restart interrupted its creation, so it may lack networks.
                await self.host.engine.remove(self.view.id)
                self.set_view(None)
            if self.view is None:
                await self._create(spec, values)
        except MissingDependency as error:
            if self.host.complete:
                self._fail(str(error))
            else:  # after an agent restart, secrets arrive with the next session
                await self._changed.wait()
        except (PrepareError, FilesError, TemplateError, BadRequest, VolumeError) as error:
            self._fail(str(error))
        except EngineRefusal as error:
            await self._engine_alive(error)
            self._fail(str(error))
        else:
            self._report(after)

    def _report_image(self, progress: str) -> None:
        """Report image progress as the task's error, which `docker service ps` and `docker service create` show."""
        if not self.unwanted and self.status.state.rank <= TaskState.PREPARING.rank:
            self._report(Decision(Step.REPORT, TaskState.PREPARING, "preparing", f"Preparing: {progress}"))

    async def _create(self, spec: ContainerSpec, values: Mapping[str, Any]) -> None:
        """Prepare the image, networks and files, then create the container."""
        task, host = self.task, self.host
        files = plan_files(spec, host.secrets, host.configs, values)
        (image, contents), networks = await self._interruptible(_both(self._fetch(spec), self._attach_networks()))
        await host.contents.make(task, contents)
        await self._stage()
        confined = confinement(await host.engine.info()) if files else Confinement()
        mounts = (
            await asyncio.to_thread(host.files.write, task.id, files, (confined.uid, confined.gid)) if files else []
        )
        try:
            async with self._guarded(starting=False):
                own = await subpaths.for_engine(host.engine, [as_volume(task, mount) for mount in spec.mounts])
                body, later = self._body(msgspec.structs.replace(spec, image=image, mounts=own + mounts), networks)
                await host.log_limit.add_to(body)
                extra = start_within(task.service_labels)
                await start_period.extend(host.engine, body, extra, is_update=bool(task.update))
                created = await host.engine.create(task.name, body)
        except EngineRefusal as error:
            if error.status != 409:
                raise
            # A name conflict: adopt the container if this task created it before a crash.
            found = await host.engine.inspect(task.name)
            if (found.config.labels or {}).get(container_config.TASK_ID_LABEL) != task.id:
                raise
            self.set_view(view_of(found))
            raise _Interrupted from None  # decide again, now that the container is known
        try:
            for network, endpoint in later.items():
                await host.engine.connect(network, created, endpoint)
            if confined.selinux and (label := (await host.engine.inspect(created)).mount_label):
                await asyncio.to_thread(host.files.label, task.id, label)
            copies = [await host.contents.folder(task, mount.source) for mount in content_mounts(task.spec)]
            await owners.hand_over(host.engine, created, spec.mounts, copies)
        except (EngineRefusal, VolumeError, OSError):
            await host.engine.remove(created)
            raise
        self.set_view(ContainerView(created, ContainerPhase.CREATED, hostname=spec.hostname))

    async def _fetch(self, spec: ContainerSpec) -> tuple[str, dict[str, str]]:
        """The engine's name for the task's image, and for each source of its content."""
        image = await self._pull(spec.image, self.task.registry_auth)
        sources = dict.fromkeys(mount.source for mount in content_mounts(self.task.spec))
        return image, {source: await self._fetch_files(source) for source in sources}

    async def _fetch_files(self, source: str) -> str:
        return await self._pull(source, "")

    async def _pull(self, image: str, auth: str) -> str:
        self._fetching = True
        try:
            return await self.host.puller.fetch(image_reference(image), auth, self._report_image)
        finally:
            self._fetching = False

    async def _stage(self) -> None:
        await self.host.merged.stage(self.task, lambda source: self._interruptible(self._fetch_files(source)))

    def _body(
        self, spec: ContainerSpec, networks: container_config.Endpoints
    ) -> tuple[dict[str, Any], container_config.Endpoints]:
        task, host = self.task, self.host
        resolvers = host.resolvers(task) if container_config.attaches(task) else ()
        body, later = container_config.plan(
            task, spec, api_version=host.engine.api_version, networks=networks, resolvers=resolvers
        )
        if host.agent_socket is not None and wants_agent({**task.service_labels, **spec.labels}):
            body["HostConfig"] = redirected(body["HostConfig"], host.engine.socket, host.agent_socket)
        return body, later

    async def _attach_networks(self) -> container_config.Endpoints:
        # Put the ingress network last, because the first one becomes the container's primary network.
        attachments = sorted(self.task.networks_attachments, key=lambda one: one.network.spec.ingress)

        async def engine_name(network: Network) -> str:
            return await self.host.networks.attach(network.id) if network.is_overlay else network.spec.name

        try:
            names = await asyncio.gather(*(engine_name(one.network) for one in attachments))
        except EngineError:
            raise
        except Exception as error:
            raise PrepareError(reason_of(error)) from error
        return {name: container_config.endpoint(self.task, one) for name, one in zip(names, attachments, strict=True)}

    async def _interruptible(self, work: Coroutine[Any, Any, T], still: Callable[[], bool] = lambda: True) -> T:
        """Await `work`. Cancel it as soon as the task is no longer wanted or `still()` returns false."""
        doing = asyncio.create_task(work)
        try:
            while True:
                waiting = asyncio.create_task(self._changed.wait())
                try:
                    await asyncio.wait({doing, waiting}, return_when=asyncio.FIRST_COMPLETED)
                finally:
                    waiting.cancel()
                if doing.done():
                    return doing.result()
                if self.unwanted or not still():
                    raise _Interrupted
                self._changed.clear()
        finally:
            await end(doing)

    # --- running and stopping -----------------------------------------------------------------------------------------

    async def _start(self, view: ContainerView) -> None:
        try:
            await self._stage()
            async with self._guarded(starting=True):
                await self.host.merged.bring(self.task)
                await self.host.engine.start(view.id)
            await self.inspect()
        except VolumeError as error:
            self._fail(str(error))
        except EngineRefusal as error:
            await self._engine_alive(error)
            await self.inspect()
            self._fail(f"starting container failed: {error}")

    async def _activate(self, view: ContainerView) -> None:
        """Enable traffic as soon as the server listens. Outside an update, a passed healthcheck proves that it does."""
        gateway = await asyncio.to_thread(_gateway, view.pid) if len(self.task.networks_attachments) > 1 else ""
        row = endpoint_row(self.task, view, active=True, gateway=gateway)
        if row.addresses and self.status.state is TaskState.STARTING:
            on_trial = self.task.on_trial and bool(listeners_of(row))
            if on_trial or (web_ports(row) and view.health is HealthState.NONE):
                fault = open_choice(row) or await self._until_routable(view, row)
            else:
                is_proven = view.health is not HealthState.NONE and not self.task.update
                fault = "" if is_proven else await self._until_listening(view, row)
            if fault and on_trial:
                self.unhealthy = True
                await self._stop(view)
                self._fail(fault)
                return
            if fault:
                log.info("task %s (%s): %s; sending traffic anyway", self.task.id, self.task.name, fault)
        await self.host.networks.activate(row)
        self.row = row

    async def _until_listening(self, view: ContainerView, row: EndpointRow) -> str:
        """Wait for a published or exposed port. Returns "", or what is wrong."""
        published = {port.target for port in row.ports if port.mode != "host" and port.protocol == "tcp"}
        wanted, timeout = (published, LISTEN_TIMEOUT) if published else (view.exposed, SERVE_TIMEOUT)
        if not wanted:
            return ""
        listens = await self._interruptible(until_listening(view.pid, wanted, timeout), still=lambda: self.view == view)
        return "" if listens else "does not listen on its port yet"

    async def _until_routable(self, view: ContainerView, row: EndpointRow) -> str:
        """Wait for the routed ports. Returns "", or what is wrong."""
        self._awaited_since = min(self._awaited_since, time.monotonic())
        trial = start_within(self.task.service_labels) / times.SECOND or TRIAL_SECONDS
        while True:
            left = self._awaited_since + (trial if self.task.on_trial else ROUTED_TIMEOUT) - time.monotonic()
            check = closed_port(self.task, row, view.pid, min(left, LISTEN_TIMEOUT))
            if not (fault := await self._interruptible(check, still=lambda: self.view == view)):
                return ""
            if left <= LISTEN_TIMEOUT:
                advice = f" after {trial:.0f} s; for a slower start, set {START_WITHIN}"
                return fault + advice if self.task.on_trial else fault
            if self.status.err != (text := f"Waiting: {fault}"):
                self._report(Decision(Step.REPORT, self.status.state, self.status.message, text))
            if self.row is None or not self.row.early:  # it may need its peers, or its own name, before it listens
                self.row = msgspec.structs.replace(row, active=False, early=True)
                await self.host.networks.activate(self.row)

    async def _stop(self, view: ContainerView) -> None:
        """Disable traffic, drain open requests, then stop the container. All of it fits in the stop grace period:
        draining gets up to half, the container gets the rest."""
        grace = container_config.stop_grace_seconds(self.task.spec.container_spec)
        if self.host.longest_grace is not None:
            grace = min(grace, self.host.longest_grace)
        if self.row is not None and (self.row.active or self.row.early):
            await self.host.networks.deactivate(self.task.id)
            self.row = msgspec.structs.replace(self.row, active=False, early=False)
            runs = self.view is not None and self.view.life is ContainerPhase.RUNNING  # it may have ended meanwhile
            if self.row.addresses and runs and not self.unhealthy:
                began = time.monotonic()
                routed = web_ports(self.row) or (ALL_PORTS if self.task.was_routed else ())
                self._was_undrained = not await until_drained(view.pid, grace / 2, routed) and grace > 0
                grace = max(grace // 2, math.ceil(grace - (time.monotonic() - began)))
        signalled = time.monotonic()
        try:
            await self.host.engine.stop(view.id, grace)
        except EngineRefusal as error:
            if error.status != 404:
                log.warning("task %s: stop of container %s failed: %s", self.task.id, view.id[:12], error)
                await self._engine_alive(error)
                await asyncio.sleep(RETRY_SECONDS)
        is_overdue = time.monotonic() - signalled >= grace
        await self.inspect()
        self._was_killed = is_overdue and self.view is not None and self.view.exit_code == KILLED

    async def _withdraw(self) -> None:
        self.row = None
        await self.host.networks.withdraw(self.task.id)

    async def _remove(self) -> None:
        while self.view is not None:
            try:
                if self.view.life is ContainerPhase.RUNNING:
                    await self._stop(self.view)
                if self.view is not None:
                    await self.host.engine.remove(self.view.id)
                self.view = None
            except EngineRefusal as error:
                log.warning("task %s: removal of its container failed: %s", self.task.id, error)
                await self._engine_alive(error)
                await asyncio.sleep(RETRY_SECONDS)
        if self.row is not None:
            await self._withdraw()
        if folder_images(self.task.spec) or self.task.spec.container_spec is None:  # a stray's spec is unknown
            await self.host.contents.remove(self.task.id)
            await self.host.contents.release()
        await asyncio.to_thread(self.host.files.remove, self.task.id)

    async def _engine_alive(self, error: EngineRefusal) -> None:
        """Raise `EngineGone` if the engine no longer responds. An engine that shuts down returns arbitrary errors."""
        if error.status >= 500:
            await self.host.engine.ping()


def _gateway(pid: int) -> str:
    """The gateway of a process's default route, or "" when it has none or is gone."""
    try:
        with open(f"/proc/{pid}/net/route") as routes:
            return default_gateway(routes.read())
    except OSError:
        return ""


async def _both(first: Coroutine[Any, Any, S], second: Coroutine[Any, Any, T]) -> tuple[S, T]:
    """Run both coroutines concurrently. An error in one cancels the other."""
    one, two = asyncio.create_task(first), asyncio.create_task(second)
    try:
        return await asyncio.gather(one, two)
    finally:
        await end(one, two)
