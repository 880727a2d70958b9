"""One hour of usage samples for the web page, read from cgroup v1 and v2 files."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from swarm_agent.model.objects import ContainerStatus, TaskStatus
from swarm_agent.model.session import TaskStatusUpdate
from swarm_agent.model.states import TaskState
from swarm_agent.worker import samples
from swarm_agent.worker.samples import MAX_SAMPLES, Samples, Series, Usage, cgroup_files, container_usage

V1 = "9:name=systemd:/docker/abc\n4:memory:/docker/abc\n2:cpu,cpuacct:/docker/abc\n0::/\n"
V2 = "0::/system.slice/docker-abc.scope\n"


@pytest.mark.parametrize(
    ("text", "folders", "files"),
    [
        (
            V1,
            ("cpuacct/docker/abc", "memory/docker/abc"),
            {
                "cpuacct/docker/abc/cpuacct.usage": "1500000000\n",
                "memory/docker/abc/memory.usage_in_bytes": "5000\n",
                "memory/docker/abc/memory.stat": "cache 3000\ninactive_file 7\ntotal_inactive_file 1000\n",
            },
        ),
        (
            V2,
            ("system.slice/docker-abc.scope", "system.slice/docker-abc.scope"),
            {
                "system.slice/docker-abc.scope/cpu.stat": "usage_usec 1500000\nuser_usec 1\n",
                "system.slice/docker-abc.scope/memory.current": "5000\n",
                "system.slice/docker-abc.scope/memory.stat": "anon 3000\ninactive_file 1000\n",
            },
        ),
    ],
    ids=["v1", "v2"],
)
def test_both_versions_of_cgroups(tmp_path: Path, text: str, folders: tuple[str, str], files: dict[str, str]) -> None:
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    found = cgroup_files(text, tmp_path)
    assert found == tuple(tmp_path / folder for folder in folders)
    assert container_usage(found) == Usage(1.5, 4000)


def test_a_series_keeps_the_last_hour() -> None:
    series = Series("cpu")
    for number in range(MAX_SAMPLES + 5):
        series.add(cpu=number)
    assert series.rounded() == {"cpu": list(range(5, MAX_SAMPLES + 5))}


def test_tasks_have_series_while_they_run(monkeypatch: pytest.MonkeyPatch) -> None:
    status = TaskStatus(state=TaskState.RUNNING, container_status=ContainerStatus(container_id="c", pid=os.getpid()))
    gone = TaskStatus(state=TaskState.RUNNING, container_status=ContainerStatus(container_id="d", pid=2**30))
    tasks = [TaskStatusUpdate("t1", status), TaskStatusUpdate("t2", gone)]
    used = iter((Usage(1.0, 100), Usage(6.0, 200), Usage(6.5, 300)))
    monkeypatch.setattr(samples, "container_usage", lambda folders: next(used))
    taken = Samples(lambda: tasks)
    for moment in (0, 10, 20):
        taken.take(moment, tasks)
    answer = taken.answer()
    assert answer["tasks"] == {"t1": {"cpu": [50, 5], "memory": [200, 300]}}
    assert {len(values) for values in answer["host"].values()} == {2}
    tasks.clear()
    taken.take(30, tasks)
    assert taken.answer()["tasks"] == {}


def test_the_disk_figure_is_that_of_the_engines_data_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        os, "statvfs", lambda path: SimpleNamespace(f_blocks=120, f_bfree=45, f_bavail=25 if path == tmp_path else 99)
    )
    taken = Samples(list, lambda: tmp_path)
    taken.take(0, [])
    taken.take(10, [])
    assert taken.answer()["host"]["disk"] == [75]
