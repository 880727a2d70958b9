"""The explain and rebalance calls of the API. Each test prepares a store with the situation that it needs."""

from __future__ import annotations

import random
import threading
from typing import Any

import msgspec
import pytest

from swarm_agent.api import operations
from swarm_agent.api.calls import handle
from swarm_agent.api.message import Request, Response
from swarm_agent.manager.explain import explain
from swarm_agent.manager.scheduler.core import SchedulerCore
from swarm_agent.model.objects import (
    Cluster,
    Endpoint,
    JobStatus,
    Node,
    NodeDescription,
    NodeStatus,
    Service,
    Task,
    TaskStatus,
    UpdateStatus,
    Version,
)
from swarm_agent.model.specs import (
    ContainerSpec,
    DiscreteGenericResource,
    GenericResource,
    NodeSpec,
    Placement,
    Platform,
    PortConfig,
    Replicated,
    ReplicatedJob,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from swarm_agent.model.states import TaskState as S
from swarm_agent.store.store import Store
from swarm_agent.store.view import creations
from tests.memory_store import memory_store
from tests.unit.api.kit import Manager

replace = msgspec.structs.replace
GIB = 1 << 30


def a_node(name: str, state: str = "ready", availability: str = "active", **labels: str) -> Node:
    return Node(
        id=f"id-{name}",
        spec=NodeSpec(role="worker", availability=availability, labels=labels),
        description=NodeDescription(
            hostname=name,
            platform=Platform(architecture="x86_64", os="linux"),
            resources=Resources(nano_cpus=4 * 10**9, memory_bytes=8 * GIB),
        ),
        status=NodeStatus(state=state, addr="192.0.2.1", message="silent" if state == "down" else ""),
    )


def a_service(name: str = "web", replicas: int = 1, **template: Any) -> Service:
    spec = TaskSpec(container_spec=ContainerSpec(image="x"), **template)
    mode = ServiceMode(replicated=Replicated(replicas=replicas))
    return Service(
        id=f"id-{name}", spec=ServiceSpec(name=name, mode=mode, task_template=spec), spec_version=Version(index=1)
    )


def a_task(service: Service, id_: str, *, slot: int = 1, node: str = "", made: int = 0, **fields: Any) -> Task:
    state = fields.pop("state", S.RUNNING if node else S.PENDING)
    status = TaskStatus(state=state, err=fields.pop("err", ""), timestamp=f"2026-01-01T00:00:{made:02}.5Z")
    return Task(
        id=id_,
        service_id=service.id,
        service_name=service.spec.name,
        slot=slot,
        node_id=f"id-{node}" if node else "",
        spec=service.spec.task_template,
        spec_version=service.spec_version,
        desired_state=fields.pop("desired", S.RUNNING),
        status=status,
        created_at=f"2026-01-01T00:00:{made:02}.000000000Z",
        **fields,
    )


class Swarm:
    """A store and the API on top of it."""

    def __init__(self, store: Store) -> None:
        self.store = store

    async def call(self, method: str, path: str, body: Any = None, **query: str) -> Response:
        text = msgspec.json.encode(body) if body is not None else b""
        headers = {"content-type": "application/json"} if text else {}
        return await handle(
            Manager(self.store), Request(method=method, path=path, query=query, body=text, headers=headers)
        )

    async def explain(self, term: str, **query: str) -> dict[str, Any]:
        response = await self.call("GET", f"/swarm-agent/v1/explain/{term}", **query)
        assert response.status == 200, response.body
        return msgspec.json.decode(response.body)  # type: ignore[no-any-return]

    async def rebalance(self, **wanted: Any) -> dict[str, Any]:
        response = await self.call("POST", "/swarm-agent/v1/rebalance", wanted)
        assert response.status == 200, response.body
        return msgspec.json.decode(response.body)  # type: ignore[no-any-return]


async def swarm(*objects: Any) -> Swarm:
    store = memory_store()
    # A create sets `created_at` to the current time, so the second loop restores the test's values.
    for obj in (Cluster(id="c"), *objects):
        await store.update(lambda tx, obj=obj: tx.create(obj))  # type: ignore[misc]
    for obj in objects:
        if isinstance(obj, Task):
            await store.update(lambda tx, obj=obj: tx.update(replace(tx.get(Task, obj.id), created_at=obj.created_at)))  # type: ignore[misc, type-var]
    return Swarm(store)


def objections(answer: dict[str, Any]) -> dict[str, list[str]]:
    return {node["Hostname"]: node["Objections"] for node in answer["Nodes"]}


async def test_explain_lists_why_each_node_rejects_a_pending_task() -> None:
    wanted = ResourceRequirements(
        reservations=Resources(
            nano_cpus=3 * 10**9,
            memory_bytes=6 * GIB,
            generic_resources=[GenericResource(discrete_resource_spec=DiscreteGenericResource(kind="gpu", value=1))],
        )
    )
    port = PortConfig(protocol="tcp", target_port=80, published_port=8080, publish_mode="host")
    web = a_service(
        placement=Placement(
            constraints=["node.labels.disk == ssd", "node.role == worker", "node.floor == 1"],
            platforms=[Platform(architecture="arm64", os="linux")],
            max_replicas=1,
        ),
        resources=wanted,
    )
    other = a_task(web, "other", slot=2, node="a", endpoint=Endpoint(ports=[port]))
    s = await swarm(
        a_node("a", disk="hdd"), a_node("b", availability="drain"), a_node("c", state="down", disk="ssd"), web,
        other, a_task(web, "t1", endpoint=Endpoint(ports=[port]), err="no suitable node (…)"),
    )  # fmt: skip
    answer = await s.explain("t1")
    assert answer["Kind"] == "task"
    assert answer["Facts"][0] == "waiting to be scheduled: no suitable node (…)"
    assert answer["Facts"][1] == "0 of 3 nodes can run the task now"
    a = objections(answer)["a"]
    for text in (
        "the task reserves 3 CPUs, but only 1 is free",
        "the task reserves 6 GiB of memory, but only 2 GiB are free",
        "the task reserves 1 of resource gpu, but only 0 are free",
        "constraint node.labels.disk == ssd is not satisfied: the node's value is 'hdd'",
        "constraint node.floor == 1 is not satisfied: the node's value is undefined (unknown key)",
        "host port 8080/tcp is already in use by task web.2.other",
        "the service allows 1 replica per node, and the node already has 1",
    ):
        assert text in a
    assert "the node is drained" in objections(answer)["b"]
    assert "constraint node.labels.disk == ssd is not satisfied: the node's value is not set" in objections(answer)["b"]
    assert "the node is down (silent)" in objections(answer)["c"]


@pytest.mark.parametrize("seed", range(30))
async def test_explain_agrees_with_the_scheduler_about_nodes(seed: int) -> None:
    rng = random.Random(seed)
    nodes = [
        a_node(f"n{number}", rng.choice(("ready", "ready", "ready", "down")), rng.choice(("active", "active", "pause")),
               disk=rng.choice(("ssd", "hdd")))
        for number in range(5)
    ]  # fmt: skip
    linux = [Platform(architecture="amd64", os="linux")]
    memory = Resources(memory_bytes=rng.choice((0, 0, 3, 3, 3, 9)) * GIB)
    web = a_service(
        placement=Placement(
            constraints=rng.choice(([], ["node.labels.disk==ssd"])),
            platforms=rng.choice(([], [], linux, linux, linux, [Platform(os="windows")])),
            max_replicas=rng.choice((0, 1, 2)),
        ),
        resources=ResourceRequirements(reservations=memory),
    )
    placed = [a_task(web, f"p{n}", slot=n + 2, node=f"n{rng.randrange(5)}") for n in range(6)]
    waiting = a_task(web, "t")
    s = await swarm(*nodes, web, *placed, waiting)
    free = [name for name, found in objections(await s.explain("t")).items() if not found]

    def schedule(*among: Node) -> Task:
        core = SchedulerCore()
        core.apply(creations([*among, *placed, waiting]), 0)
        return core.plan(10, 0)[0]

    assert sorted(free) == [node.description.hostname for node in nodes if schedule(node).node_id]
    decided = schedule(*nodes)
    if decided.node_id:
        assert decided.node_id.removeprefix("id-") in free
    else:
        assert free == [], decided.status.err


@pytest.mark.parametrize(
    ("cause", "before", "why"),
    [
        ("restart", {"state": S.FAILED, "err": "task: non-zero exit (3)"},
         "the previous task ended on node a: failed: task: non-zero exit (3)"),
        ("restart", {"state": S.REJECTED, "err": "assigned node no longer meets constraints"},
         "the previous task ended on node a: rejected: assigned node no longer meets constraints"),
        ("drain", {"state": S.SHUTDOWN}, "node a is drained"),
        ("node-lost", {"state": S.RUNNING}, "node a was lost"),
        ("rebalance", {"state": S.SHUTDOWN}, "node a had more than its share of tasks (rebalancing)"),
        ("update", {"state": S.SHUTDOWN}, "an update replaced the previous task"),
    ],
)  # fmt: skip
async def test_explain_reports_each_cause_of_replacement(cause: str, before: dict[str, Any], why: str) -> None:
    web = a_service()
    old = a_task(web, "old", node="a", desired=S.SHUTDOWN, made=1, **before)
    new = a_task(web, "new", node="b", made=9, cause=cause)
    s = await swarm(a_node("a"), a_node("b"), web, old, new)
    for term in ("new", "web", "web.1.new"):
        answer = await s.explain(term)
        assert [step["Why"] for step in answer["Story"] if step["TaskID"] == "new"] == [why]
    moved = await s.explain("b")
    assert moved["Kind"] == "node" and [step["TaskID"] for step in moved["Story"]] == ["new"]
    assert (await s.explain("a"))["Story"][0]["Why"] == why


async def test_explain_reports_a_services_update_and_pending_tasks() -> None:
    web = replace(
        a_service(replicas=3, placement=Placement(constraints=["node.labels.x==1"])),
        update_status=UpdateStatus(state="paused", message="update paused because task t found no node"),
    )
    tasks = [a_task(web, f"t{n}", slot=n, err="no suitable node (scheduling constraints…)") for n in (1, 2)]
    s = await swarm(a_node("a"), web, *tasks, a_task(web, "t3", slot=3, node="a"))
    answer = await s.explain("web")
    assert answer["Facts"][:2] == [
        "1 of 3 replicas are running",
        "update paused because task t found no node",
    ]
    assert "2 tasks: waiting to be scheduled: no suitable node (scheduling constraints…)" in answer["Facts"]
    assert objections(answer) == {"a": ["constraint node.labels.x==1 is not satisfied: the node's value is not set"]}


async def test_explain_reports_slots_that_stay_empty() -> None:
    web = a_service(restart_policy=RestartPolicy(condition="none"))
    s = await swarm(a_node("a"), web, a_task(web, "t", node="a", state=S.FAILED, desired=S.SHUTDOWN, err="exit 1"))
    assert any("1 slot stays empty" in fact for fact in (await s.explain("web"))["Facts"])
    assert "the task will not be replaced: its restart policy is none" in (await s.explain("t"))["Facts"]


async def test_explain_reports_the_next_run_of_a_scheduled_job() -> None:
    spec = ServiceSpec(
        name="night", labels={"swarm.job.cron": "0 3 1 1 *"}, mode=ServiceMode(replicated_job=ReplicatedJob())
    )
    s = await swarm(Service(id="job", spec=spec, job_status=JobStatus(last_execution="2026-01-01T03:00:00Z")))
    fact = (await s.explain("night"))["Facts"][1]
    assert "schedule '0 3 1 1 *' (UTC): next run 20" in fact and "-01-01T03:00:00.000000000Z" in fact
    assert fact.endswith("last run 2026-01-01T03:00:00Z")


async def test_a_name_resolves_to_a_service_unless_a_kind_is_given() -> None:
    web = a_service("same")
    s = await swarm(a_node("same"), web)
    assert (await s.explain("same"))["Kind"] == "service"
    assert (await s.explain("same", kind="node"))["Kind"] == "node"
    missing = await s.call("GET", "/swarm-agent/v1/explain/nobody")
    assert (missing.status, msgspec.json.decode(missing.body)["message"]) == (404, "no service, task or node nobody")
    wrong = await s.call("GET", "/swarm-agent/v1/explain/same", kind="pod")
    assert wrong.status == 400


async def test_a_slot_name_resolves_to_its_newest_task() -> None:
    web = a_service("web", replicas=2)
    ended = replace(a_task(web, "t1", slot=1, node="a", state=S.FAILED), created_at="2026-01-01T00:00:00.000000000Z")
    waiting = replace(a_task(web, "t2", slot=1, state=S.PENDING), created_at="2026-01-01T00:00:01.000000000Z")
    s = await swarm(a_node("a"), web, ended, waiting, a_task(web, "t3", slot=2, node="a"))
    assert (await s.explain("web.1"))["ID"] == waiting.id
    assert (await s.explain("web.2", kind="task"))["Name"].startswith("web.2.")
    missing = await s.call("GET", "/swarm-agent/v1/explain/web.3")
    assert (missing.status, msgspec.json.decode(missing.body)["message"]) == (404, "no service, task or node web.3")


async def test_a_dry_run_changes_nothing_and_a_real_rebalance_marks_the_service() -> None:
    web, one = a_service(replicas=4), a_service("one", replicas=1)
    tasks = [a_task(web, f"t{n}", slot=n, node="a") for n in (1, 2, 3, 4)]
    s = await swarm(a_node("a"), a_node("b"), web, one, *tasks)
    index = s.store.view().index
    answer = await s.rebalance(DryRun=True)
    assert [(move["Source"], move["Target"]) for move in answer["Moves"]] == [("a", "b")] * 2
    assert answer["Moves"][0]["Reason"] == "node a has 4 tasks of the service, node b has 0"
    assert answer["LeftAlone"] == [{"Service": "one", "Reason": "not all of its tasks are running"}]
    assert s.store.view().index == index
    assert (await s.rebalance(Service="web"))["Moves"] == answer["Moves"]
    found = s.store.view().get(Service, web.id)
    assert found is not None and found.rebalance
    assert b"Rebalance" not in (await s.call("GET", "/services/web")).body


async def test_explain_runs_outside_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    """With 100,000 tasks, one explanation would block the event loop for too long."""
    threads = []

    def noted(*given: Any) -> Any:
        threads.append(threading.current_thread())
        return explain(*given)

    monkeypatch.setattr(operations, "explain", noted)
    s = await swarm(a_node("a"), a_service("web"))
    assert (await s.explain("web"))["Kind"] == "service"
    assert threads and threading.main_thread() not in threads
