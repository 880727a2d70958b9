"""Creates a task's container, with its image, networks, files and volumes, and starts it.

Pitfall: a create call is never cancelled, because that would leave an unknown container.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Coroutine, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar

import msgspec

from swarm_agent.images.references import image_reference
from swarm_agent.model.errors import BadRequest, reason_of
from swarm_agent.model.objects import Network
from swarm_agent.model.service.extensions import start_within
from swarm_agent.model.specs import ContainerSpec, Mount
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.project_folders import content_mounts
from swarm_agent.system.background import end
from swarm_agent.system.engine import EngineError, EngineRefusal
from swarm_agent.system.resolvers import default_search
from swarm_agent.volumes.errors import VolumeBusy, VolumeError

from . import container_config, owners, private_files, setting_up, start_period, subpaths, task_state, templates
from .content import as_volume
from .data_notes import keeps_notes
from .files import Confinement, FilesError, MissingDependency, confinement, plan_files
from .gotemplate import TemplateError
from .observe import ContainerPhase, ContainerView, view_of
from .resolver_file import needs_resolver_file, plan_resolver_file
from .socket_mounts import redirected, wants_agent
from .task_state import Decision, Step
from .tracked_task import Interrupted, TrackedTask

S = TypeVar("S")
T = TypeVar("T")

VOLUME_RETRY_SECONDS = 0.25  # between looks at a volume that is sealed or in use


class PrepareError(Exception):
    """The container cannot be created. The message becomes the task's error."""


async def prepare_container(tracked: TrackedTask, after: Decision) -> None:
    try:
        spec = tracked.task.spec.container_spec
        if spec is None:
            raise PrepareError("this node runs containers only; the task has no container spec")
        values = templates.context(tracked.task, tracked.host.node, tracked.host.hostname)
        try:
            spec = templates.expand_spec(spec, values)
        except TemplateError as error:
            rejected = task_state.failed(tracked.status.state, str(error))
            tracked.report(replace(rejected, message="resolving controller failed"))
            return
        if tracked.view is not None and tracked.view.life is ContainerPhase.CREATED:
            # An agent or engine restart interrupted its creation, so it may lack networks.
            await tracked.host.engine.remove(tracked.view.id)
            tracked.set_view(None)
        if tracked.view is None:
            await _create(tracked, spec, values)
    except MissingDependency as error:
        if tracked.host.complete:
            tracked.fail(str(error))
        else:  # after an agent restart, secrets arrive with the next session
            await tracked.woken.wait()
    except (PrepareError, FilesError, TemplateError, BadRequest, VolumeError) as error:
        tracked.fail(str(error))
    except EngineRefusal as error:
        await tracked.require_engine(error)
        tracked.fail(str(error))
    else:
        tracked.report(after)


def _report_image(tracked: TrackedTask, progress: str) -> None:
    """Report image progress as the task's error, which `docker service ps` and `docker service create` show."""
    if not tracked.unwanted and tracked.status.state.rank <= TaskState.PREPARING.rank:
        tracked.report(Decision(Step.REPORT, TaskState.PREPARING, "preparing", f"Preparing: {progress}"))


async def _create(tracked: TrackedTask, spec: ContainerSpec, values: Mapping[str, Any]) -> None:
    """Prepare the image, networks and files, then create the container."""
    task, host = tracked.task, tracked.host
    files = plan_files(spec, host.secrets, host.configs, values)
    (image, contents), networks = await tracked.interruptible(_both(_fetch(tracked, spec), _attach_networks(tracked)))
    await host.contents.make(task, contents)
    await _stage(tracked)
    planned = {host.files: files}
    search, options = await asyncio.to_thread(default_search) if container_config.attaches(task) else ([], [])
    if needs_resolver_file(task, host.engine.api_version, options):
        planned[host.resolver_files] = plan_resolver_file(spec, files, host.resolvers(task), search, options)
    stores = [store for store in planned if planned[store]]
    confined = confinement(await host.engine.info()) if stores else Confinement()
    mounts: list[Mount] = []
    for store in stores:
        mounts += await asyncio.to_thread(store.write, task.id, planned[store], (confined.uid, confined.gid))
    try:
        async with _guard_volumes(tracked, starting=False):
            own = await subpaths.for_engine(host.engine, [as_volume(task, mount) for mount in spec.mounts])
            resolved = msgspec.structs.replace(spec, image=image, mounts=own + mounts)
            body, later = _build_request(tracked, resolved, networks)
            await host.log_limit.add_to(body)
            await _plan_start(tracked, body)
            created = await host.engine.create(task.name, body)
    except EngineRefusal as error:
        if error.status != 409:
            raise
        # A name conflict: adopt the container if this task created it before a crash.
        found = await host.engine.inspect(task.name)
        if (found.config.labels or {}).get(container_config.TASK_ID_LABEL) != task.id:
            raise
        tracked.set_view(view_of(found))
        raise Interrupted from None  # decide again, now that the container is known
    try:
        for network, endpoint in later.items():
            await host.engine.connect(network, created, endpoint)
        if confined.selinux and (label := (await host.engine.inspect(created)).mount_label):
            for store in stores:
                await asyncio.to_thread(store.label, task.id, label)
        copies = [await host.contents.folder(task, mount.source) for mount in content_mounts(task.spec)]
        await owners.hand_over(host.engine, created, spec.mounts, copies)
        await private_files.hand_over(host.engine, created, spec, host.files, task.id, files)
    except (EngineRefusal, VolumeError, OSError):
        await host.engine.remove(created)
        raise
    tracked.set_view(ContainerView(created, ContainerPhase.CREATED, hostname=body.get("Hostname", "")))
    tracked.knows_notes = True


async def _plan_start(tracked: TrackedTask, body: dict[str, Any]) -> None:
    """Add what depends on the task's data and its image: the host name, and the times of the health check."""
    task, engine = tracked.task, tracked.host.engine
    if not keeps_notes(task) and not start_within(task.service_labels):
        return
    image = await engine.read_image_config(body["Image"])
    is_first = keeps_notes(task) and await setting_up.review_data(tracked, body, image)
    tracked.first_probe = start_period.find_first_probe(body.get("Healthcheck", {}), image.get("Healthcheck") or {})
    start_period.extend(task, body, image, engine.api_version, is_first=is_first)


async def _fetch(tracked: TrackedTask, spec: ContainerSpec) -> tuple[str, dict[str, str]]:
    """The engine's name for the task's image, and for each source of its content."""
    image = await _pull(tracked, spec.image, tracked.task.registry_auth)
    sources = dict.fromkeys(mount.source for mount in content_mounts(tracked.task.spec))
    return image, {source: await _pull(tracked, source, "") for source in sources}


async def _pull(tracked: TrackedTask, image: str, auth: str) -> str:
    tracked.fetching = True
    try:
        return await tracked.host.puller.fetch(image_reference(image), auth, partial(_report_image, tracked))
    finally:
        tracked.fetching = False


async def _stage(tracked: TrackedTask) -> None:
    await tracked.host.merged.stage(tracked.task, lambda source: tracked.interruptible(_pull(tracked, source, "")))


def _build_request(
    tracked: TrackedTask, spec: ContainerSpec, networks: container_config.Endpoints
) -> tuple[dict[str, Any], container_config.Endpoints]:
    task, host = tracked.task, tracked.host
    resolvers = host.resolvers(task) if container_config.attaches(task) else ()
    body, later = container_config.plan(
        task, spec, api_version=host.engine.api_version, networks=networks, resolvers=resolvers
    )
    if host.agent_socket is not None and wants_agent({**task.service_labels, **spec.labels}):
        body["HostConfig"] = redirected(body["HostConfig"], host.engine.socket, host.agent_socket)
    return body, later


async def _attach_networks(tracked: TrackedTask) -> container_config.Endpoints:
    # Put the ingress network last, because the first one becomes the container's primary network.
    attachments = sorted(tracked.task.networks_attachments, key=lambda one: one.network.spec.ingress)

    async def engine_name(network: Network) -> str:
        return await tracked.host.networks.attach(network.id) if network.is_overlay else network.spec.name

    try:
        names = await asyncio.gather(*(engine_name(one.network) for one in attachments))
    except EngineError:
        raise
    except Exception as error:
        raise PrepareError(reason_of(error)) from error
    return {name: container_config.endpoint(tracked.task, one) for name, one in zip(names, attachments, strict=True)}


@contextlib.asynccontextmanager
async def _guard_volumes(tracked: TrackedTask, *, starting: bool) -> AsyncIterator[None]:
    """Enter the block when the task's volumes allow it, and keep them as they are. Raises VolumeError."""
    volumes, may_share = tracked.host.volumes, tracked.host.is_wanted if starting else None
    async with contextlib.AsyncExitStack() as guard:
        while volumes is not None:
            try:
                await guard.enter_async_context(volumes.guard(tracked.task, may_share))
                break
            except VolumeBusy as busy:
                tracked.report_wait(str(busy))
                await tracked.interruptible(asyncio.sleep(VOLUME_RETRY_SECONDS))
        if tracked.unwanted or tracked.status.state.is_terminal:
            raise Interrupted
        yield


async def start_container(tracked: TrackedTask, view: ContainerView) -> None:
    try:
        await _stage(tracked)
        async with _guard_volumes(tracked, starting=True):
            await tracked.host.merged.bring(tracked.task)
            if keeps_notes(tracked.task):
                await setting_up.note_start(tracked, view.hostname)
            await tracked.host.engine.start(view.id)
        tracked.started_at = time.monotonic()
        await tracked.inspect()
    except VolumeError as error:
        tracked.fail(str(error))
    except EngineRefusal as error:
        await tracked.require_engine(error)
        await tracked.inspect()
        tracked.fail(f"starting container failed: {error}")


async def _both(first: Coroutine[Any, Any, S], second: Coroutine[Any, Any, T]) -> tuple[S, T]:
    """Run both coroutines concurrently. An error in one cancels the other."""
    one, two = asyncio.create_task(first), asyncio.create_task(second)
    try:
        return await asyncio.gather(one, two)
    finally:
        await end(one, two)
