"""A client of any node's agent, through the manager's."""

from __future__ import annotations

import http.client

from .client import Client
from .errors import parse_refusal


class NodeClient(Client):
    """It needs an administrator's rights. `node` is the node's id."""

    def __init__(self, manager: Client, node: str, hostname: str) -> None:
        super().__init__(timeout=manager.timeout, name=hostname)
        self._manager, self._node = manager, node

    def open(self) -> http.client.HTTPConnection:
        """Return a new connection."""
        connection = self._manager.with_timeout(self.timeout).open()
        connect_manager = connection.connect

        def connect_node() -> None:
            connect_manager()
            call = f"POST /swarm-agent/v1/nodes/{self._node}/socket"
            connection.sock.sendall(f"{call} HTTP/1.1\r\nHost: agent\r\n\r\n".encode())
            with http.client.HTTPResponse(connection.sock) as response:
                response.begin()
                if response.status != 101:  # a 404 must not pass for the node's answer
                    raise OSError(parse_refusal(call, response.status, response.read()).reason)

        connection.connect = connect_node  # type: ignore[method-assign]
        return connection
