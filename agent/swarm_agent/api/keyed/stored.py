"""Answers a key's request from a manager's store: a read on any manager, a change on the leader.

Most calls run their usual handler on a `KeyStore`. Some reports would be wrong without the other stacks, such as
whether a host has room or a router is up to date. Those are made from the whole store, about the key's objects only.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.access import calls as needs
from swarm_agent.access.calls import Call, administrators_only, require_stack
from swarm_agent.api import cluster, operations
from swarm_agent.api.calls import CALLS
from swarm_agent.api.context import Context, Handler
from swarm_agent.api.message import Response, json_response
from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.routes.status import route_list
from swarm_agent.manager.volumes.records import find_volume
from swarm_agent.model import times
from swarm_agent.model.errors import NotFound
from swarm_agent.model.objects import Config, Network, Node, Secret, Service
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.volume.volume_api import AdoptRequest
from swarm_agent.model.volume.volumes import Volume

from .admission import admit
from .store import KeyStore
from .volumes import require_volume

_KINDS: dict[str, type[Any]] = {"services": Service, "secrets": Secret, "configs": Config, "networks": Network}


async def answer(context: Context) -> Response:
    """The key is looked up again, because the request may come from another manager. Raises ClusterError."""
    request, whole = context.request, context.manager.store
    key = admit(await whole.read(), request.key_id, times.now())
    call, term = needs.require(key, request.method, request.path)
    if "stack" in request.query:
        require_stack(key, request.query["stack"])
    store = KeyStore(whole, key)
    if term and (kind := _KINDS.get(call[1].split("/")[1])):
        term = find(store.view(), kind, term).id  # among all objects, the same text could mean another one
    usual, context = cluster.load(CALLS[call].on_manager), replace(context, term=term, key=key, key_store=store)
    return await (_SPECIAL[call](key, usual, context) if call in _SPECIAL else usual(context))


def _unlimited(context: Context) -> Context:
    return replace(context, key_store=None)


async def _explain(key: AccessKey, usual: Handler, context: Context) -> Response:
    try:
        subject = operations.resolve(context.store.view(), context.term, context.request.query.get("kind", ""))
    except NotFound:
        return await usual(context)  # the key's own records may know it
    if isinstance(subject, Node):
        raise administrators_only(key, "explaining a host")
    request = replace(context.request, query={"kind": subject.KIND})
    return await usual(replace(_unlimited(context), request=request, term=subject.id))


async def _routes(key: AccessKey, usual: Handler, context: Context) -> Response:
    own, found = context.store.view(), route_list(context.manager.store.view(), time.time_ns())
    routes = [route for route in found.routes if own.get(Service, route.service_id) is not None]
    return json_response(replace(found, routes=routes, own_proxies=[]))


async def _about_stack(key: AccessKey, usual: Handler, context: Context) -> Response:
    """`answer` has checked the stack."""
    if not context.request.query.get("stack"):
        raise administrators_only(key, "a report about the whole cluster")
    return await usual(_unlimited(context))


async def _losses(key: AccessKey, usual: Handler, context: Context) -> Response:
    """Only the summary: the findings name the other users of a volume, and the commands those of the host."""
    report = msgspec.json.decode((await _about_stack(key, usual, context)).body)
    return json_response({"Severity": report["Severity"], "Summary": report["Summary"]})


async def _own_entries(field: str, kind: type[Any], key: AccessKey, usual: Handler, context: Context) -> Response:
    """The entries of a list whose `field` is the id of one of the key's objects."""
    entries, own = msgspec.json.decode((await usual(_unlimited(context))).body), context.store.view()
    return json_response([entry for entry in entries if own.get(kind, entry[field]) is not None])


async def _about_volume(key: AccessKey, usual: Handler, context: Context) -> Response:
    find_volume(context.store.view(), context.term)
    return await usual(_unlimited(context))


async def _on_volume(key: AccessKey, usual: Handler, context: Context) -> Response:
    """The same calls take a name for the backups of the cluster's state, which is no volume."""
    find_volume(context.store.view(), context.term)
    return await usual(context)


async def _adopt(key: AccessKey, usual: Handler, context: Context) -> Response:
    """A deployment names the host that has a volume's data. It gives up none."""
    wanted = context.request.json(AdoptRequest)
    if wanted.force or wanted.copy or wanted.empty:
        raise administrators_only(key, "replacing the data of a volume")
    require_volume(key, context.manager.store.view(), context.term)
    return await usual(context)


async def _on_stack(key: AccessKey, usual: Handler, context: Context) -> Response:
    require_stack(key, context.term)
    return await usual(context)


async def _about_backups(key: AccessKey, usual: Handler, context: Context) -> Response:
    """Only the whole store shows which volumes are the stack's."""
    require_stack(key, context.term)
    return await usual(_unlimited(context))


_MAINTENANCE = "/swarm-agent/v1/maintenance/{id}"
_VARIABLES = "/swarm-agent/v1/variables/{id}"
_VOLUME = "/swarm-agent/v1/volumes/{id}"
_SPECIAL: dict[Call, Callable[[AccessKey, Handler, Context], Awaitable[Response]]] = {
    ("GET", "/swarm-agent/v1/explain/{id}"): _explain,
    ("GET", "/swarm-agent/v1/images/copies"): _about_stack,
    ("GET", "/swarm-agent/v1/losses"): _losses,
    ("GET", _MAINTENANCE): _on_stack,
    ("POST", _MAINTENANCE): _on_stack,
    ("DELETE", _MAINTENANCE): _on_stack,
    ("GET", "/swarm-agent/v1/routes"): _routes,
    ("GET", "/swarm-agent/v1/stacks/{id}/backups"): _about_backups,
    ("POST", "/swarm-agent/v1/stacks/{id}/backups"): _about_backups,
    ("GET", _VARIABLES): _on_stack,
    ("POST", _VARIABLES): _on_stack,
    ("GET", f"{_VARIABLES}/values"): _on_stack,
    ("GET", f"{_VARIABLES}/history"): _on_stack,
    ("GET", f"{_VARIABLES}/history/values"): _on_stack,
    ("GET", "/swarm-agent/v1/volume-warnings"): partial(_own_entries, "ServiceID", Service),
    ("GET", "/swarm-agent/v1/volumes"): partial(_own_entries, "ID", Volume),
    ("GET", _VOLUME): _about_volume,
    ("GET", f"{_VOLUME}/backups"): _about_volume,
    ("GET", f"{_VOLUME}/proof"): _about_volume,
    ("POST", f"{_VOLUME}/adopt"): _adopt,
    ("POST", f"{_VOLUME}/backups"): _on_volume,
    ("DELETE", f"{_VOLUME}/backups"): _on_volume,
    ("POST", f"{_VOLUME}/backups/refresh"): _on_volume,
    ("POST", f"{_VOLUME}/proof"): _on_volume,
    ("DELETE", f"{_VOLUME}/proof"): _on_volume,
}
