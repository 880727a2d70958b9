"""GET /terminal/TASK: a shell in a task's container, over a WebSocket.

Binary messages are the terminal's bytes. A text message {"resize": [columns, rows]} sets its size. The gateway makes
the same API calls as `docker exec -it TASK sh`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json

from aiohttp import WSMsgType, web

from swarm_agent.system.background import end

from .rules import User
from .upstream import Upstream

SHELL = ["/bin/sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"]
MAX_MESSAGE = 1 << 20
PING = 20.0  # seconds
GOOD_BYE = (b"\x03", b"\x04")  # Ctrl-C, then Ctrl-D: the engine keeps a shell running after a disconnect
PAUSE = 0.3  # seconds after each key, because a shell discards input typed before its prompt
NOT_POSSIBLE = 4000  # close code; the reason says what failed


async def serve(request: web.Request, upstream: Upstream, task: str, user: User) -> web.WebSocketResponse:
    """Open the shell and relay bytes in both directions until one side closes."""
    socket = web.WebSocketResponse(heartbeat=PING, max_msg_size=MAX_MESSAGE, compress=False)
    await socket.prepare(request)
    wanted = {"AttachStdin": True, "AttachStdout": True, "AttachStderr": True, "Tty": True, "Cmd": SHELL}
    wanted["Env"] = ["TERM=xterm-256color"]
    status, answer = await upstream.call("POST", f"/containers/{task}/exec", user, wanted)
    created = json.loads(answer)
    if status != 201:
        await socket.close(code=NOT_POSSIBLE, message=str(created.get("message", status)).encode()[:120])
        return socket
    exec_id = created["Id"]
    try:
        reader, writer = await upstream.hijack(f"/exec/{exec_id}/start", user, {"Detach": False, "Tty": True})
    except OSError as error:
        await socket.close(
            code=NOT_POSSIBLE, message=f"cannot start the shell: {error.strerror or error}".encode()[:120]
        )
        return socket
    output = asyncio.create_task(_output(reader, socket), name="terminal")
    try:
        async for message in socket:
            if message.type is WSMsgType.BINARY:
                writer.write(message.data)
                await writer.drain()
            elif message.type is WSMsgType.TEXT and (size := _size(message.data)) is not None:
                await upstream.call("POST", f"/exec/{exec_id}/resize?w={size[0]}&h={size[1]}", user)
    except ConnectionError:
        pass  # the shell has ended
    finally:
        # The server cancels this handler as soon as the browser's connection has closed.
        await asyncio.shield(_end_shell(reader, writer, output))
    return socket


async def _end_shell(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, output: asyncio.Task[None]) -> None:
    for key in GOOD_BYE:
        if not reader.at_eof() and not writer.is_closing():
            writer.write(key)
            await asyncio.sleep(PAUSE)
    writer.close()
    await end(output)


async def _output(reader: asyncio.StreamReader, socket: web.WebSocketResponse) -> None:
    with contextlib.suppress(ConnectionError):  # of either side
        while data := await reader.read(65536):
            await socket.send_bytes(data)
    await socket.close()


def _size(text: str) -> tuple[int, int] | None:
    """Parse a resize message into (columns, rows); None if it is invalid."""
    try:
        columns, rows = json.loads(text)["resize"]
    except (ValueError, TypeError, KeyError):
        return None
    good = all(type(number) is int and 0 < number < 10000 for number in (columns, rows))
    return (columns, rows) if good else None
