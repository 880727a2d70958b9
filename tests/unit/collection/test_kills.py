"""A command that has had a task killed says so: the commands against the agent's API."""

import asyncio
import time
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from swarm_agent.model.objects import Node, ObservedEnd, Service, Task, TaskStatus
from swarm_agent.model.specs import ContainerSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND
from swarm_client.api.client import Client
from swarm_client.deploy.deployment import Deployment
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.run import remove_stack
from swarm_client.resources import kills
from swarm_client.rules.findings import Consent

from .test_history import shop  # noqa: F401

# ruff: noqa: F811
KILLED = TaskStatus(state=TaskState.SHUTDOWN, end=ObservedEnd(killed=True))


def stop_a_task_with_the_next_change(shop, stack="shop", grace=10):
    """The task is killed half a second after the change, when the rollout is over."""
    store, killers = shop.door.store, []
    task = Task(
        id="t" * 25,
        service_id="s" * 25,
        service_name=f"{stack}_web",
        service_labels={"com.docker.stack.namespace": stack},
        node_id=next(iter(store.view().all(Node))).id,
        spec=TaskSpec(container_spec=ContainerSpec(stop_grace_period=grace * SECOND)),
        stop_cause="deployment",
        status=TaskStatus(state=TaskState.RUNNING),
    )

    async def kill():
        await store.update(lambda tx: tx.create(task))
        await asyncio.sleep(0.5)
        await store.update(lambda tx: tx.update(replace(tx.get(Task, task.id), status=KILLED)))

    def notice(changes):
        if not killers and any(change.kind is Service for change in changes):
            killers.append(asyncio.create_task(kill()))

    store.subscribe(notice)


@pytest.mark.parametrize("command", ["deploy", "restart", "stop", "scale web=0", "rollback --yes", "down"])
async def test_each_command_names_the_service_once(shop, command):
    await shop.deploy(1)
    await shop.deploy(2)
    shop.write(3)
    stop_a_task_with_the_next_change(shop)
    assert (await shop(command)).count("a task of shop_web was killed, because it did not exit within 10 s") == 1
    assert "killed" not in await shop.deploy(4)


def delay_the_question_for_kills(monkeypatch, seconds):
    get = Client.get

    def get_late(client, path, **query):
        time.sleep(seconds if path == kills.PATH else 0)
        return get(client, path, **query)

    monkeypatch.setattr(Client, "get", get_late)


@pytest.mark.parametrize("latency", [0, 0.3])
async def test_the_removal_of_a_stack_by_its_module_names_the_service(shop, monkeypatch, latency):
    await shop.deploy(1)
    stop_a_task_with_the_next_change(shop)
    delay_the_question_for_kills(monkeypatch, latency)
    nothing = Desired("shop", stack_file=True)
    removal = Deployment(Client(str(shop.door.path)), nothing, Options(prune=True), Consent(), Mock())
    await asyncio.to_thread(remove_stack, removal)
    assert "a task of shop_web was killed" in "".join(removal.outcome.warnings)


@pytest.mark.parametrize("other", [{"stack": "blog"}, {"grace": 0}])
async def test_another_stacks_kill_and_a_wanted_one_are_no_news(shop, other):
    await shop.deploy(1)
    stop_a_task_with_the_next_change(shop, **other)
    assert "killed" not in await shop("restart")
