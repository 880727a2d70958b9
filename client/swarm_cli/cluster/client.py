"""HTTP over the agent's unix socket, and the error of a command."""

from __future__ import annotations

import contextlib
import http.client
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TextIO

from rich.console import Console

from swarm_agent.model.errors import ClusterError, field_of, message_of, reason_of
from swarm_agent.unix_http import UnixConnection

PIECE = 1 << 20  # bytes per read of a long response


def console_for(stream: TextIO) -> Console:
    """A console that prints text as it is. It breaks no line, so a command in advice can be copied."""
    return Console(file=stream, soft_wrap=True, highlight=False, markup=False, emoji=False)


class CommandError(ClusterError):
    """The command failed. `status` and `kind` are those of the agent's refusal, if there was one."""

    def __init__(self, cause: str, status: int = 0, kind: str = "", *, remedy: str = "") -> None:
        super().__init__(cause, remedy=remedy)
        self.status, self.kind = status, kind


class NoAnswer(CommandError):
    """The agent cannot be reached, or its response is incomplete."""


@dataclass
class Agent:
    """A client for an agent's API socket. `timeout`: seconds for each socket operation. `url`: what errors call the
    socket, if it leads to another machine."""

    path: Path
    timeout: float = 60.0
    url: str = ""

    def call(self, method: str, path: str, body: object = None) -> bytes:
        """Send a request with an optional JSON body and return the response body. Raises CommandError on failure."""
        return b"".join(self.stream(method, path, body))

    def stream(self, method: str, path: str, body: object = None) -> Iterator[bytes]:
        """Like `call`, but yields the response as it arrives. It can also raise between pieces."""
        with self._connected(method, path) as connection:
            if body is None:
                connection.request(method, path)
            else:
                connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            yield from _pieces(connection.getresponse())

    def upload(self, path: str, pieces: Iterable[bytes]) -> bytes:
        """Send a PUT with a body of any size. If `pieces` raises, the agent sees that the body is incomplete."""
        with self._connected("PUT", path) as connection:
            connection.connect()
            with contextlib.suppress(ConnectionError):  # a refusal can come before the body's end
                connection.request("PUT", path, pieces, {"Content-Type": "application/x-tar"})
            return b"".join(_pieces(connection.getresponse()))

    @contextlib.contextmanager
    def _connected(self, method: str, path: str) -> Iterator[UnixConnection]:
        connection, place = UnixConnection(self.path, self.timeout), self.url or self.path
        try:
            yield connection
        except FileNotFoundError:
            raise NoAnswer(f"no agent at {place}", remedy="see: systemctl status swarm-agent") from None
        except PermissionError:
            raise NoAnswer(
                f"{place}: permission denied", remedy="run as root or as a member of the group docker"
            ) from None
        except (OSError, http.client.HTTPException) as error:
            raise NoAnswer(f"{method} {path} at {place}: {reason_of(error)}") from None
        finally:
            connection.close()

    def json(self, path: str, body: object = None) -> Any:
        """Send a GET, or a POST if there is a body, and decode the JSON response."""
        return json.loads(self.call("GET" if body is None else "POST", path, body))

    def optional(self, path: str) -> Any:
        """The answer of a route that older agents lack; None if it is refused."""
        try:
            return self.json(path)
        except NoAnswer:
            raise
        except CommandError:
            return None

    def set_label(self, name: str, value: str) -> None:
        """Set a cluster label, or remove it if the value is empty. Other settings stay unchanged."""
        self.set_labels({name: value})

    def set_labels(self, values: dict[str, str]) -> None:
        """Like `set_label`, for several in one change."""
        swarm = self.json("/swarm")
        spec = swarm["Spec"]
        labels = {key: text for key, text in (spec.get("Labels") or {}).items() if key not in values}
        spec["Labels"] = labels | {name: value for name, value in values.items() if value}
        self.call("POST", f"/swarm/update?version={swarm['Version']['Index']}", spec)


def _pieces(response: http.client.HTTPResponse) -> Iterator[bytes]:
    if response.status >= 400:
        refusal, status = response.read(), response.status
        cause = field_of(refusal, "cause") or message_of(refusal) or f"the agent answered {status}"
        raise CommandError(cause, status, field_of(refusal, "kind"), remedy=field_of(refusal, "remedy"))
    while piece := response.read1(PIECE):
        yield piece
    if response.length:
        raise http.client.IncompleteRead(b"", response.length)
