"""What an old version's routes keep, and when a route moves to another service."""

import random

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.model.objects import AnswerCheck, CheckState, Service, TaskStatus, UpdateStatus
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.states import TaskState

COMPOSE = {"swarm.task.compose": "true", "com.docker.stack.namespace": "shop"}
V2 = {"ContainerSpec": {"Image": "web:2"}}


async def run_task(cluster, name):
    def create(tx):
        task = new_task(tx.by_name(Service, name), name, tx.now)
        tx.create(replace(task, status=TaskStatus(state=TaskState.RUNNING)))

    await cluster.store.update(create)


async def change(cluster, name, **fields):
    await cluster.store.update(lambda tx: tx.update(replace(tx.by_name(Service, name), **fields)))


@pytest.fixture
async def web(cluster):
    await cluster.add_router()
    await cluster.secret("staff", f"ann:$2y$05${'a' * 53}")
    assert (await cluster.declare("web", {"host": "a.test", "basic_auth": "staff", **COMPOSE}))[0] == 201
    await run_task(cluster, "web")
    await cluster.new_certificate("a.test")


async def test_the_old_routes_keep_their_users_and_certificate_until_the_update_completes(cluster, web):
    await cluster.declare("web", {"host": "b.test", **COMPOSE}, TaskTemplate=V2)
    await cluster.settle()
    assert [(route.host, len(route.users)) for route in cluster.table.routes] == [("a.test", 1)]
    assert cluster.served("a.test") and cluster.record("b.test").chain
    assert cluster.route("b.test").state == "pending"
    assert (await cluster.door.call("DELETE", "/secrets/staff"))[0] == 400
    await change(cluster, "web", update_status=UpdateStatus(state="completed", completed_at="2027-01-01T00:00:00Z"))
    assert cluster.served("b.test") and cluster.table.withheld == ("web",)
    assert (await cluster.door.call("DELETE", "/secrets/staff"))[0] == 204


@pytest.mark.parametrize("last_update", ["completed", "rollback_completed"])
async def test_a_route_goes_to_its_taker_after_the_check_and_returns_at_its_removal(cluster, web, last_update):
    await change(cluster, "web", update_status=UpdateStatus(state=last_update))
    spec = {"Name": "app", "Labels": {"swarm.http.host": "a.test", **COMPOSE}, "TaskTemplate": V2}
    taker, rng = msgspec.convert(spec, ServiceSpec), random.Random(1)
    await cluster.door.store.update(lambda tx: services.create_service(tx, taker, rng, shares_routes=True))
    await cluster.settle()
    assert cluster.table.routes[0].service_name == "web"
    await run_task(cluster, "app")
    for state, owner in ((CheckState.CHECKING, "web"), (CheckState.FAILED, "web"), (CheckState.PASSED, "app")):
        await change(cluster, "app", answer_check=AnswerCheck(state=state))
        assert cluster.table.routes[0].service_name == owner
    await cluster.door.call("DELETE", "/services/app")
    assert cluster.table.routes[0].service_name == "web"
