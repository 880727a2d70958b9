"""Requests that a handler makes to the engine or the agent of a node, over a connection of its own."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Mapping
from urllib.parse import urlencode

from swarm_agent.api.message import Upgrade
from swarm_agent.system.engine import ANSWER_SECONDS, gone, refusal

from .context import KeyedContext

LONGEST_ANSWER = 16 * 1024  # bytes of a head, and of a refusal


async def upgrade(
    context: KeyedContext, node_id: str, path: str, query: Mapping[str, str], body: bytes = b"", *, agent: bool = False
) -> Upgrade:
    """POST, and return the connection once it has stopped being HTTP. Raises EngineError.

    No byte of the client goes there before that. After a refusal, the server would read it as the next request.
    """
    lines = [f"POST {path}?{urlencode(query)} HTTP/1.1", "Host: engine", "Connection: Upgrade, close", "Upgrade: tcp"]
    lines += ["Content-Type: application/json", f"Content-Length: {len(body)}", "", ""]
    with contextlib.ExitStack() as on_failure:
        sock = on_failure.enter_context(await context.node.connect_engine(node_id, agent=agent))
        try:
            async with asyncio.timeout(ANSWER_SECONDS):
                await asyncio.get_running_loop().sock_sendall(sock, "\r\n".join(lines).encode() + body)
                status = int((await _read_until(sock, b"\r\n\r\n"))[9:12])
                if status != 101:
                    raise refusal(status if status >= 400 else 502, _json_in(await _read_until(sock, b"}\n")))
        except (OSError, ValueError) as error:
            raise gone(f"node {node_id}", error) from error
        on_failure.pop_all()
    return Upgrade(sock)


async def _read_until(sock: socket.socket, mark: bytes) -> bytes:
    """Reads single bytes, because what follows a head belongs to the client."""
    data = b""
    while not data.endswith(mark) and len(data) < LONGEST_ANSWER:
        if not (byte := await asyncio.get_running_loop().sock_recv(sock, 1)):
            break
        data += byte
    return data


def _json_in(body: bytes) -> bytes:
    """A chunked body begins with its length."""
    return body[max(body.find(b"{"), 0) :]
