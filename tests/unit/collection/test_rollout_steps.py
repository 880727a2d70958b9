"""What a deployment does and says while its old tasks still serve."""

import asyncio
import io
import time

import pytest
from msgspec.structs import replace

from swarm_agent.api import image_copies
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.manager.releases.readiness import Readiness
from swarm_agent.model.objects import Service, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_cli.output import Output
from swarm_client.api.client import Client
from swarm_client.deploy.changes import DeclareService, Plan
from swarm_client.deploy.progress import LIVE, READY, UP, WORKING, Status, list_unmet_dependencies
from swarm_client.deploy.rollout import fetching
from swarm_client.resources import rollout
from swarm_client.resources.service import Services
from tests.unit.api.kit import NODE_ID
from tests.unit.collection.test_deploy import NODES, command, project, service, tasks

__all__ = ["command", "project"]

OLD, NEW = (f"app:1@sha256:{digit * 64}" for digit in "12")
AFTER_JOB = {"job": "completed"}


def change(short, image, replicas=1):
    def spec(image):
        mode = {"Replicated": {"Replicas": replicas}}
        return {"Name": short, "Mode": mode, "TaskTemplate": {"ContainerSpec": {"Image": image}}}

    return DeclareService(short, short, spec(image), {"Spec": spec(OLD)}, {}, {})


async def announced(door, changes, needs):
    services = Services(Client(str(door.path)))
    await asyncio.to_thread(fetching.announce_images, services, Plan(changes, needs={"job": {}, "web": needs}))
    return {needed.image: hosts for needed, hosts in door.node.manager().images.items()}


@pytest.mark.parametrize(
    ("changes", "needs", "is_announced"),
    [
        ([change("job", OLD), change("web", NEW)], AFTER_JOB, True),
        ([change("web", NEW, replicas=2)], {}, True),
        ([change("web", NEW)], AFTER_JOB, False),
        ([change("web", OLD, replicas=2)], {}, False),
        ([change("web", "app:2", replicas=2)], {}, False),
    ],
)
async def test_a_new_pinned_image_is_announced_if_a_task_has_to_wait(swarm, changes, needs, is_announced):
    assert await announced(swarm, changes, needs) == ({NEW: [NODE_ID]} if is_announced else {})


async def test_an_agent_without_the_call_fails_no_deployment(swarm, monkeypatch):
    monkeypatch.setattr(fetching, "NEXT", "/swarm-agent/v1/images/unknown")
    assert await announced(swarm, [change("web", NEW, replicas=2)], {}) == {}


def updating(check=None):
    found = service(update="updating")
    found["Spec"]["TaskTemplate"]["ContainerSpec"] = {"Healthcheck": {"Test": check}}
    return found


def test_a_version_is_live_when_all_its_tasks_run_and_its_dependents_still_wait():
    watch = Readiness(True, frozenset())
    polls = enumerate([[], ["failed"], ["running"], ["running"]])
    seen = [watch.compute_status(updating(), tasks(*states), NODES, now) for now, states in polls]
    assert [status.state for status in seen] == [WORKING, WORKING, WORKING, LIVE]
    assert seen[0].text == "0/1 updated"  # the old task runs
    assert list_unmet_dependencies("proxy", {"web": {}, "proxy": {"web": "healthy"}}, {"web": seen[-1]}) == ["web"]


def test_a_rollback_between_two_requests_does_not_make_the_old_task_pass_for_the_new_version():
    watch, old = Readiness(True, frozenset()), tasks("running")
    polls = enumerate([(updating(), []), (updating(), old), (service(update="rollback_started"), old)])
    assert {watch.compute_status(found, own, NODES, now).state for now, (found, own) in polls} == {WORKING}


@pytest.mark.parametrize(("check", "fact"), [(["CMD", "true"], "serves, 1/1 healthy"), (None, "has started")])
def test_only_a_health_check_shows_that_it_serves(check, fact):
    watch, stream = Readiness(True, frozenset()), io.TextIOWrapper(io.BytesIO(), "ascii")
    output = Output(stream, stream)
    output.progress({"web": Status(WORKING, "updating")})
    for now in range(3):
        output.progress({"web": watch.compute_status(updating(check), tasks("running"), NODES, now)})
    assert stream.buffer.getvalue().decode().count(f"the new version {fact}") == 1


@pytest.mark.parametrize(("failed", "running", "first"), [(900, 890, READY), (900, 1, UP), (10, 900, UP)])
async def test_an_unchanged_service_is_watched_only_if_its_failure_or_its_task_is_recent(
    upgraded, command, project, monkeypatch, failed, running, first
):
    monkeypatch.setattr(image_copies.safety, "survey", lambda *_arguments: [])  # no host would report a copy
    (project / "compose.yaml").write_text("services: {web: {image: 'web:1'}}")
    with monkeypatch.context() as patch:  # no task runs here
        patch.setattr(Readiness, "compute_status", lambda *_: Status(READY, ""))
        await command()
    web = upgraded.store.view().by_name(Service, "shop_web")

    def task(state, desired, age):
        status = TaskStatus(timestamp=rfc3339(time.time_ns() - age * SECOND), state=state)
        new = new_task(web, state.name, status.timestamp)
        return replace(new, slot=1, node_id=NODE_ID, desired_state=desired, status=status)

    history = task(TaskState.FAILED, TaskState.SHUTDOWN, failed), task(TaskState.RUNNING, TaskState.RUNNING, running)
    await upgraded.store.update(lambda tx: [tx.create(it) for it in history])
    shown = []
    monkeypatch.setattr(Output, "progress", lambda _output, statuses: shown.append(statuses["web"].state))
    code, output = await command("--timeout=20")
    assert (code, shown[0]) == (0, first), output


@pytest.mark.parametrize(("action", "kind"), [("continue", rollout.STEADY), ("pause", rollout.DONE)])
def test_an_update_that_ignores_its_failures_does_not_vouch_for_its_tasks(action, kind):
    spec = {"Mode": {"Replicated": {"Replicas": 1}}, "UpdateConfig": {"FailureAction": action}}
    task = {"ID": "new", "NodeID": "a", "DesiredState": "running", "Status": {"State": "running"}}
    tasks = [task, {**task, "ID": "first", "DesiredState": "shutdown", "Status": {"State": "failed"}}]
    service = {"Spec": spec, "UpdateStatus": {"State": "completed"}}
    assert rollout.evaluate(service, tasks, [{"ID": "a"}]).kind == kind
