"""Request contexts for handlers, and call matching.

In a context, `term` is the {id} of the call: an id, a name or an id prefix.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.stack.access import AccessKey

from .message import Request, Response, Stream, Upgrade

if TYPE_CHECKING:
    from swarm_agent.node.cluster_node import ClusterNode
    from swarm_agent.node.manager_role import ManagerRole
    from swarm_agent.store.store import Store

    from .engine_queries import EngineClient

H = TypeVar("H")
Upload = AsyncIterator[bytes]


class Context(msgspec.Struct, frozen=True):
    """A request about the cluster's state. If this node is not a manager, `role` is the error to report. Handlers
    raise it only when they need the store, so they report an invalid request first, as in Swarm.

    With an access `key`, `store` shows and accepts only what the key may read and write. `manager` is not limited."""

    request: Request
    term: str
    role: ManagerRole | ClusterError
    key: AccessKey | None = None
    key_store: Store | None = None
    node: ClusterNode | None = None  # the host that the client has asked; None in a request that came from another

    @property
    def manager(self) -> ManagerRole:
        if isinstance(self.role, ClusterError):
            raise self.role
        return self.role

    @property
    def store(self) -> Store:
        return self.key_store or self.manager.store


class LocalContext(msgspec.Struct, frozen=True):
    """A request that this host answers, often with the help of its engine."""

    request: Request
    term: str
    node: ClusterNode
    engine: EngineClient
    upload: Upload | None = None  # in place of the request's body

    async def get(self, path: str, query: Mapping[str, str] | None = None) -> Any:
        """The engine's JSON response to a GET in the client's API version. Raises EngineError."""
        return await self.engine.get(Any, self.request.versioned(path), query)

    async def forward(self, path: str = "", *, query: Mapping[str, str] | None = None, body: Any = None) -> Response:
        """Send the request to the engine with its registry credentials, optionally with another path, query or JSON
        body."""
        request = self.request
        data = request.body if body is None else msgspec.json.encode(body)
        path = request.versioned(path or request.path)
        credentials = {name: value for name, value in request.headers.items() if name == "x-registry-auth"}
        return await self.engine.call(request.method, path, query or request.query, data, credentials)


Handler = Callable[[Context], Awaitable[Response]]
LocalHandler = Callable[[LocalContext], Awaitable[Response | Stream | Upgrade]]


def match(calls: Mapping[tuple[str, str], H], method: str, path: str) -> tuple[H, str] | None:
    """Return a request's handler and the search term in its path, or None if no call matches."""
    if (method, path) in calls and "{id}" not in path:
        return calls[method, path], ""
    parts = path.split("/")
    for at in (2, 4):  # the positions of {id} in the calls
        if len(parts) > at and parts[at]:
            handler = calls.get((method, "/".join([*parts[:at], "{id}", *parts[at + 1 :]])))
            if handler is not None:
                return handler, parts[at]
    return None
