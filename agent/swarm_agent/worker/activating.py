"""Gives a started task its traffic, once its server listens."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Collection

import msgspec

from swarm_agent.model import times
from swarm_agent.model.network.rows import EndpointRow, listeners_of, web_ports
from swarm_agent.model.objects import Task
from swarm_agent.model.service.extensions import START_WITHIN, start_within
from swarm_agent.model.states import TaskState
from swarm_client.rules.programs import AWAITED

from .data_notes import keeps_notes
from .first_start import find_program
from .observe import ContainerView, HealthState, default_gateway, endpoint_row
from .routed_ports import closed_port, open_choice
from .sockets import LAST_START, LISTEN_TIMEOUT, ROUTED_TIMEOUT, SERVE_TIMEOUT, snapshot, until_listening
from .stopping import ALL_PORTS, stop_container
from .tracked_task import TrackedTask

log = logging.getLogger(__name__)

START_SECONDS = 180.0  # for an update's task to open its routed ports, unless its label START_WITHIN says otherwise
WATCH_PERIOD = 1.0  # seconds between two looks at the listeners of a starting task


def read_start_seconds(task: Task) -> float:
    return start_within(task.service_labels) / times.SECOND or START_SECONDS


async def activate_task(tracked: TrackedTask, view: ContainerView) -> None:
    """Enable traffic as soon as the server listens. For a plain task outside an update, its healthcheck decides."""
    gateway = await asyncio.to_thread(_gateway, view.pid) if len(tracked.task.networks_attachments) > 1 else ""
    row = endpoint_row(tracked.task, view, active=True, gateway=gateway)
    if row.addresses and tracked.status.state is TaskState.STARTING:
        must_listen = tracked.task.must_listen and bool(listeners_of(row))
        if must_listen or (web_ports(row) and view.health is HealthState.NONE):
            fault = open_choice(row) or await _until_routable(tracked, view, row)
        else:
            await _await_port_behind_check(tracked, view, row)
            is_proven = view.health is not HealthState.NONE and not tracked.task.update
            fault = "" if is_proven else await _until_listening(tracked, view, row)
        if fault and must_listen:
            await _fail_task(tracked, view, fault)
            return
        if fault:
            log.info("task %s (%s): %s; sending traffic anyway", tracked.task.id, tracked.task.name, fault)
        await _judge_listeners(tracked, view)  # completes the record
    await tracked.host.networks.activate(row)
    tracked.row = row


def is_start_watched(tracked: TrackedTask) -> bool:
    """Return whether the task's listeners are to be recorded and judged now (listeners.py)."""
    is_starting = tracked.status.state is TaskState.STARTING and tracked.listeners.record is None
    return is_starting and tracked.task.usual_start is not None


async def watch_listeners(tracked: TrackedTask, view: ContainerView) -> None:
    """Fail a task that listens on a wrong address. Its health check may never pass for the same reason."""
    if fault := await _judge_listeners(tracked, view):
        await _fail_task(tracked, view, fault)


async def _judge_listeners(tracked: TrackedTask, view: ContainerView) -> str:
    """Record where the task listens. Returns why it must fail now, or ""."""
    task = tracked.task
    if task.usual_start is None or not is_start_watched(tracked):
        return ""
    routed, sockets = web_ports(endpoint_row(task, view, active=False)), await snapshot(view.pid)
    fault = tracked.listeners.judge(sockets or (), routed, task.usual_start, time.monotonic())
    return fault if task.must_listen and START_WITHIN not in task.service_labels else ""


async def _fail_task(tracked: TrackedTask, view: ContainerView, fault: str) -> None:
    tracked.unhealthy = True
    await stop_container(tracked, view)
    tracked.fail(fault)


async def _await_port_behind_check(tracked: TrackedTask, view: ContainerView, row: EndpointRow) -> None:
    """A health check may pass before the server listens. Compose hides that by probing later, so a server gets the
    time until Compose's first probe, and a well-known one more. Any other task may be a worker, which opens no port,
    so it waits only if another service does."""
    if view.health is HealthState.NONE or not keeps_notes(tracked.task):
        return

    async def await_any(ports: Collection[int], seconds: float) -> None:
        if ports and seconds > 0:
            await tracked.interruptible(until_listening(view.pid, ports, seconds), still=lambda: tracked.view == view)

    spec, program = tracked.task.spec.container, find_program(tracked.task)
    is_server = bool(view.exposed) and not (spec.command or spec.args)
    wanted: Collection[int] = {port.target for port in row.ports if port.protocol == "tcp"}
    if program is not None and program.ports and program.ports[0] in view.exposed:
        if is_server:  # its settings may choose another port
            of_clients = set(view.exposed) - set(program.peer_ports)
            await await_any(of_clients if program.peer_ports else ALL_PORTS, LAST_START)
        wanted = {program.ports[0]} if program.ports[0] in wanted or not wanted else wanted
    elif not wanted and (is_server or AWAITED in tracked.task.service_labels):
        wanted = ALL_PORTS
    await await_any(wanted, tracked.started_at + tracked.first_probe / times.SECOND - time.monotonic())


async def _until_listening(tracked: TrackedTask, view: ContainerView, row: EndpointRow) -> str:
    """Wait for a published or exposed port. Returns "", or what is wrong."""
    published = {port.target for port in row.ports if port.mode != "host" and port.protocol == "tcp"}
    wanted, timeout = (published, LISTEN_TIMEOUT) if published else (view.exposed, SERVE_TIMEOUT)
    if not wanted:
        return ""
    listening = until_listening(view.pid, wanted, timeout)
    listens = await tracked.interruptible(listening, still=lambda: tracked.view == view)
    return "" if listens else "does not listen on its port yet"


async def _until_routable(tracked: TrackedTask, view: ContainerView, row: EndpointRow) -> str:
    """Wait for the routed ports. Returns "", or what is wrong."""
    tracked.awaited_since = min(tracked.awaited_since, time.monotonic())
    allowed = read_start_seconds(tracked.task)
    while True:
        if wrong_address := await _judge_listeners(tracked, view):
            return wrong_address
        left = tracked.awaited_since + (allowed if tracked.task.must_listen else ROUTED_TIMEOUT) - time.monotonic()
        check = closed_port(tracked.task, row, view.pid, min(left, WATCH_PERIOD))
        if not (fault := await tracked.interruptible(check, still=lambda: tracked.view == view)):
            return ""
        if left <= WATCH_PERIOD:
            advice = f" after {allowed:.0f} s; for a slower start, set {START_WITHIN}"
            return fault + advice if tracked.task.must_listen else fault
        if time.monotonic() < tracked.awaited_since + LISTEN_TIMEOUT:
            continue
        tracked.report_wait(fault)
        if tracked.row is None or not tracked.row.early:  # it may need its peers, or its own name, before it listens
            tracked.row = msgspec.structs.replace(row, active=False, early=True)
            await tracked.host.networks.activate(tracked.row)


def _gateway(pid: int) -> str:
    """The gateway of a process's default route, or "" when it has none or is gone."""
    try:
        with open(f"/proc/{pid}/net/route") as routes:
            return default_gateway(routes.read())
    except OSError:
        return ""
