"""Tasks wait for the services that they depend on, with the real orchestrator, allocator and scheduler."""

from __future__ import annotations

import asyncio
import re

import pytest

from swarm_agent.manager.explain import ClusterFacts, explain
from swarm_agent.manager.predicates import is_live
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import DEPENDS_ON
from swarm_agent.model.specs import (
    ContainerSpec,
    Global,
    GlobalJob,
    HealthConfig,
    OrchestrationConfig,
    ReplicatedJob,
    RestartPolicy,
    ServiceMode,
)
from swarm_agent.model.states import TaskState as S
from swarm_agent.status.services import summarize
from tests.sim.orchestration_world import replace, update_config
from tests.sim.simulated import simulated
from tests.sim.virtual_time import clock
from tests.unit.manager.updates import started, updated

JOB = ServiceMode(replicated_job=ReplicatedJob(max_concurrent=1, total_completions=1))
ONCE = {"restart_policy": RestartPolicy(condition="none")}
AT_ONCE = {"restart_policy": RestartPolicy(delay=0)}
MODES = [{}, {"mode": ServiceMode(global_=Global())}]


def needs(text, stack=""):
    return {DEPENDS_ON: text, **({STACK: stack} if stack else {})}


def reasons(w, service):
    return {task.status.err for task in w.tasks(service) if is_live(task)}


def ids(w, service):
    return {task.id for task in w.running(service)}


async def migrated(w, *, stack="", **fields):
    """A job that has completed, and three running tasks that depend on it."""
    name, labels = (f"{stack}_migrate", {STACK: stack}) if stack else ("migrate", {})
    job = await w.create("exits:1", name=name, mode=JOB, template=ONCE, labels=labels)
    web = await started(w, 3, labels=needs("migrate:completed", stack), **fields)
    await asyncio.sleep(30)
    return job, web


async def reboot_all(w):
    await w.depose()
    for host in w.hosts.values():
        w.spawn(host.power_off())
    await asyncio.sleep(0.1)
    await w.lead()


@pytest.mark.parametrize("mode", MODES)
@simulated
async def test_tasks_wait_for_a_service_that_is_missing_scaled_to_0_or_not_healthy(w, mode):
    web = await w.create("good", 3, labels=needs("db:healthy"), **mode)
    await asyncio.sleep(100)
    assert reasons(w, web) == {"waiting for db to be healthy: the service does not exist"}
    db = await w.create("slow:20", 0, name="db")
    await asyncio.sleep(1)
    assert reasons(w, web) == {"waiting for db to be healthy: it is scaled to 0"}
    await w.scale(db, 1)
    await asyncio.sleep(19)
    assert reasons(w, web) == {"waiting for db to be healthy"} and not w.running(web)
    view = w.store.view()
    assert "3 tasks: waiting for db to be healthy" in explain(ClusterFacts(view), w.service(web), clock()).facts
    assert "and waiting for db to be healthy" in explain(ClusterFacts(view), w.tasks(web)[0], clock()).facts[0]
    problem = summarize(view, w.service(web), clock()).problem
    assert (problem.text, problem.reason) == ("3 tasks do not run", "waiting for db to be healthy")
    await w.until(lambda: len(w.running(web)) == 3, 3)
    assert reasons(w, web) == {""} and len(w.tasks(web)) == 3


@simulated
async def test_running_does_not_wait_for_a_declared_health_check(w):
    db = await w.create("slow:60", 0, name="db")
    checked = ContainerSpec(image="slow:60", healthcheck=HealthConfig(test=["CMD", "true"]))
    await w.change(db, lambda spec: replace(spec, task_template=replace(spec.task_template, container_spec=checked)))
    await w.scale(db, 1)
    await started(w, 1, labels=needs("db"))
    assert not w.running(db)


@simulated
async def test_a_one_shot_service_that_succeeded_counts_as_started(w):
    await w.create("exits:1", name="init", template=ONCE)
    await asyncio.sleep(10)
    await started(w, 1, labels=needs("init"))


@simulated
async def test_names_in_a_stack_never_fall_back_to_other_services(w):
    await started(w, 1, name="db")
    inside = await w.create(labels=needs("db", "shop"))
    await started(w, 1, labels=needs("/db", "shop"))
    await asyncio.sleep(5)
    assert reasons(w, inside) == {"waiting for shop_db to be running: the service does not exist"}


@simulated
async def test_running_tasks_stay_when_a_dependency_goes_but_replacements_wait(w):
    db = await started(w, 1, name="db")
    web = await started(w, 3, labels=needs("db"))
    before = w.running(web)
    await w.remove(db)
    await w.hosts[before[0].node_id].kill(before[0].id)
    await asyncio.sleep(200)
    assert w.running(web) == before[1:]
    await w.create(name="db")
    await w.until(lambda: len(w.running(web)) == 3, 3)


@simulated
async def test_adding_the_label_restarts_nothing_and_removing_it_starts_waiting_tasks(w):
    web = await started(w, 2)
    before = ids(w, web)
    await w.change(web, lambda spec: replace(spec, labels=needs("db")))
    await w.scale(web, 3)
    await asyncio.sleep(30)
    assert ids(w, web) == before
    await w.change(web, lambda spec: replace(spec, labels={}))
    await w.until(lambda: len(w.running(web)) == 3, 2)
    assert before < ids(w, web) and reasons(w, web) == {""}


@simulated
async def test_after_a_reboot_of_all_hosts_stale_states_do_not_count(w):
    db = await started(w, 1, "slow:10", name="db")
    web = await started(w, 3, labels=needs("db:healthy"), template=AT_ONCE)
    old, before = w.running(db)[0], ids(w, web)
    await reboot_all(w)
    for host in w.hosts.values():
        if host.node_id != old.node_id:
            await host.heal()
    await asyncio.sleep(3)
    assert w.running(db) == [old], "the store does not know yet"
    assert "waiting for db to be healthy: its node has not reported yet" in reasons(w, web)
    await w.hosts[old.node_id].heal()
    await w.until(lambda: ids(w, web) - before)
    assert ids(w, db) - {old.id}


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@simulated
async def test_old_tasks_serve_until_the_job_has_completed_also_under_a_new_leader(w, order):
    job, web = await migrated(w, update_config=update_config(order=order))
    before = ids(w, web)
    await w.set_image(job, "exits:2000")
    await w.set_image(web, "good:2")
    await asyncio.sleep(1000)
    await w.depose()
    await w.lead()
    await asyncio.sleep(990)
    assert ids(w, web) == before
    assert w.message(web) == "update in progress; waiting for job migrate to complete"
    await updated(w, web)
    assert len(w.running(web, "good:2")) == 3 and w.message(web) == "update completed"


@pytest.mark.parametrize(("action", "state"), [("pause", "paused"), ("rollback", "rollback_completed")])
@simulated
async def test_a_job_that_failed_for_good_fails_the_update(w, action, state):
    job, web = await migrated(w, update_config=update_config(failure_action=action))
    before = ids(w, web)
    await w.set_image(job, "dies:5")
    await w.set_image(web, "good:2")
    await w.until(lambda: "it failed" in w.message(web))
    assert re.search(r"job migrate .*failed.*exit \(1\)$", w.message(web))
    await updated(w, web, state)
    assert ids(w, web) == before


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("is_updated", [False, True])
@simulated
async def test_the_old_version_returns_after_a_reboot_although_the_job_fails(w, mode, is_updated):
    await w.set_cluster(orchestration=OrchestrationConfig(task_history_retention_limit=0))
    job, web = await migrated(w, update_config=update_config(failure_action="continue"), **mode)
    await w.set_image(job, "dies:1")
    if is_updated:
        await w.set_image(web, "good:2")
    for _ in range(2):
        before = ids(w, web)
        await reboot_all(w)
        await asyncio.sleep(20)
        assert w.status(web) == ("updating" if is_updated else "")
        for host in w.hosts.values():
            await host.heal()
        await asyncio.sleep(30)
        assert len(w.running(web, "good")) == 3 and not ids(w, web) & before
    await w.set_image(job, "exits:1")
    await w.until(lambda: len(w.running(web, "good:2" if is_updated else "good")) == 3)


@simulated
async def test_scaling_up_does_not_wait_for_a_later_run_of_the_job(w):
    job, web = await migrated(w)
    await w.set_image(job, "dies:1")
    await w.scale(web, 5)
    await w.until(lambda: len(w.running(web)) == 5, 5)


@simulated
async def test_a_stack_may_update_the_job_after_the_service(w):
    job, web = await migrated(w, stack="shop")
    before = ids(w, web)
    await w.set_image(web, "good:2")
    await asyncio.sleep(8)
    assert w.message(web) == "update in progress; waiting for a new run of job shop_migrate: at most 10 s"
    await w.set_image(job, "dies:20")
    await updated(w, web, "paused")
    await w.set_image(web, "good:3")  # the next deployment must not fail on that old run
    await asyncio.sleep(8)
    assert ids(w, web) == before
    await w.set_image(job, "exits:1")
    await updated(w, web)


@simulated
async def test_the_run_of_a_deployment_just_before_does_not_count_for_the_next_one(w):
    job = await w.create("exits:1", name="shop_migrate", mode=JOB, template=ONCE, labels={STACK: "shop"})
    web = await w.create("good", 3, labels=needs("migrate:completed", "shop"))
    await w.until(lambda: len(w.running(web)) == 3, 5)
    before = ids(w, web)
    await w.set_image(web, "good:2")
    await asyncio.sleep(1)
    await w.set_image(job, "dies:1")
    await updated(w, web, "paused")
    assert ids(w, web) == before


@simulated
async def test_a_stack_service_that_changes_alone_waits_only_for_the_grace_period(w):
    job, web = await migrated(w, stack="shop")
    await w.set_image(web, "good:2")
    await w.until(lambda: w.running(web, "good:2"), 12)
    await updated(w, web)
    await w.force(job)
    await asyncio.sleep(3)
    await w.set_image(web, "good:3")
    await w.until(lambda: w.running(web, "good:3"), 2)


@simulated
async def test_each_run_of_a_job_waits_for_the_jobs_before_it(w):
    first = await w.create("exits:5", name="first", mode=ServiceMode(global_job=GlobalJob()))
    second = await w.create("exits:1", mode=JOB, labels=needs("first:completed"))
    for _ in range(2):
        await asyncio.sleep(4)
        assert reasons(w, second) == {"waiting for job first to complete"}
        await w.until(lambda: [task.status.state for task in w.tasks(second)] == [S.COMPLETE], 5)
        await w.force(first)
        await w.force(second)


@simulated
async def test_rebalancing_stops_no_task_whose_replacement_would_wait(w):
    db = await started(w, 1, name="db")
    web = await started(w, 9, labels=needs("db"))
    before, node = ids(w, web), await w.add_node()
    await w.scale(db, 0)
    await asyncio.sleep(1)
    await w.rebalance(web)
    await asyncio.sleep(60)
    assert ids(w, web) == before
    await w.scale(db, 1)
    await w.until(lambda: any(task.node_id == node for task in w.running(web)))
