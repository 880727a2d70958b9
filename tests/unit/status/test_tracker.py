"""The overview follows the store: its summary of services and hosts, and the deltas that it sends."""

from __future__ import annotations

import time
from functools import partial
from typing import Any

import pytest
from msgspec.structs import replace

from swarm_agent.manager.events import History
from swarm_agent.manager.orchestrator.tasks import Cause
from swarm_agent.model import times
from swarm_agent.model.objects import Node, NodeStatus, ObservedEnd, Service, Task, TaskStatus, UpdateStatus
from swarm_agent.model.specs import ContainerSpec, Replicated, ServiceMode, ServiceSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.status.schema import OverviewChange
from swarm_agent.status.tracker import OverviewTracker
from swarm_agent.store.view import Change
from tests.memory_store import memory_store
from tests.unit.api.kit import make_node
from tests.unit.status import kit

OLD = "2026-01-01T00:00:00.000000000Z"


class World:
    """A store with two hosts and the service web with two tasks, and a tracker for that store."""

    async def start(self) -> World:
        self.store = memory_store()
        self.history = History(self.store)
        self.changes: list[Change] = []
        spec = ServiceSpec(
            name="web",
            task_template=TaskSpec(container_spec=ContainerSpec(image="nginx:1@sha256:abc")),
            mode=ServiceMode(replicated=Replicated(replicas=2)),
        )
        await self.put(
            make_node("n1", "host1", role="manager"),
            make_node("n2", "host2"),
            Service(id="web", spec=spec),
            self.task("t1", 1, "n1"),
            self.task("t2", 2, "n2"),
        )
        view, now = self.store.view(), time.time_ns()
        self.tracker = OverviewTracker("host1")
        for _ in self.tracker.load(view, self.history.between(0, 0), now=now, has_leader=True):
            pass
        self.store.subscribe(self.changes.extend)
        return self

    def task(self, id_: str, slot: int, node: str, state: TaskState = TaskState.RUNNING, **fields: Any) -> Task:
        fields = {"desired_state": TaskState.RUNNING, "service_name": "web", "service_id": "web", **fields}
        return Task(id=id_, slot=slot, node_id=node, status=TaskStatus(timestamp=OLD, state=state), **fields)

    async def put(self, *objects: Any) -> None:
        """Create or update objects."""

        def write(tx: Any) -> None:
            for obj in objects:
                old = tx.get(type(obj), obj.id)
                tx.create(obj) if old is None else tx.update(replace(obj, version=old.version))

        await self.store.update(write)

    def look(self, *, has_leader: bool = True) -> OverviewChange | None:
        """Return the delta that pages would receive now."""
        changes, self.changes[:] = list(self.changes), []
        return self.tracker.update(self.store.view(), changes, now=time.time_ns(), has_leader=has_leader)

    def get(self, kind: type[Any], id_: str) -> Any:
        return self.store.view().get(kind, id_)


@pytest.fixture
async def world() -> World:
    return await World().start()


async def test_a_healthy_cluster_has_a_one_sentence_summary(world: World) -> None:
    state = world.tracker.state(time.time_ns())
    assert (state.summary.state, state.summary.text) == ("ok", "The service is running")
    row = state.services["web"]
    assert (row.image, row.wanted, row.running) == ("nginx:1", 2, 2)
    assert state.tasks.keys() == {"t1", "t2"}
    assert [event.text for event in state.events] == [
        "web was created",
        "host2 joined the cluster",
        "host1 joined the cluster",
    ]
    assert world.look() is None


async def test_pages_get_only_what_changed(world: World) -> None:
    service = world.get(Service, "web")
    mode = ServiceMode(replicated=Replicated(replicas=3))
    await world.put(replace(service, spec=replace(service.spec, mode=mode)))
    delta = world.look()
    assert delta is not None
    assert (delta.nodes, delta.tasks) == ({}, {})
    assert delta.services["web"] is not None and delta.services["web"].wanted == 3
    assert delta.summary is not None and delta.summary.state == "busy"
    assert [event.text for event in delta.events] == ["web was scaled from 2 to 3 tasks"]
    await world.store.update(lambda tx: tx.delete(Service, "web"))
    gone = world.look()
    assert gone is not None and gone.services == {"web": None} and gone.tasks == {"t1": None, "t2": None}


async def test_a_lost_host_and_its_tasks_are_explained(world: World) -> None:
    node = world.get(Node, "n2")
    await world.put(
        replace(node, status=NodeStatus(state="down", message="heartbeat failure", addr="10.1.1.1")),
        replace(world.get(Task, "t2"), desired_state=TaskState.SHUTDOWN),
        world.task("t3", 2, "n1", TaskState.STARTING, cause=Cause.NODE_LOST),
    )
    delta = world.look()
    assert delta is not None and delta.summary is not None
    assert delta.summary.text == "1 host is down and 1 service needs attention"
    host, service = delta.summary.problems
    assert (host.name, host.severity) == ("host2", "bad")
    assert "`swarm host replace host2`" in host.reason and "heartbeat failure" not in host.reason
    assert (service.text, service.severity) == ("1 task does not run", "warning")
    assert service.reason == "host2 was lost, and its tasks start on other hosts"
    assert {event.text for event in delta.events} == {
        "host2 is down",
        "A task of web was given up on host2 because the host was lost",
    }


async def test_a_lost_host_says_which_of_its_volumes_have_a_backup(world: World) -> None:
    node = world.get(Node, "n2")
    backups = kit.off_site(kit.backups("rows", kit.HOUR), kit.HOUR)
    await world.put(kit.volume("rows", node), kit.volume("files", node), *backups)
    await world.put(replace(node, status=NodeStatus(state="down", message="heartbeat failure")))
    world.look()
    reason = world.tracker.summary.problems[0].reason
    assert "restores volume rows from" in reason and "Volume files has no backup" in reason


async def test_a_drained_task_without_another_host_is_not_said_to_have_moved(world: World) -> None:
    old = replace(world.get(Task, "t2"), desired_state=TaskState.SHUTDOWN)
    await world.put(old, world.task("t3", 2, "", TaskState.PENDING, cause=Cause.DRAIN))
    [event] = world.look().events
    assert event.text == "A task of web was stopped on host2 because the host was drained"


@pytest.mark.parametrize(("seconds", "events"), [(5, 1), (16 * 60, 2)])
async def test_equal_crashes_are_one_event_only_within_a_minute(world: World, seconds: int, events: int) -> None:
    def crash(tx: Any, number: int, after: int) -> None:
        tx.now = times.rfc3339((kit.NOW // kit.HOUR + 2) * kit.HOUR + after * times.SECOND)
        status = TaskStatus(timestamp=tx.now, state=TaskState.FAILED, err="exit code 1")
        tx.update(replace(tx.get(Task, f"t{number}"), desired_state=TaskState.SHUTDOWN, status=status))
        tx.create(world.task(f"t{number + 1}", 2, "n2", cause=Cause.RESTART))

    for number, after in ((2, 0), (3, seconds)):
        await world.store.update(partial(crash, number=number, after=after))
        world.look()
    assert sum(event.kind == "failure" for event in world.tracker.state(0).events) == events


@pytest.mark.parametrize(("cause", "problems"), [("exit", []), ("host-memory", ["a task ran out of memory"])])
async def test_one_crash_is_a_problem_only_if_memory_ran_out(world: World, cause: str, problems: list[str]) -> None:
    spec = world.get(Service, "web").spec.task_template
    status = TaskStatus(timestamp=OLD, state=TaskState.FAILED, err="exit code 137", end=ObservedEnd(cause=cause))
    failed = replace(world.get(Task, "t2"), desired_state=TaskState.SHUTDOWN, spec=spec, status=status)
    new = world.task("t3", 2, "n2", cause=Cause.RESTART, spec=spec)
    await world.put(failed, replace(new, status=replace(new.status, timestamp=times.now())))
    world.look()
    found = world.tracker.summary.problems
    assert [one.text for one in found] == problems and all("mem_limit" in one.reason for one in found)
    world.tracker.update(world.store.view(), [], now=time.time_ns() + 601 * times.SECOND, has_leader=True)
    assert world.tracker.summary.problems == []


async def test_a_second_power_failure_is_no_failure_of_the_service(world):
    status = TaskStatus(timestamp=OLD, state=TaskState.FAILED, end=ObservedEnd(cause="engine-lost"))
    lost = replace(world.get(Task, "t2"), desired_state=TaskState.SHUTDOWN, cause=Cause.RESTART, status=status)
    new = world.task("t3", 2, "n2", cause=Cause.RESTART)
    await world.put(lost, replace(new, status=replace(new.status, timestamp=times.now())))
    world.look()
    assert world.tracker.summary.problems == []


async def test_failing_tasks_stay_a_problem_while_they_are_restarted(world: World) -> None:
    failed = replace(world.get(Task, "t2"), desired_state=TaskState.SHUTDOWN, cause=Cause.RESTART)
    failed = replace(failed, status=TaskStatus(timestamp=OLD, state=TaskState.FAILED, err="exit code 1"))
    new = world.task("t3", 2, "n2", cause=Cause.RESTART)
    await world.put(failed, replace(new, status=replace(new.status, timestamp=times.now())))
    delta = world.look()
    assert delta is not None and delta.summary is not None
    assert [(one.text, one.reason) for one in delta.summary.problems] == [("its tasks keep failing", "exit code 1")]
    assert delta.tasks["t2"] is not None and delta.tasks["t2"].error == "exit code 1"
    await world.put(replace(world.get(Task, "t3"), status=TaskStatus(timestamp=OLD, state=TaskState.RUNNING)))
    later = world.look()
    assert later is not None and later.summary is not None and later.summary.state == "ok"


@pytest.mark.parametrize(("state", "image"), [(TaskState.REJECTED, "new"), (TaskState.FAILED, "old")])
async def test_a_failure_whose_cause_has_gone_is_no_problem(world: World, state: TaskState, image: str) -> None:
    spec_before, spec_now = (TaskSpec(container_spec=ContainerSpec(image=it)) for it in (image, "new"))
    failed = replace(world.get(Task, "t2"), desired_state=TaskState.SHUTDOWN, spec=spec_before, cause=Cause.RESTART)
    new = world.task("t3", 2, "n2", cause=Cause.RESTART, spec=spec_now)
    await world.put(
        replace(failed, status=TaskStatus(timestamp=OLD, state=state, err="it failed")),
        replace(new, status=replace(new.status, timestamp=times.now())),
    )
    delta = world.look()
    assert delta is not None and (delta.summary is None or not delta.summary.problems)


async def test_reasons_come_from_the_scheduler_and_the_update(world: World) -> None:
    waiting = world.task("t2", 2, "", TaskState.PENDING)
    await world.put(
        replace(waiting, status=replace(waiting.status, err="no suitable node (host ports in use on 2 nodes)"))
    )
    delta = world.look()
    assert delta is not None and delta.summary is not None
    assert delta.summary.problems[0].reason == "no suitable node (host ports in use on 2 nodes)"
    service = world.get(Service, "web")
    await world.put(replace(service, update_status=UpdateStatus(state="paused", message="due to failure of task t9")))
    delta = world.look()
    assert delta is not None and delta.summary is not None
    problem = delta.summary.problems[0]
    assert (problem.text, problem.reason) == ("its update is paused", "due to failure of task t9")


async def test_managers_without_a_leader_are_the_first_problem(world: World) -> None:
    delta = world.look(has_leader=False)
    assert delta is not None and delta.summary is not None
    assert delta.summary.problems[0].kind == "cluster"
    assert "no leader" in delta.summary.text
