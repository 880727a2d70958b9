"""The problems of failed checks and of tasks that wait without an end."""

import re
import time

import pytest
from msgspec.structs import replace

from swarm_agent.manager.explain import ClusterFacts, explain
from swarm_agent.manager.orchestrator.tasks import Cause
from swarm_agent.model.host.checks import STALLED_AFTER
from swarm_agent.model.notification.notifications import Alert
from swarm_agent.model.objects import Fault, Node, NodeStatus, Service
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.node import cluster_metrics
from swarm_agent.status.notifications.messages import write
from tests.unit.status.test_tracker import World


def problems_after(world, seconds):
    world.look()
    world.tracker.update(world.store.view(), [], now=time.time_ns() + seconds * SECOND, has_leader=True)
    return [(problem.text, problem.reason) for problem in world.tracker.summary.problems]


async def test_a_failed_engine_is_the_summary_and_explains_stalled_tasks():
    world = await World().start()
    faults = [Fault(check="engine"), Fault(check="progress", subject="web.2.t2")]
    await world.put(replace(world.store.view().get(Node, "n2"), faults=faults))
    world.look()
    summary = world.tracker.summary
    assert (summary.state, summary.text, len(summary.problems)) == ("bad", "The engine of host2 does not answer", 1)
    metrics = "".join(cluster_metrics.families(world.store.view(), 0))
    assert 'swarm_node_check_failed{host="host2",check="engine",peer=""} 1' in metrics


async def test_a_manager_shows_its_own_fault_that_it_cannot_store():
    world = await World().start()
    world.tracker.own_faults = {"n1": [Fault(check="storage", subject="/state")]}
    world.look()
    assert world.tracker.summary.text == "host1 cannot write to the disk of /state"


@pytest.mark.parametrize(
    ("state", "desired", "reason"),
    [
        (TaskState.ASSIGNED, TaskState.RUNNING, "host2 has not accepted it"),
        (TaskState.READY, TaskState.READY, "the previous task of its slot has not stopped"),
    ],
)
async def test_a_task_that_waits_too_long_is_a_problem_until_it_goes_on(state, desired, reason):
    world = await World().start()
    await world.put(world.task("t2", 2, "n2", state, desired_state=desired))
    assert problems_after(world, STALLED_AFTER - 30) == []
    assert problems_after(world, STALLED_AFTER + 30) == [("task web.2.t2 makes no progress", reason)]
    later = time.time_ns() + 2 * STALLED_AFTER * SECOND
    assert 'swarm_service_stalled{service="web"} 1' in "".join(cluster_metrics.families(world.store.view(), later))
    await world.put(world.task("t2", 2, "n2"))
    assert problems_after(world, STALLED_AFTER + 30) == []


async def test_a_restart_delay_is_no_stall():
    world, due = await World().start(), rfc3339(time.time_ns() + 3600 * SECOND)
    await world.put(world.task("t2", 2, "n2", TaskState.READY, desired_state=TaskState.READY, restart_after=due))
    assert problems_after(world, 3600) == []


async def test_a_task_that_waits_for_its_predecessor_names_that_host_and_its_engine():
    world = await World().start()
    await world.put(
        replace(world.get(Node, "n2"), faults=[Fault(check="engine")]),
        world.task("t2", 2, "n2", desired_state=TaskState.SHUTDOWN),
        world.task("t3", 2, "n1", TaskState.READY, desired_state=TaskState.READY),
    )
    reason = "the previous task of its slot has not stopped on host2, whose engine does not answer"
    assert ("task web.2.t3 makes no progress", reason) in problems_after(world, STALLED_AFTER + 30)
    facts = explain(ClusterFacts(world.store.view()), world.get(Service, "web"), time.time_ns()).facts
    assert "1 task: should stop, but is still running on node host2" in facts


async def test_a_host_that_runs_without_a_link_to_the_leader_is_not_called_down():
    world = await World().start()
    leader, other = world.get(Node, "n1"), world.get(Node, "n2")
    await world.put(replace(leader, faults=[Fault("link", peer="n2")]), replace(other, status=NodeStatus(state="down")))
    [(text, reason)] = problems_after(world, 0)
    assert text == "host1 and host2 have no link to each other" and re.search(r"host2 runs.* down", reason)
    await world.put(leader)  # the verdict ends with the peer
    assert [text for text, _ in problems_after(world, 0)] == ["the host is down"]


async def test_tasks_of_a_host_that_is_back_are_not_said_to_start_elsewhere():
    world = await World().start()
    await world.put(
        world.task("t2", 2, "n2", desired_state=TaskState.SHUTDOWN),
        world.task("t3", 2, "n2", TaskState.PREPARING, cause=Cause.NODE_LOST),
    )
    reason = "host2 was temporarily marked as lost, so its tasks start again"
    assert problems_after(world, 0) == [("1 task does not run", reason)]


def test_a_title_names_its_host_once():
    alert = Alert("storage", "host3", "host3 cannot write to the disk of /state", "", "bad", "")
    assert write("prod", [alert]).title == "[prod] host3 cannot write to the disk of /state"
