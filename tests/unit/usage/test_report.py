"""How a manager adds up its hosts' answers, and what it advises and predicts from them."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.loss.report import predict
from swarm_agent.manager.loss.simulation import copy_of
from swarm_agent.model.objects import Node
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.ends import EndCause, EndFacts, EndRecord
from swarm_agent.model.specs import Limits, ResourceRequirements
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.model.stack.usage import (
    HOUR,
    MINUTE,
    DiskUse,
    HostUsage,
    SubjectKind,
    TaskUse,
    Totals,
    UsageQuestion,
    UsageSubject,
    choose_window,
)
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.status.usage import UsageCollector
from swarm_agent.status.usage_advice import advise_on_usage
from tests.unit.api.kit import make_node
from tests.unit.status import kit

from .kit import MIB, START, MeasuredHost, hold, service

WEB = service("web")
NODES = [make_node(name, name, role="manager") for name in "abc"]


@pytest.fixture
def hosts(tmp_path):
    return {node.id: MeasuredHost(tmp_path / f"{node.id}.db") for node in NODES}


def running(name, node_id, limit=0):
    found, task = kit.running(f"shop_{name}", node_id, {STACK: "shop"})
    template = replace(task.spec, resources=ResourceRequirements(limits=Limits(memory_bytes=limit)))
    task = replace(task, spec=template, service_labels=found.spec.labels)
    return replace(found, spec=replace(found.spec, task_template=template)), task


def report(hosts, seconds, *objects, points=1, down=""):
    now = max(host.now for host in hosts.values())
    for host in hosts.values():
        host.now = now
    question = UsageQuestion(choose_window(now - 1, seconds - 1, points), now, frozenset(SubjectKind))
    measured = {name: "it is down" if name == down else host.answer_now(question) for name, host in hosts.items()}
    view = copy_of([*NODES, *objects]).view()
    return UsageCollector(view, view.all(Node), question, measured).make_report()


def test_replicas_add_up_and_the_peak_is_that_of_one_task(hosts):
    hosts["a"].run(20 * MINUTE, {WEB: hold(100 * MIB, cpu=30_000)})
    hosts["b"].run(20 * MINUTE, {WEB: hold(60 * MIB, cpu=60_000)})
    hosts["c"].now += HOUR
    [row] = report(hosts, HOUR).services
    assert (row.series["Used"], row.series["CPU"], row.peak) == ([160 * MIB], [150], 100 * MIB)


def test_hosts_that_sample_at_other_moments_do_not_lower_the_sum(hosts):
    for host, offset in zip(hosts.values(), (0, 3, 7), strict=True):
        host.now += offset
        host.run(190, {WEB: hold(100 * MIB, 10, cpu=5000)}, every=10)
    [row] = report(hosts, 3 * MINUTE, points=3).services
    assert (row.series["Used"], row.series["CPU"]) == ([300 * MIB] * 3 + [None], [150] * 3 + [None])
    assert row.series["Peak"] == [100 * MIB] * 4


def test_a_volume_that_two_hosts_have_during_its_move_counts_once(hosts):
    for name in "ab":
        hosts[name].run(MINUTE, {UsageSubject(SubjectKind.VOLUME, "", "data"): hold(100 * MIB)})
    assert report(hosts, MINUTE).volumes[0].series["Used"] == [100 * MIB]


def test_an_update_is_marked_unless_a_deployment_has_made_it(hosts):
    hosts["a"].run(10 * MINUTE, {WEB: hold(MIB)})
    began, during, ended, later = (rfc3339((START + seconds) * SECOND) for seconds in (10, 20, 30, 300))
    entry = Deployment(
        id="d", stack="shop", number=7, result=DeploymentResult.SUCCEEDED, created_at=began, updated_at=ended
    )
    end = EndRecord(service="shop_web", stack="shop", facts=EndFacts(cause=EndCause.DEPLOYMENT))
    ends = [replace(end, id=at, ended_at=at, spec_version=number) for number, at in enumerate((during, later))]
    [row] = report(hosts, 10 * MINUTE, entry, *ends).services
    assert [(it.time, it.text) for it in row.marks] == [
        (began, "deployment 7 of shop: succeeded"),
        (later, "update of shop_web"),
    ]


def test_a_task_that_moves_within_a_step_counts_once(hosts):
    hosts["a"].run(20 * MINUTE, {WEB: hold(100 * MIB)})
    hosts["b"].now += 25 * MINUTE
    hosts["b"].run(35 * MINUTE, {WEB: hold(100 * MIB)})
    [row] = report(hosts, HOUR).services
    assert (row.series["Used"], row.peak) == ([100 * MIB], 100 * MIB)


def test_a_host_that_is_down_gives_a_gap_and_is_named(hosts):
    hosts["a"].run(MINUTE, {WEB: hold(MIB)})
    hosts["b"].now += MINUTE
    hosts["b"].run(MINUTE, {WEB: hold(MIB)})
    found = report(hosts, 2 * MINUTE, *running("web", "a"), points=2, down="a")
    assert [(row.used, row.series["Used"]) for row in found.services] == [(None, [None, MIB])]
    assert found.missing == ["the figures of a are missing: it is down"]
    assert [(row.used, row.series["Used"]) for row in found.hosts if row.name == "a"] == [(None, [None, None])]


def test_the_requests_of_all_routers_add_up(hosts):
    route = WEB._replace(kind=SubjectKind.ROUTE)
    hosts["a"].run(MINUTE, {route: hold(0, requests=90, latency=(90, *[0] * 12))})
    hosts["b"].run(MINUTE, {route: hold(0, requests=10, server_errors=4, latency=(*[0] * 8, 10, *[0] * 4))})
    [row] = report(hosts, MINUTE).services
    assert (row.series["Requests"], row.series["ServerErrors"], row.series["Used"]) == ([100], [4], [None])
    assert row.series["Median"][0] < 1 and row.series["Slow"] == [750]


def test_a_task_that_dies_before_its_first_sample_shows_its_limit_after_the_release_that_caused_it(hosts):
    hosts["a"].run(MINUTE, {WEB: hold(20 * MIB)})
    hosts["a"].run(MINUTE, {WEB._replace(kind=SubjectKind.KILL): Totals(-40, -40, 1, peak=64 * MIB)})
    deployed = rfc3339((START + 70) * SECOND)
    entry = Deployment(id="d", stack="shop", number=7, result=DeploymentResult.FAILED, created_at=deployed)
    entry = replace(entry, reason="web has crashed")
    [row] = report(hosts, 2 * MINUTE, entry, replace(entry, id="other", stack="blog"), points=2).services
    assert row.series["Peak"] == [20 * MIB, 64 * MIB]
    assert [mark.kind for mark in row.marks] == ["failure", "kill"]
    assert [mark.text for mark in row.marks] == [
        "deployment 7 of shop: failed: web has crashed",
        "1 process of shop_web on a was killed at the memory limit of 64 MiB",
    ]


def test_advice_names_a_peak_near_its_limit_but_not_file_cache_and_a_disk_that_fills_soon():
    objects = [*NODES, *running("web", "a", 100 * MIB), *running("db", "a", 100 * MIB), *running("free", "a")]
    pressures = {"web": 95, "db": 40, "free": 900}
    tasks = {f"shop_{name}-task": TaskUse(99 * MIB, 0, size * MIB) for name, size in pressures.items()}
    disks = {"/soon": DiskUse(10**10, 2 * 10**10, 10**9), "/late": DiskUse(0, 2 * 10**10, 10**9), "/": DiskUse(9, 9)}
    advice = advise_on_usage(copy_of(objects).view(), {"a": HostUsage(tasks=tasks, disks=disks), "b": "it is down"})
    assert [one.text for one in advice] == [
        "a task of shop_web has reached 95 MiB of its memory limit of 100 MiB",
        "the disk of /soon on a fills in about 10 days: it grows by 1 GB a day, and 10 GB are free",
    ]


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        (HostUsage(500 * MIB), []),
        (HostUsage(900 * MIB), ["warning"]),
        (HostUsage(1200 * MIB), ["bad"]),
        ("its agent does not answer", ["warning"]),
    ],
)
def test_the_loss_of_a_host_counts_the_measured_memory_of_tasks_without_reservations(others, expected):
    objects = [*NODES, *running("web", "a")]
    measured = {
        "a": HostUsage(1100 * MIB, tasks={"shop_web-task": TaskUse(1000 * MIB, 0, 0)}),
        "b": others,
        "c": others,
    }
    for stack, severities in (("", expected), ("shop", expected), ("blog", [])):
        [host] = predict(objects, {}, kit.NOW, only=NODES[0], stack=stack, measured=measured).hosts
        assert [one.severity for one in host.findings if one.kind == "memory"] == severities
