"""How long a deployment watches a service, and what it makes of the cluster's check of the answers."""

import pytest

from swarm_agent.manager.releases.readiness import Readiness
from swarm_client.deploy.progress import FAILED, LIVE, READY, UP, WORKING
from swarm_client.resources.patch import write
from swarm_client.rules.values import SECOND

from .test_deploy import NODES, service, tasks

RUNNING = tasks("running")


def measure_watch(watch, found, own):
    return next(now for now in range(100) if watch.compute_status(found, own, NODES, now).state == READY)


def make_checked(state, update=None):
    return {**service(update=update), "AnswerCheck": {"State": state, "Evidence": "the facts", "StartedAt": "1"}}


def read_late_status(watch, found, own=RUNNING):
    watch.compute_status(found, own, NODES, 0)
    return watch.compute_status(found, own, NODES, 60)


@pytest.mark.parametrize(("settings", "seconds"), [({}, 5), ({"UpdateConfig.Monitor": 10 * SECOND}, 10)])
def test_a_new_service_is_watched_for_its_monitor_period(settings, seconds):
    found = service()
    for path, value in settings.items():
        write(found["Spec"], path, value)
    assert measure_watch(Readiness(True, frozenset()), found, RUNNING) == seconds


@pytest.mark.parametrize(("changed", "update"), [(False, None), (True, "completed")])
def test_the_replacement_of_a_crashed_task_gets_a_whole_watch(changed, update):
    assert measure_watch(Readiness(changed, frozenset()), service(update=update), tasks("failed", "running")) == 5


def test_a_change_that_starts_no_task_needs_no_watch():
    assert measure_watch(Readiness(True, frozenset(), proven=frozenset({"t0"})), service(), RUNNING) == 0


@pytest.mark.parametrize(
    ("check", "update", "state"),
    [
        ("checking", None, UP),
        ("passed", None, READY),
        ("failed", None, UP),  # the rollout decides, when the other services are ready
        ("checking", "updating", LIVE),
        ("passed", "completed", READY),
        ("failed", "rollback_started", WORKING),
        ("failed", "rollback_completed", FAILED),
        ("failed", "paused", FAILED),
        ("failed", "completed", FAILED),
    ],
)
def test_the_status_follows_the_check_and_names_its_evidence(check, update, state):
    status = read_late_status(Readiness(True, frozenset()), make_checked(check, update))
    assert status.state == state and "the facts" in status.text
    assert status.evidence == ("" if check == "checking" else "the facts")


@pytest.mark.parametrize(("check", "update"), [("failed", "rollback_completed"), ("passed", "completed")])
def test_the_check_of_an_earlier_deployment_is_no_evidence(check, update):
    found = make_checked(check, update)
    status = read_late_status(Readiness(False, frozenset(), earlier_check=found["AnswerCheck"]), found)
    assert (status.state, status.text, status.evidence) == (READY, "1/1 running", "")


def test_an_update_without_a_way_back_fails_later_deployments_until_it_answers():
    found = make_checked("failed", "completed")
    found["AnswerCheck"]["Rechecks"] = True
    assert read_late_status(Readiness(False, frozenset(), earlier_check=found["AnswerCheck"]), found).answers_badly


def test_a_version_is_not_live_while_a_task_gets_no_visitors():
    standby = [{**RUNNING[0], "Standby": True}]
    assert (
        read_late_status(Readiness(True, frozenset()), make_checked("checking", "updating"), standby).state == WORKING
    )
