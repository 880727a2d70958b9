"""Counts what the creation of a service costs a leader, from the API's handler to the last control loop."""

import asyncio
import json
import random
import sys
from collections import Counter
from types import SimpleNamespace

from swarm_agent.api.calls import handle
from swarm_agent.api.message import Request
from swarm_agent.identity.addresses import Resolved
from swarm_agent.manager.control import levels
from swarm_agent.manager.leader import Leader
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.requests import InitRequest
from swarm_agent.node import bootstrap
from tests.memory_store import memory_store
from tests.sim import virtual_time

MOST_CALLS = 530
"""About a tenth above the count. Raise it only for work that every service needs."""

INLINED = ("<listcomp>", "<dictcomp>", "<setcomp>")  # these are no calls from Python 3.12 on
SETTLE = 0.01  # virtual seconds; longer than the allocator's debounce


async def create_service(store, name):
    spec = {"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "app"}}, "Mode": {"Replicated": {"Replicas": 0}}}
    headers = {"content-type": "application/json"}
    request = Request(method="POST", path="/services/create", headers=headers, body=json.dumps(spec).encode())
    response = await handle(SimpleNamespace(store=store, gossip_port=7946), request)
    assert response.status == 201, response.body
    await asyncio.sleep(SETTLE)


async def count_calls(store, name):
    """Create a service, and count the calls of the product's functions by name."""
    calls = Counter()

    def count(frame, event, _argument):
        is_ours = frame.f_globals.get("__name__", "").startswith(("swarm_agent.", "swarm_client."))
        if event == "call" and is_ours and frame.f_code.co_name not in INLINED:
            calls[frame.f_code.co_qualname] += 1

    await asyncio.sleep(0.317)  # lets resting loops end their pause
    entries = len(store.proposer.entries)
    sys.setprofile(count)
    try:
        await create_service(store, name)
    finally:
        sys.setprofile(None)
    assert len(store.proposer.entries) == entries + 1
    return calls


async def count_beside_other_services():
    store, rng = memory_store(), random.Random(1)
    where = Resolved("127.0.0.1", 2377, "127.0.0.1", 2377, "127.0.0.1")
    await store.update(bootstrap.begin(bootstrap.with_defaults(InitRequest()), where, "leader", rng).change)
    await store.update(lambda tx: levels.raise_to(tx, CURRENT))
    leader = Leader(store, rng=rng, clock=virtual_time.clock)
    await leader.start()
    try:
        for number in range(100):
            await create_service(store, f"other{number}")
        # The smaller count of each function leaves out what a timer has caused.
        return await count_calls(store, "web") & await count_calls(store, "db")
    finally:
        await leader.stop()


def test_a_new_service_wakes_only_orchestrator_and_allocator_and_reads_no_other_service():
    calls = virtual_time.run(count_beside_other_services())
    assert {name for name in calls if name.endswith(".reconcile")} == {"KeyLoop.reconcile", "CoreLoop.reconcile"}
    assert calls.total() <= MOST_CALLS, calls.most_common(20)
