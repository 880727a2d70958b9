"""The health gates of upgrades, drains and reboots accept a service that has done its work."""

import pytest

from swarm_agent.model.objects import Task, TaskStatus
from swarm_agent.model.states import TaskState


@pytest.mark.parametrize(
    ("condition", "slots", "ports", "is_healthy"),
    [
        ("none", ["COMPLETE"], [], True),
        ("on-failure", ["FAILED COMPLETE", "COMPLETE"], [], True),
        ("on-failure", ["COMPLETE FAILED"], [], False),
        ("on-failure", ["COMPLETE PENDING"], [], False),
        ("on-failure", ["COMPLETE", "RUNNING"], [], False),
        ("none", ["COMPLETE", "FAILED"], [], False),
        ("none", ["COMPLETE", ""], [], False),
        ("any", ["COMPLETE"], [], False),
        ("on-failure", ["COMPLETE"], [{"TargetPort": 80}], False),
    ],
)
async def test_only_a_completed_one_shot_service_may_lack_tasks(swarm, module, condition, slots, ports, is_healthy):
    policy = {"Condition": condition, "MaxAttempts": 3}
    spec = {
        "Name": "seed",
        "Mode": {"Replicated": {"Replicas": len(slots)}},
        "TaskTemplate": {"ContainerSpec": {"Image": "localhost/x"}, "RestartPolicy": policy},
        "EndpointSpec": {"Ports": ports},
    }
    _status, created = await swarm.call("POST", "/services/create", spec)
    for slot, history in enumerate(slots, 1):
        for state in history.split():
            desired = TaskState.SHUTDOWN if state in ("COMPLETE", "FAILED") else TaskState.RUNNING
            status = TaskStatus(state=TaskState[state])
            task = Task(id=f"{state}{slot}", service_id=created["ID"], slot=slot, status=status, desired_state=desired)
            await swarm.store.update(lambda tx, task=task: tx.create(task))
    shortage = f"service seed has {slots.count('RUNNING')} of {len(slots)} tasks running"
    assert (await module("swarm_ready", wait_timeout=0)).get("problems") == (None if is_healthy else [shortage])
    assert (shortage in str((await module("swarm_ready", check=True)).get("warnings"))) != is_healthy
