"""The worker's state file, which survives a restart of the agent."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from pathlib import Path

import pytest

from swarm_agent.model.objects import Task, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.worker.statefile import StateFile, current_boot

TASK = Task(id="t", service_name="web", registry_auth="hidden", status=TaskStatus(state=TaskState.RUNNING))


async def test_tasks_come_back_with_their_state_and_without_passwords(tmp_path: Path) -> None:
    path = tmp_path / "new" / "worker.json"
    await StateFile(path, "n").save([TASK])
    found = StateFile(path, "n").load()
    assert found is not None and found.boot == current_boot()
    (task,) = found.tasks
    assert (task.id, task.service_name, task.status.state) == ("t", "web", TaskState.RUNNING)
    assert b"hidden" not in path.read_bytes()
    assert path.stat().st_mode & 0o777 == 0o600


async def test_the_state_of_another_node_is_ignored(tmp_path: Path) -> None:
    await StateFile(tmp_path / "f", "n").save([TASK])
    assert StateFile(tmp_path / "f", "other").load() is None


def test_a_missing_or_broken_file_loads_as_none(tmp_path: Path) -> None:
    assert StateFile(tmp_path / "none", "n").load() is None
    (tmp_path / "broken").write_bytes(b'{"tasks": [')
    assert StateFile(tmp_path / "broken", "n").load() is None


async def test_a_cancelled_write_finishes_before_the_next_begins(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, begun, go_on = tmp_path / "worker.json", threading.Event(), threading.Event()

    file = StateFile(path, "n")
    real_write = file._write

    def write(tasks: list[Task], stop_signals: dict[str, str]) -> None:
        if not tasks:
            begun.set()
            go_on.wait(30)
        real_write(tasks, stop_signals)

    monkeypatch.setattr(file, "_write", write)
    first = asyncio.create_task(file.save([]))
    await asyncio.to_thread(begun.wait, 30)
    first.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await first
    second = asyncio.create_task(file.save([TASK]))
    await asyncio.sleep(0.05)
    assert not second.done()
    go_on.set()
    await second
    found = StateFile(path, "n").load()
    assert found is not None and [task.id for task in found.tasks] == ["t"]
