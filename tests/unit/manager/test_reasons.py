"""A client learns why something waits from a field, whatever the wording. Below level 8, the wording tells it."""

import asyncio
import json

import pytest

from swarm_agent.manager.dispatcher import reported
from swarm_agent.manager.predicates import is_live
from swarm_agent.model.base import encode
from swarm_agent.model.objects import TaskStatus
from swarm_agent.model.specs import Placement
from swarm_agent.model.states import TaskState
from swarm_client.rules import reasons
from swarm_client.rules.programs import SETTING_UP
from tests.sim.orchestration_world import update_config
from tests.sim.simulated import simulated
from tests.unit.manager.test_orch_dependencies import migrated, needs
from tests.unit.manager.updates import updated


def receive(status):
    """The status as a client gets it, but with other words."""
    return json.loads(encode(status)) | {"Message": "other words", "Err": "other words"}


@pytest.mark.parametrize(
    ("fields", "wait"),
    [
        ({"template": {"placement": Placement(constraints=["node.hostname==none"])}}, reasons.FOR_NODE),
        ({"labels": needs("db")}, reasons.FOR_DEPENDENCY),
        ({}, ""),
    ],
)
@simulated
async def test_a_task_says_what_it_waits_for(w, fields, wait):
    web = await w.create("good", 1, **fields)
    await asyncio.sleep(20)
    [task] = filter(is_live, w.tasks(web))
    assert reasons.read_wait({"Status": receive(task.status)}) == wait


def test_a_host_reports_the_setup_of_data():
    status = TaskStatus(state=TaskState.STARTING, message=SETTING_UP, wait=reasons.FOR_SETUP)
    assert reasons.read_wait({"Status": receive(reported.status(status, ""))}) == reasons.FOR_SETUP


def test_a_host_cannot_store_any_other_word():
    assert not reported.status(TaskStatus(wait="x" * 9999), "").wait


@pytest.mark.parametrize("action", ["pause", "rollback"])
@simulated
async def test_an_update_says_that_it_waits_and_which_job_has_ended_it(w, action):
    def read_status():
        return receive(w.service(web).update_status)

    job, web = await migrated(w, update_config=update_config(failure_action=action))
    await w.set_image(job, "dies:5")
    await w.set_image(web, "good:2")
    await asyncio.sleep(2)
    assert reasons.is_update_waiting(read_status()) and not reasons.read_obstacle(read_status())
    await w.until(lambda: w.status(web) != "updating")
    assert reasons.read_obstacle(read_status()).startswith("waiting for job migrate")
    if action == "rollback":
        await updated(w, web, "rollback_completed")
        assert w.service(web).update_status.obstacle == "" and not reasons.is_update_waiting(read_status())


def test_the_words_of_a_program_are_no_obstacle():
    message = "update rolled back because the new version does not work: it broke while waiting for a lock"
    assert not reasons.read_obstacle({"Message": message}) and not reasons.is_update_waiting({"Message": message})


@pytest.mark.parametrize(
    ("report", "fault"),
    [
        ({"Error": "other words", "ErrorKind": reasons.CLONE}, reasons.CLONE),
        ({"Error": "other words"}, ""),
        ({}, ""),
    ],
)
def test_a_host_says_why_it_has_left(report, fault):
    assert reasons.read_fault(report) == fault
