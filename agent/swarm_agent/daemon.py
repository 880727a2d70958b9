"""The `swarm-agent` entry point: assembles the components and runs them until shutdown."""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import signal
import socket
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from swarm_agent import audit
from swarm_agent.api.calls import handle
from swarm_agent.api.engine_queries import EngineClient
from swarm_agent.api.frontdoor import FrontDoor
from swarm_agent.api.keyed.door import KeyDoor
from swarm_agent.api.listener import ListenError, listening, listening_for_keys
from swarm_agent.api.message import Request
from swarm_agent.api.metrics_port import serve_metrics
from swarm_agent.identity import settings as node_settings
from swarm_agent.identity.settings import DEFAULT_FILE, Settings, SettingsError
from swarm_agent.identity.state import StateError
from swarm_agent.node import authorized_keys
from swarm_agent.node.clock_watch import restart_when_set_back
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.system import activation
from swarm_agent.system.journal import JournalHandler
from swarm_agent.system.reserve import RESERVE
from swarm_agent.system.shutdown import is_host_stopping
from swarm_agent.worker.engine_calls import Engine

if TYPE_CHECKING:
    from swarm_agent.node.manager_role import ManagerRole

log = logging.getLogger("swarm_agent")

FATAL_TIMEOUT = 15.0  # seconds for an orderly stop after a fatal failure
STOP_TIMEOUT = 30.0  # seconds for any other orderly stop, so that a hanging part does not block a restart
SHUTDOWN_TIMEOUT = 25 * 60  # seconds for the tasks' grace periods; systemd forces a shutdown after 30 minutes
REQUEST_GRACE = 2.0  # seconds for accepted requests at a stop; an open stream delays the stop by this much
STORED_GRACE = 10.0  # seconds until stored sockets that nobody serves are closed, so that their clients fail fast


def give_up_after(seconds: float, code: int) -> None:
    """Force the process to exit after `seconds`. A thread that is blocked on a failed disk cannot be cancelled, so an
    orderly stop could hang forever, and systemd would not restart the agent."""
    timer = threading.Timer(seconds, os._exit, (code,))
    timer.daemon = True
    timer.start()


def log_pending_tasks() -> None:
    """Log the tasks that still block the shutdown."""
    for task in asyncio.all_tasks():
        frames = task.get_stack(limit=1)
        where = f"{frames[0].f_code.co_filename}:{frames[0].f_lineno}" if frames else "-"
        log.error("shutdown waits for task %s at %s", task.get_name(), where)


async def serve_forwarded(manager: ManagerRole, data: bytes, via: str) -> bytes:
    """Carry out an API request that another manager (`via`) forwards to this one."""
    request = msgspec.msgpack.decode(data, type=Request)
    response = await handle(manager, request)
    if manager.is_leader:
        manager.raft.announce_commit()  # the client's next request goes to that follower
    audit.record(request.method, request.path, request.caller, status=response.status, body=request.body, via=via)
    return msgspec.msgpack.encode(response)


async def open_metrics(node: ClusterNode, address: str) -> asyncio.Server | None:
    """Open the metrics port if one is configured. On failure, such as a port in use, the agent runs without it."""
    if address:
        try:
            return await serve_metrics(node.introspection.metrics, address)
        except (OSError, ValueError) as error:
            log.error("cannot serve metrics at %s: %s", address, error)
    return None


async def stop_tasks_at_shutdown(node: ClusterNode) -> None:
    """Stop the tasks if the whole host is stopping. They outlive any other stop of the agent."""
    membership = node.membership
    if membership is not None and membership.workload.started and await asyncio.to_thread(is_host_stopping):
        log.info("the host is shutting down; stopping its tasks")
        activation.notify(f"EXTEND_TIMEOUT_USEC={SHUTDOWN_TIMEOUT * 10**6}")
        await membership.shut_down()


async def run(settings: Settings) -> int:
    """Run the agent; returns the exit code. Raises ListenError and StateError."""
    with (
        listening(settings.socket, settings.socket_group) as listener,
        listening_for_keys(settings.socket) as key_listener,
    ):
        return await serve(settings, listener, key_listener)


async def serve(settings: Settings, listener: socket.socket, key_listener: socket.socket | None) -> int:
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[int] = loop.create_future()

    def stop(code: int) -> None:
        if not ended.done():
            ended.set_result(code)

    def fatal(error: BaseException) -> None:
        log.critical("the agent cannot continue: %s", error)
        stop(1)

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop, 0)
    RESERVE.configure(settings.state_dir, settings.reserve_megabytes * 10**6)
    engine = Engine(str(settings.engine_socket))
    node = ClusterNode(settings, engine, api=serve_forwarded, on_fatal=fatal)
    front_engine = EngineClient(str(settings.engine_socket))
    door = FrontDoor(node, front_engine, listener)
    key_doors = [KeyDoor(node, front_engine, key_listener)] if key_listener is not None else []
    clock_watch = asyncio.create_task(restart_when_set_back(lambda: stop(0)), name="clock-watch")
    await node.start()
    keys_file = asyncio.create_task(authorized_keys.follow(node), name="authorized-keys")
    metrics = await open_metrics(node, settings.metrics_addr)
    # As with dockerd, requests and systemd wait until the node is active in its cluster.
    settling = asyncio.create_task(node.settled(), name="settling")
    await asyncio.wait((settling, ended), return_when=asyncio.FIRST_COMPLETED)
    settling.cancel()
    if not ended.done():
        await asyncio.gather(*(one.start() for one in (door, *key_doors)))
        activation.notify("READY=1")
        loop.call_later(STORED_GRACE, activation.drop_untaken)
        log.info("serving %s", settings.socket)
    code = await ended
    clock_watch.cancel()
    keys_file.cancel()
    if code == 0:
        await stop_tasks_at_shutdown(node)
    patience = FATAL_TIMEOUT if code else STOP_TIMEOUT
    loop.call_later(patience - 1, log_pending_tasks)
    give_up_after(patience, code)
    activation.notify("STOPPING=1")
    if metrics is not None:
        metrics.close()
    await asyncio.gather(*(one.stop(REQUEST_GRACE) for one in (door, *key_doors)))
    await node.stop()
    await front_engine.close()
    await engine.close()
    return code


def main() -> None:
    parser = argparse.ArgumentParser(prog="swarm-agent", description="Run the cluster agent on this host.")
    parser.add_argument("--config", type=Path, default=DEFAULT_FILE, help="settings file (default: %(default)s)")
    parser.add_argument("--check", action="store_true", help="check the settings file and exit")
    arguments = parser.parse_args()
    try:
        settings = node_settings.load(arguments.config)
    except SettingsError as error:
        sys.exit(f"swarm-agent: {error}")
    if arguments.check:
        return
    # The log format omits thread, process and source location. Collecting them costs more than writing the line.
    for detail in ("logThreads", "logProcesses", "logMultiprocessing", "logAsyncioTasks", "_srcfile"):
        setattr(logging, detail, None)
    layout = "%(levelname)s %(name)s: %(message)s"
    logging.basicConfig(level=settings.log_level.upper(), format=layout, handlers=[JournalHandler(sys.stderr)])
    try:
        sys.exit(asyncio.run(run(settings)))
    except (ListenError, StateError) as error:
        sys.exit(f"swarm-agent: {error}")
