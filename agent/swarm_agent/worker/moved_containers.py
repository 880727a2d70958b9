"""Remembers the Compose containers whose own files the first tasks of a moved project get. The methods block."""

from __future__ import annotations

from pathlib import Path

from swarm_agent.model.objects import Task
from swarm_agent.pki.files import write_vital

FOLDER = "swarm-moved"  # in the state folder; each file is named SERVICE.SLOT, and has a container's id


class MovedContainers:
    def __init__(self, state_dir: Path) -> None:
        self._folder = state_dir / FOLDER

    def note(self, service: str, slot: int, container_id: str) -> None:
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_vital(self._folder / f"{service}.{slot}", container_id.encode())

    def find(self, task: Task) -> str:
        """Return the id of the container, which the move removes at its end; "" if there was none."""
        note = self._folder / f"{task.service_name}.{task.slot}"
        return note.read_text() if note.exists() else ""
