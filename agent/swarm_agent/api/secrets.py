"""/secrets and /configs of the cluster's API. Responses never include a secret's data."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.manager.control import secrets as control
from swarm_agent.manager.control.lookup import find
from swarm_agent.model.base import encode
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.objects import Config, Secret
from swarm_agent.model.specs import ConfigSpec, SecretSpec

from .context import RNG, Context, read_json
from .filters import Filters, has_labels, parse_filters
from .message import EMPTY, NO_CONTENT, Response, json_list, json_response, raw_json
from .versions import show

Kind = type[Secret] | type[Config]


def _shown(context: Context, obj: Secret | Config) -> bytes:
    if isinstance(obj, Secret):
        return encode(replace(obj, spec=replace(obj.spec, data="")))
    return context.store.encoded(obj)


def _wanted(obj: Secret | Config, filters: Filters) -> bool:
    """Whether the object passes the filters. Unlike other kinds, one match among names, name prefixes and id prefixes
    is enough, and names are case-insensitive."""
    names, prefixes = ([value.lower() for value in filters.get(key, ())] for key in ("names", "name"))
    ids = filters.get("id", [])
    if names or prefixes or ids:
        name = obj.spec.name.lower()
        if name not in names and not name.startswith(tuple(prefixes)) and not obj.id.startswith(tuple(ids)):
            return False
    return has_labels(obj.spec.labels, filters.get("label"))


async def list_all(kind: Kind, context: Context) -> Response:
    accepted = ("name", "id", "label", "names") if kind is Secret else ("name", "id", "label")
    filters = parse_filters(context.request, accepted)
    view = await context.store.read()
    return json_list([_shown(context, obj) for obj in view.all(kind) if _wanted(obj, filters)])


async def create(kind: Kind, context: Context) -> Response:
    request = context.request
    spec = read_json(request, SecretSpec) if kind is Secret else read_json(request, ConfigSpec)
    if spec.templating is not None and request.version < (1, 37):
        version = show(request.version)
        raise BadRequest(f"{kind.KIND} templating is not supported on the specified API version: {version}")
    created = await context.store.update(lambda tx: control.create(tx, kind, spec, RNG))
    return json_response({"ID": created.id}, status=201)


async def inspect(kind: Kind, context: Context) -> Response:
    return raw_json(_shown(context, find(await context.store.read(), kind, context.term)))


async def update(kind: Kind, context: Context) -> Response:
    request = context.request
    spec = read_json(request, SecretSpec) if kind is Secret else read_json(request, ConfigSpec)
    version = request.object_version(kind.KIND, detailed=False)
    await context.store.update(lambda tx: control.relabel(tx, kind, context.term, version, spec))
    return EMPTY


async def remove(kind: Kind, context: Context) -> Response:
    await context.store.update(lambda tx: control.remove(tx, kind, context.term))
    return NO_CONTENT
