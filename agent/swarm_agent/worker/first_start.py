"""Recognises a task's first start on empty data, and the initialisation of a well-known database.

The images of PostgreSQL, MySQL and MongoDB initialise only an empty folder, with a temporary server that no client can
reach. After a failure, their next start skips the remaining scripts and is healthy. So the initialisation is noted with
the data until it has ended (setting_up.py), and no task starts on data that still has this note.

Some images fill an empty folder with the data of an older PostgreSQL, which they then delete. That is no first start.
Others may do the same, and people may fill the folder by hand. So the advice always keeps a copy of the data.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_agent.model.objects import Task
from swarm_client.rules import postgres_layouts, programs
from swarm_client.rules.folders import clean_path, is_inside

from .data_notes import DataPlace, name_service
from .postgres_folders import find_data_folders


@dataclass(frozen=True, slots=True)
class Setup:
    """A possible initialisation of `places`. `is_certain`: the container's command is the server. Otherwise it may be
    a wrapper around the server, or only a client that shares its image or its volume. `is_noted`: the data has the
    mark, which it gets as soon as the container is known to run the server."""

    program: programs.Program
    places: tuple[DataPlace, ...]
    is_certain: bool
    is_noted: bool = False
    former_folder: str = ""  # the container's PGDATAOLD


def find_program(task: Task) -> programs.Program | None:
    spec = task.spec.container
    targets = [mount.target for mount in spec.mounts if not mount.read_only]
    return programs.recognise_program(task.service_labels, [spec.image], targets)


def plan_setup(task: Task, image: Mapping[str, Any], places: Sequence[DataPlace]) -> Setup | None:
    """Return what the task would initialise if its data were empty. `image` is the image's `Config`."""
    spec, program = task.spec.container, find_program(task)
    if program is None or not program.servers:
        return None
    # The images' entrypoints put their own command in front of one that has only options.
    arguments = spec.args if spec.args and not spec.args[0].startswith("-") else []
    command = arguments or spec.command or image.get("Cmd") or [""]
    is_certain = posixpath.basename(command[0]) in program.servers
    variables = dict(entry.partition("=")[::2] for entry in (*(image.get("Env") or ()), *spec.env))
    if folder := variables.get(program.folder_variable):
        if postgres_layouts.is_immich(spec.image, variables):
            major, targets = variables.get("PG_MAJOR", ""), [clean_path(mount.target) for mount in spec.mounts]
            folder = postgres_layouts.list_immich_folders(major, clean_path(folder), targets)[0]
        around = [place for place in places if is_inside(clean_path(folder), place.target)]
        own = [it.narrow(clean_path(folder)) for it in sorted(around, key=lambda place: len(place.target))[-1:]]
    else:
        own = [place for place in places if any(is_inside(place.target, it) for it in program.folders)]
        own = own or (list(places) if is_certain else [])
    # Only an open port ends a wrapper's initialisation, and the agent sees none on the host's network.
    has_own_ports = any(attachment.network.is_overlay for attachment in task.networks_attachments)
    setup = Setup(program, tuple(own), is_certain, former_folder=variables.get("PGDATAOLD", ""))
    return setup if is_certain or (own and has_own_ports) else None


def may_take_over_data(setup: Setup, places: Sequence[DataPlace]) -> bool:
    """Return whether the image may open or upgrade a database outside its own folder. Blocking."""
    if setup.program is not programs.POSTGRES:
        return False
    former = clean_path(setup.former_folder) if setup.former_folder else ""
    for place in places:
        is_around_former = bool(former) and is_inside(former, place.target)
        if place.folder is None or not (is_around_former or is_inside(place.target, postgres_layouts.HOME)):
            continue
        try:
            found = find_data_folders(place.folder)
        except OSError:
            continue
        paths = [clean_path(place.target + path) for path in found or ()]
        if found is None or former in paths or any(map(postgres_layouts.is_usual_folder, paths)):
            return True
    return False


def describe_half_setup(task: Task, places: Sequence[DataPlace], hostname: str) -> str:
    """Say that the data is incomplete, and how to go on."""
    steps = [_advise_setting_aside(place, hostname) for place in places]
    return (
        f"the first start has not finished initialising {', '.join(place.source for place in places)}, and a second "
        f"start would skip the rest; see `swarm logs {name_service(task)}`. To start afresh: fix the cause, "
        f"`swarm down {name_service(task)}` if the service still exists, "
        f"{', '.join(steps)}, and deploy again. To use the data as it is, deploy once with the label "
        f"{programs.LABEL}={programs.NONE}"
    )


def _advise_setting_aside(place: DataPlace, hostname: str) -> str:
    """Name only the program's own folder, because the rest of a volume or host path may be another service's."""
    if place.source.startswith("/"):
        return f"move the files out of {Path(place.source, place.subpath)} on {hostname}"
    if place.subpath:
        return f"move the files out of {place.folder} on {hostname}"
    return f"keep a copy with `swarm volume export {place.source} {place.source}.tar`, `swarm volume rm {place.source}`"
