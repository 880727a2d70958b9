"""The web page of a simulated cluster: `python -m tests.simulated_page --hosts 100 --services 1000`.

Use it to develop and measure the page. The store, API and gateway are real. Hosts and containers are only objects in
the store: a loop creates each service's tasks and makes some of them fail.
"""

from __future__ import annotations

import argparse
import asyncio
import functools
import itertools
import math
import random
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from msgspec.structs import replace

from swarm_agent.manager.orchestrator.tasks import Cause, replicas_of
from swarm_agent.manager.predicates import is_live
from swarm_agent.model import times
from swarm_agent.model.objects import ContainerStatus, Endpoint, Node, Service, Task, TaskStatus
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.specs import (
    ContainerSpec,
    PortConfig,
    Replicated,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from swarm_agent.model.states import TaskState
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.webui.run import serve_one_person
from tests.unit.api.kit import SmallNode, http_engine, make_node, open_door

IMAGES = ("nginx:1.27", "redis:7", "postgres:16", "shop/api:2.4.1", "shop/worker:2.4.1")
STACKS = ("shop", "blog", "metrics", "")
numbers = itertools.count(1)


class TalkingNode(SmallNode):
    """A node that serves the samples for every host. `door` is the path of its API socket."""

    door = Path()

    async def connect_engine(self, node_id: str, *, agent: bool = False) -> socket.socket:
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        await asyncio.get_running_loop().sock_connect(sock, str(self.door))
        return sock

    @property
    def introspection(self) -> Any:
        """Fake gossip membership."""
        nodes = self.manager().store.view().all(Node)[:20]
        members = [{"Id": node.id, "State": "alive", "Heard": random.random()} for node in nodes]
        return SimpleNamespace(members=lambda: {"Members": members})

    def samples(self) -> dict[str, Any]:
        """Random samples: one hour for the host, and half an hour for up to 200 tasks."""

        def wave(middle: float, length: int = 360) -> list[int]:
            start = random.random() * 6
            return [round(middle * (1 + math.sin(start + at / 30) / 2 + random.random() / 5)) for at in range(length)]

        tasks = [task.id for task in self.manager().store.view().all(Task)][:200]
        host = {"cpu": wave(40), "memory": wave(8e8), "disk": wave(50), "net_in": wave(3e5), "net_out": wave(1e6)}
        some = {id_: {"cpu": wave(10, 180), "memory": wave(5e7, 180)} for id_ in tasks}
        return {"step": 10, "end": times.now(), "host": host, "tasks": some}


def new_id(kind: str) -> str:
    """A new id with 25 characters, like the cluster's real ids."""
    return f"{kind}{next(numbers):0{25 - len(kind)}d}"


def new_service(number: int) -> Service:
    """A service with one to five replicas."""
    name = f"{('web', 'cache', 'db', 'api', 'worker')[number % 5]}{number}"
    stack = STACKS[number % len(STACKS)]
    labels = {"com.docker.stack.namespace": stack} if stack else {}
    if number == 0:
        labels["note"] = "<script>alert(1)</script>"
    spec = ServiceSpec(
        name=f"{stack}_{name}" if stack else name,
        labels=labels,
        task_template=TaskSpec(container_spec=ContainerSpec(image=IMAGES[number % len(IMAGES)])),
        mode=ServiceMode(replicated=Replicated(replicas=1 + number % 5)),
    )
    port = PortConfig(protocol="tcp", target_port=80, published_port=30000 + number, publish_mode="ingress")
    return Service(id=new_id("svc"), spec=spec, endpoint=Endpoint(ports=[port] if number % 3 == 0 else []))


def new_task(service: Service, slot: int, node: Node, cause: str) -> Task:
    """A running task."""
    status = TaskStatus(
        timestamp=times.now(),
        state=TaskState.RUNNING,
        message="started",
        container_status=ContainerStatus(container_id=f"{random.getrandbits(256):064x}", pid=1),
    )
    return Task(
        id=new_id("task"),
        service_id=service.id,
        service_name=service.spec.name,
        service_labels=service.spec.labels,
        slot=slot,
        node_id=node.id,
        spec=service.spec.task_template,
        status=status,
        desired_state=TaskState.RUNNING,
        cause=cause,
    )


def tend(tx: Tx, rng: random.Random, service_id: str) -> None:
    """Reconcile a service's tasks with its spec."""
    service = tx.get(Service, service_id)
    hosts = [node for node in tx.all(Node) if node.status.state == "ready" and node.spec.availability == "active"]
    tasks = [task for task in tx.find(Task, service_id=service_id) if is_live(task)]
    if service is None:
        for task in tasks:
            tx.delete(Task, task.id)
        return
    wanted = replicas_of(service)
    for task in tasks:
        node = tx.get(Node, task.node_id)
        lost = node is None or node not in hosts
        if lost or task.slot > wanted or task.spec != service.spec.task_template:
            state = TaskState.RUNNING if lost else TaskState.SHUTDOWN
            tx.update(replace(task, desired_state=TaskState.SHUTDOWN, status=replace(task.status, state=state)))
            if task.slot <= wanted and hosts:
                tx.create(new_task(service, task.slot, rng.choice(hosts), Cause.NODE_LOST if lost else Cause.UPDATE))
    for slot in {*range(1, wanted + 1)} - {task.slot for task in tasks}:
        if hosts:
            tx.create(new_task(service, slot, rng.choice(hosts), Cause.SCALE))


def fail_one(tx: Tx, rng: random.Random) -> None:
    """Replace a random task by a new one."""
    tasks = [task for task in tx.all(Task) if is_live(task)]
    if not tasks:
        return
    task = rng.choice(tasks)
    service = tx.get(Service, task.service_id)
    node = tx.get(Node, task.node_id)
    if service is None or node is None:
        return
    status = replace(task.status, state=TaskState.FAILED, err="task: non-zero exit (1)", timestamp=times.now())
    tx.update(replace(task, desired_state=TaskState.SHUTDOWN, status=status))
    tx.create(new_task(service, task.slot, node, Cause.RESTART))


def parts(items: list[Service], size: int = 100) -> Iterator[list[Service]]:
    """Split the items into lists of at most `size`."""
    return (items[start : start + size] for start in range(0, len(items), size))


async def fill(store: Store, hosts: int, services: int, rng: random.Random) -> None:
    """Make nodes, services and tasks."""
    nodes = []
    for number in range(2, hosts + 1):
        node = make_node(new_id("node"), f"host{number}", role="manager" if number < 4 else "worker")
        if node.manager_status is not None:
            node = replace(node, manager_status=replace(node.manager_status, leader=False))
        nodes.append(node)
    await store.update(lambda tx: [tx.create(node) for node in nodes])
    for some in parts([new_service(number) for number in range(services)]):
        await store.update(lambda tx, some=some: [tx.create(service) for service in some])  # type: ignore[misc]
        await store.update(lambda tx, some=some: [tend(tx, rng, service.id) for service in some])  # type: ignore[misc]


async def live(store: Store, rng: random.Random, rate: float) -> None:
    """React to changes, and let `rate` tasks fail each second."""
    last = store.view()
    while True:
        await asyncio.sleep(1 / rate if rate else 0.5)
        if rate:
            await store.update(lambda tx: fail_one(tx, rng))
        view = store.view()
        if view.index != last.index:
            for service_id in {service.id for service in view.all(Service)} | {
                task.service_id for task in view.all(Task)
            }:
                await store.update(lambda tx, id_=service_id: tend(tx, rng, id_))  # type: ignore[misc]
            last = store.view()


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hosts", type=int, default=100)
    parser.add_argument("--services", type=int, default=1000)
    parser.add_argument("--port", type=int, default=7081)
    parser.add_argument("--failures", type=float, default=0.2, help="tasks that fail each second")
    parser.add_argument("--view", action="store_true")
    arguments = parser.parse_args()
    rng = random.Random(1)
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder)
        async with http_engine(home / "engine.sock"), open_door(home, home / "engine.sock", TalkingNode()) as door:
            TalkingNode.door = door.path
            await door.node.init(InitRequest())
            await fill(door.store, arguments.hosts, arguments.services, rng)
            living = asyncio.create_task(live(door.store, rng, arguments.failures))
            say = functools.partial(print, flush=True)
            await serve_one_person(door.path, arguments.port, view=arguments.view, say=say)
            living.cancel()


if __name__ == "__main__":
    asyncio.run(main())
