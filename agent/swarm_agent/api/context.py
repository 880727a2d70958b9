"""The context of a cluster API handler: the request, the store, and the search term from the path."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from swarm_agent.manager.control.lookup import find
from swarm_agent.model.base import decode
from swarm_agent.model.errors import BadRequest, ClusterError
from swarm_agent.model.objects import Stored

from .message import JSON, Request, Response, json_list, raw_json

if TYPE_CHECKING:
    from swarm_agent.node.manager_role import ManagerRole
    from swarm_agent.store.store import Store

T = TypeVar("T")

RNG = random.SystemRandom()


@dataclass(frozen=True, slots=True)
class AbsentManager:
    """Stands in for the manager role on a node that has none. Every attribute access raises `reason`."""

    reason: ClusterError

    def __getattr__(self, name: str) -> Any:
        raise self.reason


class Context(msgspec.Struct, frozen=True):
    """One request to the cluster. `term` identifies the object in the path (id, name or id prefix)."""

    request: Request
    manager: ManagerRole | AbsentManager
    term: str = ""

    @property
    def store(self) -> Store:
        return self.manager.store

    def encoded(self, objects: Iterable[Stored]) -> Response:
        """A list of stored objects, from their cached encodings."""
        return json_list([self.store.encoded(obj) for obj in objects])


async def inspect(kind: type[Stored], context: Context) -> Response:
    """The object that the path names, as it is stored."""
    return raw_json(context.store.encoded(find(await context.store.read(), kind, context.term)))


Handler = Callable[[Context], Awaitable[Response]]


def read_json(request: Request, kind: type[T]) -> T:
    """Decode the JSON body. An empty body counts as an empty object, as in the engine. Raises BadRequest."""
    content_type = request.headers.get("content-type", "")
    if request.body or content_type:
        media = content_type.partition(";")[0].strip().lower()
        if media != JSON:
            raise BadRequest(f"unsupported Content-Type header ({content_type}): must be '{JSON}'")
    return decode(kind, request.body or b"{}")
