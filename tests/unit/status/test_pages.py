"""The pages of one service and one host, and a service as a compose file."""

from __future__ import annotations

import time

import pytest
import yaml
from msgspec.structs import replace

from swarm_agent.manager.explain import ClusterFacts, explain
from swarm_agent.manager.orchestrator.tasks import Cause
from swarm_agent.model.objects import Endpoint, Network, Service, Task, TaskStatus, UpdateStatus, Version
from swarm_agent.model.specs import (
    ContainerSpec,
    EndpointSpec,
    FileTarget,
    HealthConfig,
    Limits,
    Mount,
    NetworkAttachmentConfig,
    NetworkSpec,
    Placement,
    PortConfig,
    Replicated,
    ResourceRequirements,
    SecretReference,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
)
from swarm_agent.model.states import TaskState
from swarm_agent.status.compose import compose
from swarm_agent.status.schema import ServicePage
from swarm_agent.status.service_page import HISTORY, service_page
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from tests.memory_store import memory_store
from tests.unit.api.kit import make_node
from tests.unit.status import kit

PORT = PortConfig(protocol="tcp", target_port=80, published_port=8080, publish_mode="ingress")
SPEC = ServiceSpec(
    name="shop_web",
    labels={"com.docker.stack.namespace": "shop", "note": "<script>alert('yes')</script>", "on": "no"},
    mode=ServiceMode(replicated=Replicated(replicas=2)),
    endpoint_spec=EndpointSpec(ports=[PORT]),
    update_config=UpdateConfig(parallelism=2, delay=90_000_000_000, order="start-first"),
    task_template=TaskSpec(
        container_spec=ContainerSpec(
            image="nginx:1.27@sha256:abc",
            args=["-c", "echo: 'a'\n# b"],
            env=["PASSWORD=secret=1", "EMPTY="],
            mounts=[Mount(type="volume", source="data", target="/data", read_only=True)],
            secrets=[SecretReference(secret_name="key", file=FileTarget(name="/run/key"))],
            healthcheck=HealthConfig(test=["CMD", "true"], interval=1_500_000_000),
        ),
        networks=[NetworkAttachmentConfig(target="net1", aliases=["web"])],
        placement=Placement(constraints=["node.role==worker"]),
        resources=ResourceRequirements(limits=Limits(nano_cpus=500_000_000, memory_bytes=2**26)),
    ),
)


async def page_of(*objects: object, redact: bool = False) -> ServicePage:
    """The page of the service among the objects."""
    store = memory_store()
    await store.update(lambda tx: [tx.create(obj) for obj in objects])
    view, facts = store.view(), ClusterFacts(store.view())
    (service,) = view.all(Service)
    return service_page(view, facts, service, [], now=time.time_ns(), redact=redact)


async def test_a_service_is_exported_as_a_valid_compose_file() -> None:
    store = memory_store()
    await store.update(lambda tx: tx.create(Network(id="net1", spec=NetworkSpec(name="shop_front"))))
    document = yaml.safe_load(compose(store.view(), Service(id="s", spec=SPEC)))
    web = document["services"]["shop_web"]
    assert web["image"] == "nginx:1.27"
    assert web["command"] == ["-c", "echo: 'a'\n# b"]
    assert web["environment"] == {"PASSWORD": "secret=1", "EMPTY": ""}
    assert web["networks"] == {"shop_front": {"aliases": ["web"]}}
    assert web["ports"] == [{"target": 80, "published": 8080}]
    assert web["secrets"] == [{"source": "key", "target": "/run/key"}]
    assert web["healthcheck"] == {"test": ["CMD", "true"], "interval": "1s500ms"}
    assert web["deploy"] == {
        "replicas": 2,
        "labels": {"note": "<script>alert('yes')</script>", "on": "no"},
        "placement": {"constraints": ["node.role==worker"]},
        "resources": {"limits": {"cpus": "0.5", "memory": 2**26}},
        "update_config": {"parallelism": 2, "delay": "1m30s", "order": "start-first"},
    }
    assert document["networks"] == {"shop_front": {"external": True}}
    hidden = compose(store.view(), Service(id="s", spec=SPEC), redact=True)
    assert "secret=1" not in hidden
    assert "PASSWORD" in hidden
    assert "echo" not in hidden
    assert "alert" not in hidden


async def test_a_service_page_shows_slot_history_and_update_progress() -> None:
    old, new = Version(index=1), Version(index=2)
    before = replace(SPEC.task_template, force_update=1)
    service = Service(
        id="s",
        spec=SPEC,
        previous_spec=SPEC,
        spec_version=new,
        endpoint=Endpoint(ports=[PORT]),
        update_status=UpdateStatus(state="updating", message="update in progress", started_at="2026-01-01T00:00:03Z"),
    )

    def task(id_: str, slot: int, state: TaskState, desired: TaskState, *, fresh: bool) -> Task:
        return Task(
            id=id_,
            service_id="s",
            slot=slot,
            node_id="n1",
            status=TaskStatus(state=state, message="starting"),
            desired_state=desired,
            spec=SPEC.task_template if fresh else before,
            spec_version=new if fresh else old,
            cause=Cause.UPDATE if fresh else Cause.SCALE,
            endpoint=Endpoint(spec=SPEC.endpoint_spec),
            service_labels=SPEC.labels,
        )

    page = await page_of(
        service,
        make_node("n1", "host1"),
        task("a1", 1, TaskState.SHUTDOWN, TaskState.SHUTDOWN, fresh=False),
        task("a2", 1, TaskState.STARTING, TaskState.RUNNING, fresh=True),
        task("b1", 2, TaskState.RUNNING, TaskState.RUNNING, fresh=False),
    )
    assert [[one.id for one in slot.tasks] for slot in page.slots] == [["a2", "a1"], ["b1"]]
    assert page.slots[0].tasks[0].cause == "an update replaced the previous task"
    assert page.update is not None
    assert (page.update.done, page.update.total) == (0, 2)
    assert page.update.waits_for == "starting on node host1, in state starting (starting)"
    assert page.can_roll_back
    assert page.reach == ["http://10.1.1.1:8080", "shop_web on network net1"]


async def test_a_slot_keeps_its_running_task_among_many_failed_ones() -> None:
    service, task = kit.running("web", "n1")
    status = replace(task.status, state=TaskState.FAILED)
    failed = [replace(task, id=f"z{it}", desired_state=TaskState.SHUTDOWN, status=status) for it in range(HISTORY)]
    [slot] = (await page_of(service, task, *failed)).slots
    assert task.id in [one.id for one in slot.tasks]


@pytest.mark.parametrize(
    ("state", "message", "fact"),
    [
        ("rollback_completed", "rollback completed", "rollback completed"),
        ("rollback_started", "manually requested rollback", "rollback started: manually requested rollback"),
        ("paused", "update paused because it failed", "update paused because it failed"),
        ("updating", "update in progress", "update in progress"),
        ("rollback_paused", "", "rollback paused"),
    ],
)
def test_an_explanation_says_the_state_of_an_update_once_and_in_words(state: str, message: str, fact: str) -> None:
    service = Service(id="s", spec=SPEC, update_status=UpdateStatus(state=state, message=message))
    assert explain(ClusterFacts(memory_store().view()), service, 0).facts[1] == fact


@pytest.mark.parametrize("value", ["1e3", "0o7", "y", "no", "1:20", "null", ""])
def test_a_compose_file_quotes_text_that_yaml_could_read_as_another_type(value: str) -> None:
    container = replace(SPEC.task_template.container_spec, env=[f"VALUE={value}"])
    spec = replace(SPEC, task_template=replace(SPEC.task_template, container_spec=container))
    assert f"VALUE: '{value}'\n" in compose(memory_store().view(), Service(id="s", spec=spec))


def test_a_compose_file_declares_its_volumes_and_escapes_dollar_signs() -> None:
    container = replace(SPEC.task_template.container_spec, env=["PASSWORD=pa$word"], args=["echo $HOSTNAME"])
    spec = replace(SPEC, task_template=replace(SPEC.task_template, container_spec=container))
    text = compose(memory_store().view(), Service(id="s", spec=spec))
    request = Request(["/copy.yml"], "/", "copy", stack_file=True, read=lambda path: text.encode())
    web = translate_project(load_project(request, Findings())).desired["services"]["shop_web"]
    assert (web["env"], web["args"]) == ({"PASSWORD": "pa$word"}, ["echo $HOSTNAME"])
    assert [mount["source"] for mount in web["mounts"]] == ["data"]
