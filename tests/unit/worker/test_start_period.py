"""The health check that a starting task's container gets."""

import pytest

from swarm_agent.model.objects import Task
from swarm_agent.model.times import SECOND
from swarm_agent.worker.start_period import FIRST_START_WITHIN, extend, extended

PROBE = {"Test": ["CMD", "true"]}
EXTRA = 180 * SECOND


@pytest.mark.parametrize(
    ("given", "inherited", "added"),
    [
        (PROBE, {}, {"StartPeriod": EXTRA, "StartInterval": SECOND}),
        ({}, {**PROBE, "StartPeriod": SECOND}, {"StartPeriod": EXTRA + SECOND, "StartInterval": SECOND}),
        ({**PROBE, "Interval": SECOND // 5}, {}, {"StartPeriod": EXTRA, "StartInterval": SECOND // 5}),
        ({**PROBE, "StartInterval": 9 * SECOND}, {}, {"StartPeriod": EXTRA}),
        (PROBE, {"StartInterval": 9 * SECOND}, {"StartPeriod": EXTRA}),
        ({"StartPeriod": 7}, {**PROBE, "StartPeriod": 5}, {"StartPeriod": EXTRA + 7, "StartInterval": SECOND}),
        ({"Test": ["NONE"]}, PROBE, {}),
        ({"Interval": SECOND}, {}, {}),
    ],
)
def test_the_service_and_the_image_keep_what_they_set(given, inherited, added):
    assert extended(given, inherited, EXTRA, interval=SECOND) == given | added


def test_an_older_engine_gets_only_the_longer_period():
    assert extended(PROBE, {}, EXTRA, interval=0) == {**PROBE, "StartPeriod": EXTRA}


def check_of(given, api=(1, 44), is_first=False, update="", **labels):
    body = {"Healthcheck": {**PROBE, **given}}
    extend(
        Task(service_labels={"swarm.task.compose": "true", **labels}, update=update), body, {}, api, is_first=is_first
    )
    return body["Healthcheck"]


@pytest.mark.parametrize(
    ("api", "update", "interval"), [((1, 44), "", SECOND), ((1, 44), "1", SECOND // 4), ((1, 43), "1", None)]
)
def test_an_updates_task_is_probed_more_often(api, update, interval):
    assert check_of({}, api, update=update).get("StartInterval") == interval


@pytest.mark.parametrize(
    ("given", "seconds"),
    [({}, 30), ({"Interval": 10 * SECOND}, 10), ({"Interval": 600 * SECOND}, 30), ({"StartPeriod": SECOND}, 5)],
)
def test_a_first_start_is_probed_as_under_compose_and_may_take_any_time(given, seconds):
    check = check_of(given, is_first=True)
    assert check["StartInterval"] == seconds * SECOND and check["StartPeriod"] >= FIRST_START_WITHIN


def test_the_label_limits_a_first_start_too():
    assert check_of({}, is_first=True, **{"swarm.task.start_within": "20s"})["StartPeriod"] == 20 * SECOND
