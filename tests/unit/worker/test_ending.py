"""What a host observes about the end of a task, and about its own memory."""

import asyncio

import msgspec
import pytest

from swarm_agent.model.network.rows import AddressRow
from swarm_agent.model.objects import ObservedEnd, Task, TaskStatus
from swarm_agent.model.specs import ContainerSpec, TaskSpec
from swarm_agent.model.states import TaskState as S
from swarm_agent.model.times import SECOND
from swarm_agent.node.checks.memory import find_shortage
from swarm_agent.worker import stopping
from swarm_agent.worker.ending import judge_failure
from swarm_agent.worker.engine_calls import Container
from swarm_agent.worker.memory_kills import KillCounts, MemoryKills
from swarm_agent.worker.observe import ENGINE_LOST, STOPPED, ContainerPhase, ContainerView, view_of
from swarm_agent.worker.task_state import TaskFacts, decide
from tests.support.waiting import until

from .test_worker_random import NODE, Story


@pytest.mark.parametrize(
    ("code", "is_flagged", "has_limit", "recent", "cause"),
    [
        (137, True, True, (1, 1), "memory-limit"),
        (137, True, True, (1, 0), "host-memory"),
        (137, True, False, (0, 0), "host-memory"),
        (137, True, True, (0, 0), "memory"),  # the agent was down
        (137, False, True, (1, 1), "memory-limit"),  # the engine has lost the event
        (137, False, False, (1, 1), "exit"),  # another container has reached its limit
        (137, False, True, (0, 0), "exit"),
        (1, True, True, (1, 1), "exit"),  # only a child was killed
        (137, True, True, (1, None), "memory-limit"),  # cgroup v1
        (137, False, False, (1, None), "memory"),
        (137, False, True, (0, None), "exit"),
    ],
)
def test_a_kill_for_memory_is_told_from_other_exits(code, is_flagged, has_limit, recent, cause):
    state = {"Status": "exited", "ExitCode": code, "OOMKilled": is_flagged}
    facts = TaskFacts(S.RUNNING, S.RUNNING, view_of(msgspec.convert({"Id": "c", "State": state}, Container)))
    assert decide(facts).err == f"task: non-zero exit ({code})"
    assert judge_failure(facts, decide(facts).err, KillCounts(*recent), has_limit=has_limit) == cause


@pytest.mark.parametrize(
    ("state", "unhealthy", "outside", "cause"),
    [
        (S.RUNNING, True, STOPPED, "unhealthy"),
        (S.STARTING, True, STOPPED, "never-healthy"),
        (S.RUNNING, False, STOPPED, "signal"),
        (S.RUNNING, False, ENGINE_LOST, "engine-lost"),
    ],
)
def test_other_kills_have_their_own_causes(state, unhealthy, outside, cause):
    view = ContainerView("c", ContainerPhase.ENDED, exit_code=137, exit_cause=outside)
    facts = TaskFacts(state, S.RUNNING, view, unhealthy=unhealthy)
    assert judge_failure(facts, decide(facts).err, KillCounts(0, 0), has_limit=True) == cause


@pytest.fixture
async def story(tmp_path):
    story = Story(0, tmp_path)
    await story.worker.start()
    story.connected = True
    yield story
    await story.worker.stop()


async def start_task(story, grace=10):
    spec = TaskSpec(container_spec=ContainerSpec(image="x", stop_grace_period=grace * SECOND))
    status = TaskStatus(state=S.ASSIGNED)
    story.put(Task(id="t" * 25, service_name="web", node_id=NODE, spec=spec, status=status, desired_state=S.RUNNING))
    await until(lambda: story.tasks["t" * 25].status.state is S.RUNNING)
    return next(box for box in story.engine.boxes.values() if box.running)


async def await_end(story):
    await until(lambda: story.tasks["t" * 25].status.state.is_terminal)
    return story.tasks["t" * 25].status.end


@pytest.mark.parametrize(
    ("code", "end"),
    [
        (137, ObservedEnd("host-memory")),
        (1, ObservedEnd("exit", lost_process=True)),
        (0, ObservedEnd(lost_process=True)),
    ],
)
async def test_the_worker_reports_a_kill_for_memory(story, code, end):
    box = await start_task(story)
    box.oom_killed = True
    story.engine.end(box, code)
    assert await await_end(story) == end
    assert story.worker.memory_kills.had_shortage_within(60) is (code == 137)


@pytest.mark.parametrize(("grace", "code", "end"), [(0, 137, ObservedEnd(killed=True)), (0, 0, None), (60, 137, None)])
async def test_the_worker_reports_a_kill_after_the_grace_period(story, grace, code, end):
    await start_task(story, grace)
    story.engine.on_stop = lambda box: story.engine.end(box, code)
    story.shut_down()
    assert await await_end(story) == end


async def test_the_wait_for_open_requests_takes_nothing_from_the_grace_period(story, monkeypatch):
    await start_task(story, grace=4)
    runner, stop, granted = story.worker._runners["t" * 25], story.engine.stop, []
    runner.row = msgspec.structs.replace(runner.row, addresses=(AddressRow("net", "10.0.0.2", ""),))
    monkeypatch.setattr(stopping, "until_drained", lambda _pid, seconds, _routed: asyncio.sleep(seconds, False))
    monkeypatch.setattr(story.engine, "stop", lambda container, grace: granted.append(grace) or stop(container, grace))
    story.shut_down()
    assert (await await_end(story)).undrained and granted == [4]


def test_only_recent_kills_count(tmp_path):
    events, now = tmp_path / "sys/fs/cgroup/system.slice/memory.events", [0]
    events.parent.mkdir(parents=True)
    (tmp_path / "sys/fs/cgroup/cgroup.controllers").touch()
    events.write_text("max 9\noom 3\noom_kill 3\n")
    kills = MemoryKills(tmp_path, lambda: now[0])
    events.write_text("max 9\noom 3\noom_kill 4\n")
    now[0] = 10
    kills.take_sample()  # between the kill and the news of the exit
    assert kills.count_recent() == (1, 0)
    now[0] = 16
    assert kills.count_recent() == (0, 0)


async def test_a_host_is_short_with_little_memory_and_after_a_kill(tmp_path):
    meminfo, now = tmp_path / "meminfo", [0]
    kills = MemoryKills(tmp_path, lambda: now[0])

    async def check(total, available):
        meminfo.write_text(f"MemTotal: {total * 1024} kB\nMemAvailable: {available * 1024} kB\n")
        return [it.detail for it in await find_shortage(kills, meminfo)]

    assert await check(2048, 50) == await check(2048, 60) == ["less than 102.4 MiB of 2 GiB is available"]
    assert await check(2048, 200) == await check(65536, 1000) == []
    kills.note_shortage()
    assert await check(2048, 2000) == ["a task was killed for lack of memory in the last 10 minutes"]
    now[0] = 600
    assert await check(2048, 2000) == []
