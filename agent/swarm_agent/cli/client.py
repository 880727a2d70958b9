"""HTTP over the agent's unix socket, for commands."""

from __future__ import annotations

import http.client
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from swarm_agent.model.errors import message_of, reason_of
from swarm_agent.unix_http import UnixConnection

PIECE = 1 << 20  # bytes per read of a long response


class CommandError(Exception):
    """The command failed. The message says why and what to do."""


class Agent:
    """A client for the local agent's API socket."""

    def __init__(self, path: Path, timeout: float = 60.0) -> None:
        self.path = path
        self._timeout = timeout

    def call(self, method: str, path: str, body: object = None) -> bytes:
        """Send a request with an optional JSON body and return the response body. Raises CommandError on failure."""
        return b"".join(self.stream(method, path, body))

    def stream(self, method: str, path: str, body: object = None) -> Iterator[bytes]:
        """Like `call`, but yields the response in chunks. It can also raise between chunks."""
        connection = UnixConnection(self.path, self._timeout)
        try:
            if body is None:
                connection.request(method, path)
            else:
                connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            if response.status >= 400:
                raise CommandError(message_of(response.read()) or f"the agent answered {response.status}")
            while piece := response.read(PIECE):
                yield piece
            if response.length:
                raise http.client.IncompleteRead(b"", response.length)
        except FileNotFoundError:
            raise CommandError(f"no agent at {self.path}; see: systemctl status swarm-agent") from None
        except PermissionError:
            raise CommandError(
                f"{self.path}: permission denied; run as root or as a member of the group docker"
            ) from None
        except (OSError, http.client.HTTPException) as error:
            raise CommandError(f"{method} {path} at {self.path}: {reason_of(error)}") from None
        finally:
            connection.close()

    def json(self, path: str, body: object = None) -> Any:
        """Send a GET, or a POST if there is a body, and decode the JSON response."""
        return json.loads(self.call("GET" if body is None else "POST", path, body))

    def set_label(self, name: str, value: str) -> None:
        """Set a cluster label, or remove it if the value is empty. Other settings stay unchanged."""
        swarm = self.json("/swarm")
        spec = swarm["Spec"]
        labels = {key: text for key, text in (spec.get("Labels") or {}).items() if key != name}
        spec["Labels"] = {**labels, name: value} if value else labels
        self.call("POST", f"/swarm/update?version={swarm['Version']['Index']}", spec)
