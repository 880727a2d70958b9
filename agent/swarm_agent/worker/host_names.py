"""Chooses the host name of a Compose task with data.

RabbitMQ and others file their data under the host name. Compose keeps the container, and so the name, through crashes
and reboots. A task is a new container each time, so its name is noted with its data (data_notes.py).
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence

from swarm_agent.model.objects import Task

from .data_notes import DataPlace, Note, keeps_notes
from .first_start import find_program

VALID = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}")


def needs_name(task: Task) -> bool:
    """Return whether the cluster names the task if it has data.

    On the host's network it has the host's name. With the engine's socket it may look itself up by the container's id,
    which is the engine's default name."""
    spec = task.spec.container
    uses_host_network = any(it.network.spec.name == "host" for it in task.networks_attachments)
    has_socket = any(it.type == "bind" and it.source.endswith("/docker.sock") for it in spec.mounts)
    return keeps_notes(task) and not (spec.hostname or uses_host_network or has_socket)


def choose_name(task: Task, notes: Sequence[Note | None], filed: Sequence[str] = ()) -> str:
    """Return the name for a task whose data has these notes, and is `filed` under these names; "" if the spec or the
    engine decides.

    A new name looks like the engine's. Peers can resolve it, so it differs between stacks."""
    if not notes or not needs_name(task):
        return ""
    noted = [note.hostname for note in notes if note is not None and VALID.fullmatch(note.hostname)]
    slot = f"{task.service_name}.{task.slot or task.node_id}"
    names = [*noted, *filed, hashlib.sha256(slot.encode()).hexdigest()[:12]]
    return next((name for name in names if name in filed), names[0])


def list_filed_names(task: Task, places: Sequence[DataPlace]) -> list[str]:
    """Return the containers' ids under which a well-known program has filed this data, the newest first. Data that was
    imported has no note. Blocking."""
    program = find_program(task)
    patterns = [prefix + "[0-9a-f]" * 12 for prefix in (program.named_folders if program else ())]
    found = [it for place in places if place.folder for pattern in patterns for it in place.folder.glob(pattern)]
    return [it.name[-12:] for it in sorted(found, key=lambda it: it.lstat().st_mtime, reverse=True)]
