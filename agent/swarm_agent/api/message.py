"""Requests and responses of the cluster's API, independent of sockets.

They are plain structs, so that a follower can forward a `Request` to the leader as msgpack.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Any, TypeVar
from urllib.parse import parse_qs

import msgspec

from swarm_agent.model.base import decode, encode
from swarm_agent.model.errors import BadRequest, ClusterError

from .versions import NEWEST, ApiVersion, adjust, show

T = TypeVar("T")

log = logging.getLogger(__name__)

JSON = "application/json"
METRICS = "text/plain; version=0.0.4; charset=utf-8"
_FALSE = ("", "0", "no", "false", "none")
_PARSE_TRUE = ("1", "t", "T", "true", "TRUE", "True")
_PARSE_FALSE = ("0", "f", "F", "false", "FALSE", "False")


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """`path` is decoded and without the version prefix. `version` is the API version that the client speaks."""

    method: str
    path: str
    query: dict[str, str] = {}
    headers: dict[str, str] = {}  # lower-case names
    body: bytes = b""
    version: ApiVersion = NEWEST
    caller: str = ""  # the client's identity, for the audit log
    key_id: str = ""  # of the client's access key; "" for an administrator
    has_all_fields: bool = False  # the client named no version, so `version` is only the limit of this host's engine

    def versioned(self, path: str) -> str:
        """Prefix an Engine API path with the client's API version."""
        return f"/v{show(self.version)}{path}"

    def json(self, kind: type[T]) -> T:
        """Decode the body as the client's API version defines it. An empty body counts as an empty object, as in the
        engine. Raises BadRequest."""
        content_type = self.headers.get("content-type", "")
        if (self.body or content_type) and content_type.partition(";")[0].strip().lower() != JSON:
            raise BadRequest(f"unsupported Content-Type header ({content_type}): must be '{JSON}'")
        body: T = adjust(decode(kind, self.body or b"{}"), self.version, has_all_fields=self.has_all_fields)
        return body

    def flag(self, name: str) -> bool:
        """Parse a boolean parameter leniently, like the engine's `force`: false is empty, 0, no, false or none."""
        return self.query.get(name, "").strip().lower() not in _FALSE

    def strict_flag(self, name: str, *, detailed: bool = True) -> bool:
        """Parse a boolean parameter like Go's ParseBool. Raises BadRequest; `detailed` adds Go's error text."""
        value = self.query.get(name, "")
        if not value or value in _PARSE_FALSE:
            return False
        if value in _PARSE_TRUE:
            return True
        reason = f': strconv.ParseBool: parsing "{value}": invalid syntax' if detailed else ""
        raise BadRequest(f"invalid value for {name}: {value}{reason}")

    def object_version(self, kind: str, *, detailed: bool = True) -> int:
        """The required `version` parameter of an update. Raises BadRequest with Swarm's texts."""
        value = self.query.get("version", "")
        if value.isascii() and value.isdecimal() and int(value) < 2**64:
            return int(value)
        if not detailed:
            raise BadRequest(f"invalid {kind} version")
        reason = "value out of range" if value.isascii() and value.isdecimal() else "invalid syntax"
        raise BadRequest(f"invalid {kind} version '{value}': strconv.ParseUint: parsing \"{value}\": {reason}")


class Response(msgspec.Struct, frozen=True, kw_only=True):
    """A complete response. `content_type` is not sent if the body is empty."""

    status: int = 200
    body: bytes = b""
    content_type: str = JSON
    headers: dict[str, str] = {}


@dataclass(frozen=True, slots=True)
class Stream:
    """A streaming response. `parts` may yield empty items. It is closed when the client disconnects."""

    parts: AsyncGenerator[bytes, None]
    content_type: str = JSON


@dataclass(frozen=True, slots=True)
class Upgrade:
    """A response after which the client's connection is joined to `sock`, which is closed at its end."""

    sock: socket.socket


async def begin_stream(parts: AsyncGenerator[bytes, None], content_type: str = JSON) -> Stream:
    """Run `parts` up to its first item, which is dropped. An error up to there still gets its own status."""
    await anext(parts)
    return Stream(parts, content_type)


def parse_query(text: str) -> dict[str, str]:
    """Parse a query string. The first value of a repeated parameter wins, as in Go's Get."""
    return {key: values[0] for key, values in parse_qs(text, keep_blank_values=True).items()} if text else {}


def json_response(value: Any, status: int = 200) -> Response:
    """A JSON response. A stored object loses its internal fields. Wrap already encoded JSON in `msgspec.Raw`."""
    return Response(status=status, body=encode(value) + b"\n")


def json_list(items: list[bytes]) -> Response:
    """A JSON array response from already encoded objects."""
    return Response(body=b"[" + b",".join(items) + b"]\n")


def error_response(status: int, message: str) -> Response:
    """An error as Docker's clients expect it; the CLI reads the JSON only under exactly this content type."""
    return json_response({"message": message}, status)


def failure(request: Request, error: Exception) -> Response:
    """The response to a request whose handler raised `error`. An unexpected error is logged, not shown."""
    if isinstance(error, ClusterError):
        return json_response(error.answer(), error.status)
    log.error("%s %s failed", request.method, request.path, exc_info=error)
    return error_response(500, "internal error: see the agent's log")


EMPTY = Response()
NO_CONTENT = Response(status=204)
