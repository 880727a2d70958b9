"""What a project keeps from Compose: its server behind `host-gateway`, its containers' data, and its tools."""

import pytest

from swarm_agent.model.objects import Node, Service, Task, TaskStatus
from swarm_agent.model.states import TaskState

from .test_history import shop  # noqa: F401

# ruff: noqa: F811


@pytest.mark.parametrize(("constraints", "is_fixed"), [([], True), (["node.platform.os==linux"], False)])
async def test_host_gateway_stays_the_same_server(shop, constraints, is_fixed):
    await shop.deploy(1, extra_hosts=["server:host-gateway"], deploy={"placement": {"constraints": constraints}})
    assert any(it.startswith("node.hostname==") for it in shop.spec().task_template.placement.constraints) == is_fixed


async def test_a_plan_names_the_data_that_a_new_container_lacks(shop):
    def start_task(tx):
        service = tx.by_name(Service, "shop_web")
        status = TaskStatus(state=TaskState.RUNNING, own_data=["/app/shop.db"])
        own = {"service_id": service.id, "service_labels": service.spec.labels, "spec": service.spec.task_template}
        tx.create(Task(id="t", slot=1, node_id=tx.all(Node)[0].id, status=status, desired_state=status.state, **own))

    await shop.deploy(1)
    await shop.door.store.update(start_task)
    assert "shop.db" not in await shop("deploy --dry-run") + await shop("restart")
    shop.write(2)
    assert "shop_web gets a new container, without /app/shop.db" in await shop("deploy --dry-run")


async def test_a_tool_names_the_deployment_that_its_dependency_needs(shop):
    helper = {"image": "helper:1", "restart": "always", "profiles": ["tools"]}
    await shop.deploy(1, {"helper": helper, "dump": {**helper, "restart": "no", "depends_on": ["helper"]}})
    assert "run `swarm --profile tools deploy helper`" in await shop("run dump", code=1)
    await shop("--profile tools deploy helper")
