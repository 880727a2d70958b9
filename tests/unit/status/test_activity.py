"""The summary and `swarm top` say "running" only of what runs."""

import msgspec
import pytest

from swarm_agent.model.specs import ServiceMode
from swarm_agent.model.states import TaskState
from swarm_agent.status.tracker import OverviewTracker
from swarm_cli.cluster.screen import row
from tests.memory_store import memory_store
from tests.unit.api.kit import make_node
from tests.unit.status.kit import NOW
from tests.unit.status.portal import job, project, stopped, without_tasks

GLOBAL = msgspec.convert({"Global": {}}, ServiceMode)


@pytest.mark.parametrize(
    ("objects", "sentence", "cells"),
    [
        (project(), "4 services are running, 2 are stopped and 1 is scheduled", {"1/1", "stopped", "scheduled"}),
        (stopped("a") + stopped("b"), "All 2 services are stopped", {"stopped"}),
        (job("a", TaskState.COMPLETE), "The service is done", {"done"}),
        (job("a", TaskState.PENDING), "The service is unfinished", {"0/1"}),
        (job("a"), "The service is idle", {"idle"}),
        (job("a", schedule="@daily"), "The service is scheduled", {"scheduled"}),
        (job("a", TaskState.RUNNING, "@daily"), "The service is running", {"1/1"}),
        (without_tasks("a", GLOBAL), "The service is on no host", {"on no host"}),
    ],
)
async def test_each_service_counts_as_what_it_does(objects, sentence, cells):
    store, tracker = memory_store(), OverviewTracker("host1")
    await store.update(lambda tx: [tx.create(one) for one in (make_node("n1", "host1"), *objects)])
    list(tracker.load(store.view(), [], now=NOW, has_leader=True))
    rows = msgspec.to_builtins(tracker.state(NOW).services).values()
    assert (tracker.summary.text, {row(one, NOW, {})[1].plain for one in rows}) == (sentence, cells)
