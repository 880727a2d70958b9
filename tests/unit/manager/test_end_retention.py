"""The bounds of the record of ends, its words, and what a host may report."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm_agent.manager.dispatcher import reported
from swarm_agent.manager.dispatcher.task_reports import Reports
from swarm_agent.manager.ends.retention import MAX_RECORDS, NEWEST, add_record, sort_records
from swarm_agent.manager.ends.sweeper import KEPT_FOR, choose_expired
from swarm_agent.manager.ends.words import describe_end, describe_with_remedy
from swarm_agent.model.objects import ObservedEnd, Service, Task, TaskStatus
from swarm_agent.model.service.ends import EndCause, EndFacts, EndRecord, EndSubject
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from tests.memory_store import memory_store


def make_end(second, cause=EndCause.EXIT, code=1, **fields):
    at, id_ = rfc3339(second * SECOND), f"t{second}"
    facts = EndFacts(cause, code)
    return EndRecord(id=id_, task_id=id_, first_task_id=id_, facts=facts, ended_at=at, first_at=at, **fields)


def collect(ends):
    records = []
    for end in ends:
        records = add_record(records, end)
    return sort_records(records)


@pytest.mark.parametrize(("period", "codes"), [(5, 1), (5, 200), (600, 1)])
def test_a_later_crash_loop_leaves_last_nights_crash_alone(period, codes):
    loop = [make_end(4 * 3600 + number * period, code=1 + number % codes) for number in range(900)]
    records = collect([make_end(0), *loop])
    assert records[0] == make_end(0) and records[1].first_task_id == loop[0].task_id
    assert records[-1].task_id == loop[-1].task_id and len(records) <= MAX_RECORDS


def test_a_job_that_runs_each_minute_keeps_its_one_failure_and_its_last_runs():
    causes = [EndCause.EXIT if number == 100 else EndCause.FINISHED for number in range(1440)]
    runs = [make_end(60 * number, cause, subject=EndSubject.RUN, run=number) for number, cause in enumerate(causes)]
    records = collect(runs)
    assert runs[100] in records and records[-NEWEST:] == runs[-NEWEST:]


@given(st.lists(st.tuples(st.integers(0, 10**6), st.sampled_from(EndCause)), min_size=70, unique_by=lambda it: it[0]))
def test_each_end_is_counted_once_within_the_bound(ends):
    records = collect(make_end(*end) for end in ends)
    assert len({it.id for it in records}) == len(records) <= MAX_RECORDS
    assert sum(it.count for it in records) == len(ends) and all(it.first_at <= it.ended_at for it in records)


async def test_records_last_a_week_and_the_largest_stack_gives_way():
    monthly = make_end(1, subject=EndSubject.RUN, service_id="job", run=1)
    flood = [make_end(number, EndCause.DEPLOYMENT, stack="big") for number in range(200, 204)]
    objects = [Service(id="job"), monthly, make_end(2), make_end(100, stack="a"), make_end(101, stack="big"), *flood]
    store = memory_store()
    await store.update(lambda tx: [tx.create(it) for it in objects])
    assert choose_expired(store.view(), KEPT_FOR + 50 * SECOND) == ["t2"]
    assert choose_expired(store.view(), KEPT_FOR + 50 * SECOND, most=4) == ["t2", "t201", "t200"]


def test_each_cause_has_its_own_words():
    assert len({describe_end(EndFacts(cause)) for cause in EndCause}) == len(EndCause)


@pytest.mark.parametrize(
    ("facts", "words"),
    [
        (EndFacts(EndCause.MEMORY_LIMIT, memory_limit=16 << 20), "limit of 16 MiB; raise mem_limit"),
        (EndFacts(EndCause.HOST_MEMORY, memory_limit=16 << 20), "mem_reservation"),
        (EndFacts(EndCause.DEPLOYMENT, killed=True, grace=10), "raise stop_grace_period"),
        (EndFacts(EndCause.DRAIN), "its work was cut short"),
        (EndFacts(EndCause.NEXT_RUN), "swarm.job.overlap=skip"),
        (EndFacts(EndCause.NEVER_HEALTHY), "start_period"),
    ],
)
def test_work_that_is_cut_short_names_its_setting(facts, words):
    assert words in describe_with_remedy(facts, is_job=True)


@pytest.mark.parametrize(
    ("state", "cause", "stored"),
    [
        (TaskState.FAILED, "memory-limit", ObservedEnd("memory-limit")),
        (TaskState.RUNNING, "memory-limit", None),
        (TaskState.FAILED, "deployment", ObservedEnd()),
        (TaskState.FAILED, "of a later release", ObservedEnd()),
    ],
)
async def test_a_report_is_checked(state, cause, stored):
    store = memory_store()
    await store.update(lambda tx: tx.create(Task(id="t", node_id="n", status=TaskStatus(state=TaskState.STARTING))))
    reports = Reports(store)
    reports.add("n", "t", reported.status(TaskStatus(state=state, end=ObservedEnd(cause)), rfc3339(0)))
    await reports.reconcile()
    assert store.view().get(Task, "t").status == TaskStatus(rfc3339(0), state, end=stored)
