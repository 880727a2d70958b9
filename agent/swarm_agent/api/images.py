"""Cluster-wide image endpoints. All other image requests go to the engine.

GET  /distribution/NAME/json        resolve a name to a digest; the CLI pins services to it
GET  /swarm-agent/v1/images?name=N  list the images of all hosts, or the hosts that have image N
POST /swarm-agent/v1/images/push    distribute an image to hosts, or report the progress
POST /swarm-agent/v1/images/builds  a deployment says what it has built or pulled on this host
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.images.arrivals import RECEIVED
from swarm_agent.images.origins import (
    ImageOrigin,
    Use,
    failure_of,
    is_bare,
    may_be_outdated,
    origin_of,
    registry_digest,
    use_of,
)
from swarm_agent.images.references import ImageInfo, digest_in, find, image_reference, with_identity
from swarm_agent.images.upkeep import ImageUpkeep
from swarm_agent.manager.control.lookup import find_node
from swarm_agent.manager.images import locations
from swarm_agent.model.base import Object, always
from swarm_agent.model.errors import NO_SWARM, BadRequest, NotFound, SilentEngine, Unavailable, message_of
from swarm_agent.model.image.image_copies import ImageRecord
from swarm_agent.model.image.images import BuildNote
from swarm_agent.model.objects import Node, Service
from swarm_agent.model.specs import Platform, ServiceSpec
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_agent.system.engine import EngineHttp

from .context import Context, LocalContext
from .message import Response, error_response, json_response
from .registry_lookup import look_up

log = logging.getLogger(__name__)

T = TypeVar("T")

PUSH = "/swarm-agent/v1/images/push"
REGISTRY_TIMEOUT = 40.0  # seconds; the engine itself gives up after 15 s for HTTPS and 15 s for HTTP
LOCAL_TIMEOUT = 2.0  # seconds to wait for Docker Hub if an image with a name like "app" was built on this host
LONGEST_BUILD = 24 * 3600.0  # seconds
# Other variables may be secret.
_POSTGRES = re.compile("(PG_MAJOR|PG_VERSION|PGDATA|PGTARGET|DB_STORAGE_TYPE)=|PATH=.*/postgresql/")
_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"


class HostImage(Object, frozen=True):
    """An image on a host. `error`: why the image is missing or the host cannot be queried."""

    node_id: str = ""
    hostname: str = ""
    ready: bool = always(bool)
    tags: list[str] = always(list)
    id: str = ""
    size: int = always(int)
    error: str = ""
    absent: bool = False  # the host has answered, and lacks the image
    volumes: list[str] | None = None  # the folders that it declares with VOLUME; only in an answer about one image
    spare: bool = False  # the host is up and keeps a spare copy of it; likewise
    postgres: list[str] | None = None  # those of its variables that describe a PostgreSQL server; likewise
    created: str = ""  # the time of its build; likewise


class PushRequest(Object, frozen=True):
    """`nodes`: names or ids, empty for all. `source`: the node to take the image from; by default this host or another
    manager. `start`: false only polls the progress. The leader receives `reference` pinned to an image id."""

    reference: str = ""
    source: str = ""
    nodes: list[str] = always(list)
    start: bool = always(bool)


async def distribution(
    context: LocalContext, seconds: float = REGISTRY_TIMEOUT, own: ImageInfo | None = None
) -> Response:
    """Return the registry's response. If it fails, an image of that name on this host or another manager may stand in
    (images/origins.py). With `local`, only such an image counts. The registry has `seconds`. `own` is this host's
    image, if the caller has just found it: a busy engine answers slowly. Raises NotFound."""
    if digest_in(context.term) or not locations.is_sharing(context.node.manager().store.view()):
        return await look_up(context)
    reference = image_reference(context.term)
    own = own or await find_own(context, reference)
    if context.request.flag("local"):
        copy = own or await find_on_managers(context, reference)
        if isinstance(copy, str):
            raise SilentEngine(f"cannot tell whether a manager has image {reference} ({copy})", remedy="try again")
        if copy is None:
            raise NotFound("no manager has an image of this name")
        return _stand_in(context, reference, copy, None)
    is_local = own is not None and is_bare(reference) and origin_of(own, reference) is ImageOrigin.BUILT
    answer = await ask_registry(context, LOCAL_TIMEOUT if is_local else seconds)
    if answer.status == 200:
        context.engine.stand_ins.forget(reference)
        return answer
    info = own or await find_on_managers(context, reference)
    if not isinstance(info, ImageInfo):
        return answer
    reason = message_of(answer.body)
    use = use_of(origin_of(info, reference), failure_of(answer.status, reason), reference)
    if use is Use.NO:
        return answer
    return _stand_in(context, reference, info, reason if use is Use.WARN else None)


async def find_own(context: LocalContext, reference: str) -> ImageInfo | None:
    """Return this host's image of this name. Raises EngineError."""
    info = await find(context.engine, reference)
    return info and await identify_own(context, info)


async def identify_own(context: LocalContext, info: ImageInfo) -> ImageInfo:
    """Return this host's image with its identity. The engine takes a copy from another host for a loaded image, so the
    origin of such a copy stays unknown. So does that of another host's image. Raises EngineError."""
    return info if way_of(context, info) == RECEIVED else await with_identity(context.engine, info)


def way_of(context: LocalContext, info: ImageInfo) -> str:
    """Return how the cluster has brought an image to this host; "" if it has not."""
    upkeep = context.node.image_upkeep
    return upkeep.way_of(info.id) if upkeep is not None else ""


async def ask_registry(context: LocalContext, seconds: float) -> Response:
    try:
        async with asyncio.timeout(seconds):
            return await look_up(context)
    except TimeoutError:
        return error_response(504, f"the registry was silent for {seconds:g} s")


def _stand_in(context: LocalContext, reference: str, info: ImageInfo, reason: str | None) -> Response:
    """The answer that pins a name to a copy. With the registry's `reason`, the user is warned."""
    origin = origin_of(info, reference)
    is_built = origin is ImageOrigin.BUILT
    digest = info.id if is_built else registry_digest(info, reference)
    pinned, warnings = f"{reference}@{digest}", []
    if reason is not None:
        warnings = [
            f"image {reference} could not be checked with its registry ({' '.join(reason.split())}). "
            f"The service uses the cluster's copy {digest[:19]}, which may be outdated."
        ]
        log.warning("%s", warnings[0])
        context.engine.stand_ins.note(pinned, warnings[0])
    platforms = [Platform(architecture=info.architecture, os=info.os)]
    if not is_built:  # a copy has one platform, but its digest may name more
        platforms = _platforms_of(context, pinned) or platforms
    description = {
        "Descriptor": {"mediaType": _MANIFEST, "digest": digest, "size": info.size},
        "Platforms": [{"architecture": one.architecture, "os": one.os} for one in platforms],
        "StandIn": "built" if is_built else "cached",
        **({"RegistryError": reason} if reason and may_be_outdated(origin, reason, reference) else {}),
        "Warnings": warnings,
    }
    return json_response(description)


def _platforms_of(context: LocalContext, pinned: str) -> list[Platform]:
    """The platforms of a service that already runs this image."""
    for service in context.node.manager().store.view().all(Service):
        placement = service.spec.task_template.placement
        if placement is not None and placement.platforms and image_of(service.spec) == pinned:
            return placement.platforms
    return []


def image_of(spec: ServiceSpec) -> str:
    container = spec.task_template.container_spec
    return image_reference(container.image) if container is not None else ""


async def find_on_managers(context: LocalContext, reference: str) -> ImageInfo | str | None:
    """The newest image, or else why a manager that is up has not answered."""
    managers = [node for node in _nodes(context) if node.spec.role == "manager" and node.id != context.node.node_id]
    answers = await query_engines(context, managers, lambda engine: find(engine, reference))
    found = [answer for answer in answers if isinstance(answer, ImageInfo)]
    failed = [(node, answer) for node, answer in zip(managers, answers, strict=True) if isinstance(answer, str)]
    silent = [f"{node.description.hostname}: {answer}" for node, answer in failed if node.status.state == "ready"]
    return max(found, key=lambda info: str(info.created), default=None) or "; ".join(silent) or None


def _nodes(context: LocalContext) -> list[Node]:
    return context.node.manager().store.view().all(Node)


async def list_images(context: LocalContext) -> Response:
    """The images of all hosts, or with `name` whether each host has that one."""
    return json_response(await hosts_with(context, context.request.query.get("name", "")))


async def hosts_with(context: LocalContext, name: str) -> list[HostImage]:
    nodes = _nodes(context)
    ask = partial(_one, image_reference(name)) if name else _all
    answers = await query_engines(context, nodes, ask)
    record = locations.record_of(context.node.manager().store.view(), name) or ImageRecord()
    found = []
    for node, answer in zip(nodes, answers, strict=True):
        ready = node.status.state == "ready"
        host = {"node_id": node.id, "hostname": node.description.hostname, "ready": ready}
        images = [HostImage(error=answer)] if isinstance(answer, str) else answer
        found += [replace(image, **host, spare=ready and node.id in record.spares) for image in images]
    return found


async def query_engines(
    context: LocalContext, nodes: list[Node], ask: Callable[[EngineHttp], Awaitable[T]]
) -> list[T | str]:
    """Query the engines of these nodes. Each result is the response or an error message."""
    ready = [node.id for node in nodes if node.status.state == "ready"]
    answers = await ask_engines(ready, context.node.connect_engine, ask)
    return [answers.get(node.id, f"the host is {node.status.state}") for node in nodes]


async def pin(context: LocalContext) -> PushRequest:
    """Return the request with its reference pinned to the image's id. Raises BadRequest, NotFound."""
    wanted = context.request.json(PushRequest)
    if not wanted.reference:
        raise BadRequest("name the image to push")
    reference = image_reference(wanted.reference)
    if wanted.source:
        view = context.node.manager().store.view()
        (found,) = await query_engines(context, [find_node(view, wanted.source)], lambda it: find(it, reference))
    else:
        found = await find(context.engine, reference) or await find_on_managers(context, reference)
    if not isinstance(found, ImageInfo):
        where = f"node {wanted.source}" if wanted.source else "a manager (or name another node as the source)"
        reason = f" ({found})" if found else ""
        raise NotFound(f"cannot find image {reference}{reason}; build, pull or load it on {where}")
    return replace(wanted, reference=f"{reference.partition('@')[0]}@{found.id}")


async def _one(reference: str, engine: EngineHttp) -> list[HostImage]:
    info = await find(engine, reference)
    if info is None:
        return [HostImage(error="the host does not have it", absent=True)]
    volumes = sorted(info.config.volumes or ()) if info.config is not None else []
    variables = info.config.env if info.config is not None else None
    postgres = [entry for entry in variables or () if _POSTGRES.match(entry)]
    tags, created = info.repo_tags or [], str(info.created)
    return [HostImage(tags=tags, id=info.id, size=info.size, volumes=volumes, postgres=postgres, created=created)]


async def _all(engine: EngineHttp) -> list[HostImage]:
    images = await engine.get(list[ImageInfo], "/images/json")
    return [HostImage(tags=image.repo_tags or [], id=image.id, size=image.size) for image in images]


async def push_image(context: Context) -> Response:
    """On the leader: start distributing an image to nodes, or report the progress."""
    wanted = context.request.json(PushRequest)
    view = await context.store.read()
    nodes = [find_node(view, term) for term in wanted.nodes] or view.all(Node)
    if wanted.start:
        context.manager.images.order(wanted.reference, [node.id for node in nodes])
    outcome = context.manager.images.outcome(wanted.reference)
    names = {node.id: node.display_name for node in nodes}
    # By host name: "done", an error, or "" while in progress.
    return json_response({"Outcome": {names[id_]: end for id_, end in outcome.items() if id_ in names}})


async def note_builds(context: LocalContext) -> Response:
    note = context.request.json(BuildNote)
    if not note.stack or not 0 <= note.seconds <= LONGEST_BUILD:
        raise BadRequest(f"the request body needs a Stack, and Seconds from 0 to {LONGEST_BUILD:g}")
    await upkeep_of(context).note(note)
    return json_response({})


def upkeep_of(context: LocalContext) -> ImageUpkeep:
    """Raises Unavailable."""
    if context.node.image_upkeep is None:
        raise Unavailable(NO_SWARM)
    return context.node.image_upkeep
