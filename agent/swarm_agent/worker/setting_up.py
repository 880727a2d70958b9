"""Keeps the notes of a task's data (data_notes.py), and waits while a database initialises it (first_start.py)."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec

from swarm_agent.model.states import TaskState
from swarm_agent.volumes.errors import VolumeError
from swarm_client.rules.folders import is_inside
from swarm_client.rules.programs import SETTING_UP

from . import host_names, sockets
from .data_notes import DataPlace, keeps_notes, locate_data, name_note
from .first_start import Setup, describe_half_setup, may_take_over_data, plan_setup
from .observe import ContainerView, HealthState, endpoint_row
from .task_state import Decision, Step
from .tracked_task import TrackedTask

log = logging.getLogger(__name__)

POLL = 0.2  # seconds between two looks at an initialisation
FIRST_SERVER = 5.0  # seconds after which a container that has run no server counts as a client of the database
_INITS = ("docker-init", "tini", "dumb-init")


async def _have_files(places: Sequence[DataPlace]) -> bool:
    return await asyncio.to_thread(lambda: any(place.may_have_files() for place in places))


async def _takes_over(setup: Setup, places: Sequence[DataPlace]) -> bool:
    return await asyncio.to_thread(may_take_over_data, setup, places)


async def review_data(tracked: TrackedTask, body: dict[str, Any], image: dict[str, Any]) -> bool:
    """Give the container its host name, and return whether this is a first start. `image` is the image's `Config`.

    Raises VolumeError if the data is half set up."""
    task = tracked.task
    places = await locate_data(tracked.host.engine, task)
    notes = await tracked.host.notes.read(name_note(task), places)
    filed = await asyncio.to_thread(host_names.list_filed_names, task, places)
    if hostname := host_names.choose_name(task, notes, filed):
        body["Hostname"] = hostname
    setup = plan_setup(task, image, places)
    tracked.setup = setup if setup and not await _have_files(setup.places) else None
    if setup and not tracked.setup:
        sources = {place.source for place, note in zip(places, notes, strict=True) if note and note.is_half_set_up}
        marked = [place for place in setup.places if place.source in sources]
        if marked and task.desired_state is TaskState.READY:  # its predecessor may still finish
            tracked.setup = setup
        elif marked:
            raise VolumeError(describe_half_setup(task, marked, tracked.host.hostname))
    elif setup and await _takes_over(setup, places):
        tracked.setup = None
    is_new = bool(places) and not any(notes) and not task.update
    return tracked.setup is not None or (is_new and not await _have_files(places))


async def note_start(tracked: TrackedTask, hostname: str) -> None:
    """Write the notes just before a container starts, when its volumes exist. Raises VolumeError."""
    task, notes = tracked.task, tracked.host.notes
    places = await locate_data(tracked.host.engine, task)
    name: dict[str, Any] = {"hostname": hostname} if host_names.needs_name(task) else {}
    own = tuple(_find_again(it, places) for it in (tracked.setup.places if tracked.setup else ()))
    # A task that was prepared in advance may find the data of its predecessor.
    if tracked.setup and await _have_files(own):
        tracked.setup = None
        if any(note and note.is_half_set_up for note in await notes.read(name_note(task), own)):
            raise VolumeError(describe_half_setup(task, own, tracked.host.hostname))
    elif tracked.setup and await _takes_over(tracked.setup, places):
        tracked.setup = None
    marked = {place.source for place in own} if tracked.setup and tracked.setup.is_certain else set()
    try:
        for place in places:
            await notes.change(name_note(task), [place], is_half_set_up=place.source in marked, **name)
    except OSError as error:  # a full disk must not keep a task from starting
        log.warning("task %s: cannot note its start beside its data: %s", task.id, error)
    tracked.setup = replace(tracked.setup, places=own, is_noted=bool(marked)) if tracked.setup else None


def _find_again(part: DataPlace, places: Sequence[DataPlace]) -> DataPlace:
    """Return a part of a place as it is now, when the engine has created its volume."""
    around = [place for place in places if is_inside(part.target, place.target)]
    return max(around, key=lambda place: len(place.target)).narrow(part.target)


async def adopt_notes(tracked: TrackedTask, view: ContainerView) -> None:
    """Take up a container that another process has created, perhaps an agent that kept no notes."""
    task, host = tracked.task, tracked.host
    if not keeps_notes(task) or tracked.status.state.is_terminal:
        return
    places = await locate_data(host.engine, task)
    if host_names.needs_name(task) and view.hostname:
        try:
            await host.notes.change(name_note(task), places, on_host=True, hostname=view.hostname)
        except OSError as error:
            log.warning("task %s: cannot note its host name, so its next task may get another: %s", task.id, error)
    if tracked.status.state is TaskState.STARTING:
        image = (await host.engine.inspect(view.id)).image
        setup = plan_setup(task, await host.engine.read_image_config(image), places)
        notes = await host.notes.read(name_note(task), setup.places if setup else ())
        is_begun = any(note and note.is_half_set_up for note in notes)
        if setup and (is_begun or not (await _have_files(setup.places) or await _takes_over(setup, places))):
            tracked.setup = replace(setup, is_noted=is_begun)


async def await_setup(tracked: TrackedTask, view: ContainerView, setup: Setup) -> None:
    """Wait for the end of an initialisation, however long it takes. Its health check says nothing until then."""
    if tracked.row is not None and not tracked.row.early:  # its scripts may need its own name
        tracked.row = msgspec.structs.replace(endpoint_row(tracked.task, view, active=False), early=True)
        await tracked.host.networks.activate(tracked.row)
    tracked.report(Decision(Step.REPORT, TaskState.STARTING, SETTING_UP, sets_up=True))

    def runs() -> bool:
        return tracked.view is not None and tracked.view.life is view.life

    is_server = await tracked.interruptible(_until_initialised(tracked, view.pid, setup), still=runs)
    await finish_setup(tracked)
    if is_server:
        await tracked.interruptible(_until_serving(tracked, view.pid), still=runs)
    tracked.report(Decision(Step.REPORT, TaskState.STARTING, "starting"))


async def follow_setup(tracked: TrackedTask, pid: int) -> None:
    """Note the end of an initialisation that may finish within the grace period. Raises OSError."""
    if tracked.setup is not None and await _until_initialised(tracked, pid, tracked.setup):
        await finish_setup(tracked)


async def finish_setup(tracked: TrackedTask) -> None:
    """Raises OSError."""
    if tracked.setup is not None:
        await tracked.host.notes.change(name_note(tracked.task), tracked.setup.places, is_half_set_up=False)
        tracked.setup = None


async def explain_end(tracked: TrackedTask, setup: Setup, decision: Decision) -> Decision:
    """Return the report of a task that has ended during its initialisation."""
    if decision.state is TaskState.COMPLETE and not setup.is_certain:
        await finish_setup(tracked)  # a one-shot service has filled the folder
    elif setup.is_noted and decision.err and await _have_files(setup.places):
        advice = describe_half_setup(tracked.task, setup.places, tracked.host.hostname)
        return replace(decision, err=f"{decision.err}; {advice}")
    return decision


async def _until_initialised(tracked: TrackedTask, pid: int, setup: Setup) -> bool:
    """Wait until the entrypoint has become the server, or a port is open. Return False if it is no server at all."""
    began = time.monotonic()
    while await asyncio.to_thread(_read_main_program, pid) not in setup.program.servers:
        if sockets.listening(await sockets.snapshot(pid) or ()):
            break
        if not setup.is_noted:
            if setup.is_certain or not set(setup.program.servers).isdisjoint(
                await asyncio.to_thread(_list_programs, pid)
            ):
                await tracked.host.notes.change(name_note(tracked.task), setup.places, is_half_set_up=True)
                setup = tracked.setup = replace(setup, is_noted=True)
            elif time.monotonic() - began > FIRST_SERVER:
                return False
        await asyncio.sleep(POLL)
    return True


async def _until_serving(tracked: TrackedTask, pid: int) -> None:
    deadline = time.monotonic() + sockets.LAST_START
    while time.monotonic() < deadline:
        found = await sockets.snapshot(pid)
        is_unhealthy = tracked.view is not None and tracked.view.health is HealthState.UNHEALTHY
        if (found is None or sockets.listening(found)) and not is_unhealthy:
            return
        await asyncio.sleep(POLL)


def _list_programs(pid: int) -> set[str]:
    """Return the names of the processes that share a container's process ids."""
    names, first = set(), Path(f"/proc/{pid}/ns/pid")
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if first.samefile(process / "ns/pid"):
                names.add((process / "comm").read_text(errors="replace").strip())
    return names


def _read_main_program(pid: int) -> str:
    """Return the name of a container's first process, or that of an init's oldest child; "" if it is gone."""
    try:
        name = Path(f"/proc/{pid}/comm").read_text(errors="replace").strip()
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split() if name in _INITS else []
        return Path(f"/proc/{children[0]}/comm").read_text(errors="replace").strip() if children else name
    except OSError:
        return ""
