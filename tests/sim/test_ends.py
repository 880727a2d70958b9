"""The leader records the ends of tasks and the runs of jobs. The simulated clock begins at 15:06:40 UTC."""

import asyncio
import functools

import pytest

from swarm_agent.manager.ends.records import forget_stack
from swarm_agent.manager.ends.retention import sort_records
from swarm_agent.manager.ends.timeline import build_timeline
from swarm_agent.manager.job_runs import list_runs, start_run
from swarm_agent.manager.log_purges import order_purge
from swarm_agent.model.errors import Conflict
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.ends import EndRecord
from swarm_agent.model.specs import GlobalJob, Placement, ReplicatedJob, RestartPolicy, ServiceMode
from swarm_agent.status.services import summarize

from .orchestration_world import update_config, world
from .virtual_time import clock, run

NEVER = RestartPolicy(condition="none")
SINGLE = ServiceMode(replicated_job=ReplicatedJob(max_concurrent=1, total_completions=1))


def simulate(story, **options):
    """Turn a story that takes a world into a test."""

    async def main():
        async with world(**options) as w:
            await story(w)

    def test():
        run(main())

    return test


def count_causes(w):
    return [(it.facts.cause, it.count) for it in sort_records(w.store.view().all(EndRecord))]


async def settle(change):
    result = await change
    await asyncio.sleep(15)
    return result


async def create_job(w, image, policy=NEVER, mode=SINGLE, **options):
    labels = {f"swarm.job.{name}": text for name, text in {"cron": "* * * * *", **options}.items()}
    return await w.create(image, name="job", mode=mode, labels=labels, template={"restart_policy": policy})


def read_runs(w, job):
    return list_runs(w.store.view(), w.service(job), clock()).runs


def read_problem(w, job):
    problem = summarize(w.store.view(), w.service(job), clock()).problem
    return problem and problem.text


@simulate
async def test_a_crash_outlives_ten_deployments_new_leaders_and_its_service(w):
    web = await settle(w.create(name="web"))
    [task] = w.running(web)
    await w.depose()
    await w.hosts[task.node_id].kill(task.id)
    await settle(w.lead())
    for number in range(10):
        await w.force(web)
        await asyncio.sleep(0.03 * number)
        await w.depose()
        await settle(w.lead())
    await settle(w.remove(web))
    assert count_causes(w) == [("error", 1), *[("deployment", 1)] * 10, ("removal", 1)]
    assert build_timeline(w.store.view(), "web", "", clock())[0].log_tasks == [task.id] and not w.tasks(web)


@simulate
async def test_each_decision_of_the_leader_is_named(w):
    web = await settle(w.create(replicas=2, update_config=update_config(order="start-first")))
    await settle(w.scale(web, 1))
    await settle(w.set_image(web, "slow:1"))
    await settle(w.roll_back(web))
    await settle(w.set_node(w.running(web)[0].node_id, availability="drain"))
    host = w.hosts[w.running(web)[0].node_id]
    await settle(host.power_off())
    assert count_causes(w)[-1] == ("host-lost", 1)
    await settle(host.heal())
    await settle(w.scale(web, 0))
    assert count_causes(w) == [(it, 1) for it in ("scale", "deployment", "rollback", "drain", "host-lost", "stop")]


@simulate
async def test_a_changed_label_and_a_rebalancing_are_named(w):
    await w.set_node(w.node_ids[0], labels={"a": "b"})
    placement = Placement(constraints=["node.labels.a==b"])
    web = await settle(w.create(replicas=2, template={"placement": placement}))
    await w.set_node(w.node_ids[1], labels={"a": "b"})
    await settle(w.rebalance(web))
    await settle(w.set_node(w.node_ids[0], labels={}))
    assert count_causes(w) == [("rebalance", 1), ("placement", 1)]


@simulate
async def test_many_tasks_share_one_small_record(w):
    web = await settle(w.create(replicas=450))
    written = []
    w.checks.append(lambda changes: written.extend(it for it in changes if it.kind is EndRecord))
    await settle(w.remove(web))
    assert count_causes(w) == [("removal", 450)] and not w.tasks(web) and len(written) <= 450
    assert max(len(w.store.encoded(it.new)) for it in written) < 600


@simulate
async def test_tasks_that_outlive_a_forgotten_stack_leave_no_record(w):
    web = await settle(w.create(labels={STACK: "shop"}))
    await settle(w.force(web))
    await w.remove(web)
    await settle(w.store.update(lambda tx: (forget_stack(tx, "shop"), order_purge(tx, "shop", w.rng, forgotten=True))))
    assert count_causes(w) == [] and not w.tasks(web)


@simulate
async def test_a_failed_run_is_a_problem_until_one_succeeds(w):
    job = await create_job(w, "dies:3")
    assert read_runs(w, job) == []
    await asyncio.sleep(90)
    await w.set_image(job, "exits:20")
    await asyncio.sleep(60)
    assert [it.result for it in read_runs(w, job)] == ["failed", "failed", "running"]
    assert read_problem(w, job) == "its last run failed"
    await asyncio.sleep(20)
    assert [(it.number, it.started_at[14:19], int(it.seconds)) for it in read_runs(w, job)] == [
        (1, "07:00", 3), (2, "08:00", 3), (3, "09:00", 20),
    ]  # fmt: skip
    assert read_problem(w, job) is None and len(count_causes(w)) == 3


@simulate
async def test_a_run_ends_with_its_last_attempt(w):
    job = await create_job(w, "missing", RestartPolicy(condition="on-failure", max_attempts=2))
    await asyncio.sleep(23)
    assert [it.result for it in read_runs(w, job)] == ["retrying"] and read_problem(w, job)
    await asyncio.sleep(30)
    assert [(it.result, it.text) for it in read_runs(w, job)] == [("failed", "failed: No such image: missing:latest")]


@simulate
async def test_runs_without_a_leader_are_missed(w):
    job = await create_job(w, "exits:1", cron="*/5 * * * *", missed="skip")
    await w.depose()
    await asyncio.sleep(15 * 60)
    await settle(w.lead())
    assert count_causes(w) == [("no-leader", 3)] and read_problem(w, job) == "it missed a run"
    await asyncio.sleep(300)
    assert read_problem(w, job) is None


@simulate
async def test_a_hung_run_makes_the_next_one_miss_and_a_drain_cuts_it_short(w):
    job = await create_job(w, "good")
    await asyncio.sleep(90)
    assert count_causes(w) == [("overlap", 1)] and read_problem(w, job) == "it missed a run"
    await settle(w.set_node(w.tasks(job)[0].node_id, availability="drain"))
    assert read_runs(w, job)[0].cause == "drain" and read_problem(w, job) == "its last run was cut short"
    assert len(build_timeline(w.store.view(), "job", "", clock())) == 2


@simulate
async def test_a_replaced_run_says_what_replaced_it(w):
    job = await create_job(w, "good", overlap="replace")
    await asyncio.sleep(90)
    with pytest.raises(Conflict):
        await w.store.update(lambda tx: start_run(tx, job, replaces=False))
    await settle(w.store.update(lambda tx: start_run(tx, job, replaces=True)))
    assert [it.cause for it in read_runs(w, job)] == ["next-run", "rerun", ""]


@simulate
async def test_a_global_job_fails_if_one_host_does_and_misses_without_hosts(w):
    job = await create_job(w, "exits:10", mode=ServiceMode(global_job=GlobalJob()))
    await asyncio.sleep(25)
    task = w.tasks(job)[0]
    await settle(w.hosts[task.node_id].kill(task.id))
    assert [(it.result, it.task_id) for it in read_runs(w, job)] == [("failed", task.id)]
    for node_id in w.node_ids:
        await w.set_node(node_id, availability="pause")
    await asyncio.sleep(60)
    assert count_causes(w)[-1] == ("no-host", 1)


@functools.partial(simulate, placing=True)
async def test_a_run_that_finds_no_host_is_a_problem(w):
    template = {"placement": Placement(constraints=["node.hostname==typo"])}
    job = await w.create(name="job", mode=SINGLE, labels={"swarm.job.cron": "@yearly"}, template=template)
    await settle(w.store.update(lambda tx: start_run(tx, "job", replaces=False)))
    assert read_problem(w, job) == "its run cannot start"


@simulate
async def test_an_active_run_is_not_blamed_for_the_times_without_a_leader(w):
    await settle(create_job(w, "good"))
    await asyncio.sleep(15)
    await w.depose()
    await asyncio.sleep(180)
    await settle(w.lead())
    assert count_causes(w) == [("no-leader", 2), ("overlap", 1)]
