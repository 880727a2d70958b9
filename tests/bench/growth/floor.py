"""Measures what the leader needs for a task without TLS, sockets, heartbeats, raft and disk.

    .venv/bin/python -m tests.bench.growth.floor [--nodes 1000] [--tasks 30]

The store and all control loops are real. The nodes are queues in the same process, and report only RUNNING. No faster
transport can take a real leader above the resulting rate.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import random
import time

from swarm_agent.manager.counts import Counts
from swarm_agent.manager.leader import Leader
from swarm_agent.model.base import decode
from swarm_agent.model.objects import Cluster, Node, Service, TaskStatus, Version
from swarm_agent.model.session import Assignments, Statuses, TaskStatusUpdate, decode_to_node
from swarm_agent.model.specs import ContainerSpec, Replicated, ServiceMode, ServiceSpec, SwarmSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.node.manager_role import GC_THRESHOLDS
from tests.memory_store import memory_store
from tests.support.waiting import until
from tests.unit.manager.dispatcher_world import Peer

PATIENT = decode(SwarmSpec, b'{"Dispatcher": {"HeartbeatPeriod": 3600000000000}}')
RUNNING = TaskStatus(state=TaskState.RUNNING)
POLL = 0.05


class InstantNode(Peer):
    """A node whose tasks run as soon as it gets them."""

    async def send(self, data: bytes) -> None:
        message = decode_to_node(data)
        if isinstance(message, Assignments) and message.tasks:
            self.say(Statuses(updates=[TaskStatusUpdate(task.id, RUNNING) for task in message.tasks]))


async def measure(nodes: int, tasks: int) -> float:
    """The CPU seconds from the creation of a service until all its tasks are RUNNING."""
    store = memory_store()
    counts = Counts(store, lambda: True)
    await store.update(lambda tx: tx.create(Cluster(id="cluster", spec=PATIENT)))
    leader = Leader(store, rng=random.SystemRandom())
    await leader.start()
    for number in range(nodes):
        node = Node(id=f"node{number}")
        await store.update(lambda tx, node=node: tx.create(node))  # type: ignore[misc]
        InstantNode(leader.dispatcher, node.id).hello(node.id)
    await asyncio.sleep(1)
    spec = ServiceSpec(
        name="grown",
        task_template=TaskSpec(container_spec=ContainerSpec(image="any")),
        mode=ServiceMode(replicated=Replicated(replicas=tasks)),
    )
    began = time.process_time()
    await store.update(lambda tx: tx.create(Service(id="grown", spec=spec, spec_version=Version(index=1))))
    await until(lambda: counts.tasks[TaskState.RUNNING] >= tasks, 3600, POLL)  # a subscriber would add to the cost
    used = time.process_time() - began
    await leader.stop()
    return used


def main() -> None:
    parser = argparse.ArgumentParser(prog="floor", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--tasks", type=int, default=30, help="tasks a node")
    options = parser.parse_args()
    gc.set_threshold(*GC_THRESHOLDS)
    tasks = options.nodes * options.tasks
    used = asyncio.run(measure(options.nodes, tasks))
    print(f"{tasks:,} tasks: {used:.2f} s of CPU time, {tasks / used:,.0f} tasks/s")


if __name__ == "__main__":
    main()
