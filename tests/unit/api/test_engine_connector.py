"""Pins what engine.py assumes of aiohttp: a connector's `_create_connection` decides where each request goes.

aiohttp has no public way to send a request over a connection that the caller opens. Check these tests first when an
update of aiohttp breaks the calls to other hosts' engines.
"""

import asyncio
import inspect
import socket

import aiohttp
import pytest

from swarm_agent.model.errors import Unavailable
from swarm_agent.system.engine import EngineHttp, _Connector


def test_the_overridden_method_has_the_parameters_of_aiohttps():
    ours, theirs = (inspect.signature(kind._create_connection) for kind in (_Connector, aiohttp.BaseConnector))
    assert list(ours.parameters) == list(theirs.parameters)


async def test_each_request_uses_a_new_connection_of_the_caller_and_closes_it():
    served = []

    async def serve(sock):
        reader, writer = await asyncio.open_unix_connection(sock=sock)
        path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(path), path))
        rest = await reader.read()
        writer.close()
        return rest

    async def connect():
        ours, theirs = socket.socketpair()
        served.append(asyncio.create_task(serve(theirs)))
        return ours

    async with EngineHttp("node x", connect) as engine:
        assert [await engine.ask("GET", path) for path in ("/one", "/two")] == [b"/one", b"/two"]
        assert await asyncio.gather(*served) == [b"", b""]


async def test_the_callers_error_passes_through():
    async def connect():
        raise Unavailable("node x is down")

    async with EngineHttp("node x", connect) as engine:
        with pytest.raises(Unavailable, match="node x is down"):
            await engine.ask("GET", "/info")
