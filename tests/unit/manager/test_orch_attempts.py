"""Restart attempts are counted without keeping their tasks."""

from __future__ import annotations

import asyncio

from swarm_agent.manager.orchestrator.attempts import GROUPS
from swarm_agent.model.objects import Task
from swarm_agent.model.specs import OrchestrationConfig, RestartPolicy
from swarm_agent.model.times import SECOND
from swarm_agent.status.services import summarize
from tests.sim.orchestration_world import replace
from tests.sim.simulated import simulated
from tests.sim.virtual_time import clock


async def failing(w, image="crash", **policy):
    """A failing service, and the list that collects the tasks that it gets."""
    made = []
    w.checks.append(lambda changes: made.extend(it.new for it in changes if it.kind is Task and it.old is None))
    return await w.create(image, template={"restart_policy": RestartPolicy(**policy)}), made


@simulated
async def test_many_attempts_keep_the_usual_history_through_leader_changes(w):
    service, made = await failing(w, delay=SECOND, max_attempts=40)
    for _ in range(10):
        await asyncio.sleep(10)
        assert len(w.tasks(service)) == 5
        await w.depose()
        await w.lead()
    assert len(made) == 41
    assert "restart policy" in summarize(w.store.view(), w.service(service), clock()).problem.reason


@simulated
async def test_attempts_are_counted_without_any_history(w):
    await w.set_cluster(orchestration=OrchestrationConfig(task_history_retention_limit=0))
    service, made = await failing(w, delay=0, max_attempts=7, window=3600 * SECOND)
    await asyncio.sleep(60)
    assert len(made) == 8 and len(w.tasks(service)) == 1


@simulated
async def test_attempts_leave_the_window(w):
    _, made = await failing(w, delay=5 * SECOND, max_attempts=8, window=30 * SECOND)
    await asyncio.sleep(200)
    assert len(made) > 30


@simulated
async def test_the_count_of_many_attempts_in_a_window_stays_small(w):
    _, made = await failing(w, delay=SECOND, max_attempts=150, window=400 * SECOND)
    await asyncio.sleep(500)
    assert len(made) == 151 and len(made[-1].attempts) <= GROUPS


@simulated
async def test_attempts_under_an_older_leader_still_count(w):
    await w.set_cluster(orchestration=OrchestrationConfig(task_history_retention_limit=-1))
    service, made = await failing(w, delay=5 * SECOND, max_attempts=20)
    await w.until(lambda: len(made) == 12)
    await w.depose()
    await w.store.update(lambda tx: [tx.update(replace(task, attempts=None)) for task in tx.all(Task)])
    await w.set_cluster(orchestration=OrchestrationConfig(task_history_retention_limit=5))
    await w.lead()
    await asyncio.sleep(200)
    assert len(made) == 21 and len(w.tasks(service)) == 5


@simulated
async def test_the_page_never_says_that_a_service_without_a_limit_has_given_up(w):
    service, _ = await failing(w, "missing")
    said = set()
    w.checks.append(lambda _: said.add(summarize(w.store.view(), w.service(service), clock()).problem))
    await asyncio.sleep(30)
    assert {problem.reason for problem in said if problem} == {"No such image: missing:latest"}
