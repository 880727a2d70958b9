"""What the leader says about the tasks of a volume that do not run, and what a backup command does meanwhile."""

import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.manager.volumes import starts
from swarm_agent.model.objects import Node, Service, Task, TaskStatus, VolumeClaim
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.model.volume.volumes import Volume
from tests.unit.backups.bench import HOUR, MINUTE, V1


async def add_task(bench, state, generation=1, err=""):
    def create(tx):
        [service] = tx.all(Service)
        desired = TaskState.SHUTDOWN if TaskState(state).is_terminal else TaskState.RUNNING
        task = replace(new_task(service, f"t{len(tx.all(Task))}", tx.now), slot=1, desired_state=desired)
        if state != "pending":
            task = replace(task, node_id="host1", claims=[VolumeClaim("db", "db", generation)])
        return tx.create(replace(task, status=TaskStatus(state=TaskState(state), err=err)))

    bench.now += SECOND
    return await bench.store.update(create)


def outlooks(bench):
    return {it.outlook: it.reason for it in starts.waits(bench.store.view(), bench.volume(), rfc3339(bench.now))}


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        ("", []),
        ("shutdown", []),
        ("failed complete pending", []),
        ("failed failed failed running", []),
        ("shutdown pending", ["starting"]),
        ("failed failed starting", ["starting"]),
        ("failed failed failed shutdown starting", ["starting"]),
        ("failed rejected failed starting", ["failed"]),
        ("failed", ["failed"]),
    ],
)
async def test_the_outlook_follows_the_slots_history(bench, history, expected):
    await bench.service("db")
    for state in history.split():
        await add_task(bench, state)
    assert list(outlooks(bench)) == expected


async def test_tasks_on_the_former_data_do_not_count(bench):
    await bench.service("db")
    for state in ("failed", "failed", "failed", "running"):
        await add_task(bench, state)
    await bench.change(Volume, "db", generation=2)
    assert outlooks(bench) == {"starting": "service app does not run: its task is about to stop"}


@pytest.mark.parametrize(
    ("kind", "name", "change", "reason"),
    [
        (Volume, "wal", {"node_id": "host2", "hostname": "host2"}, "swarm volume move wal host1"),
        (Volume, "wal", {"hold": "bring the right disk back"}, "bring the right disk back"),
        (Volume, "wal", {"node_id": "removed"}, "swarm volume recover"),
        (Node, "host1", {"spec": NodeSpec(availability="pause")}, "host1, which accepts no tasks"),
    ],
)
async def test_a_task_that_needs_a_user_is_blocked(bench, kind, name, change, reason):
    await bench.service("db", "wal")
    await add_task(bench, "pending")
    await bench.change(kind, name, **change)
    [wait] = (await bench.call("GET", f"{V1}/volumes/db/backups"))["Waits"]
    assert wait["Outlook"] == "blocked" and reason in wait["Reason"]


@pytest.fixture
async def starting(bench):
    """A task that is starting when its hourly backup command is due."""
    await bench.service("db", command="dump", schedule="@hourly")
    await bench.wait(HOUR - MINUTE)
    task = await add_task(bench, "starting")
    await bench.wait(2 * MINUTE)
    assert (bench.orders(), bench.state().failure) == ([], None)
    return task


async def test_a_scheduled_backup_command_waits_for_a_starting_task(bench, starting):
    await bench.change(Task, starting.id, status=TaskStatus(state=TaskState.RUNNING))
    assert len(bench.orders()) == 1


async def test_the_wait_of_a_backup_command_has_a_limit(bench, starting):
    await bench.wait(15 * MINUTE)
    assert re.search(r"service app .*starting", bench.state().failure.error)
