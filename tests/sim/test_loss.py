"""The prediction of a host's loss, beside what the control loops do when that host loses power."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.manager.loss.report import predict
from swarm_agent.model.objects import ManagerStatus, Node, NodeStatus
from swarm_agent.model.specs import Global, NodeSpec, Placement, ServiceMode

from .virtual_time import clock
from .volume_world import simulate, spec_of

MANAGER = Node(
    id="manager", status=NodeStatus(state="ready"), manager_status=ManagerStatus(), spec=NodeSpec(availability="drain")
)


def random_spec(rng, name, earlier):
    replicas = rng.randint(1, 3)
    spec = rng.choice(
        [
            spec_of(name, label="", replicas=replicas),
            spec_of(name, label="", replicas=replicas, restart="none"),
            spec_of(name, label="", replicas=replicas, on=[f"node.hostname{rng.choice('=!')}=host{rng.randint(1, 3)}"]),
            spec_of(name, label="", mode=ServiceMode(global_=Global())),
            spec_of(name, name),
            spec_of(name, name + "-{{.Task.Slot}}", replicas=replicas),
        ]
    )
    if rng.random() < 0.3 and spec.mode.replicated:
        spec = replace(spec, task_template=replace(spec.task_template, placement=Placement(max_replicas=1)))
    needs = {"swarm.task.depends_on": rng.choice(earlier)} if earlier and rng.random() < 0.5 else {}
    return replace(spec, labels=spec.labels | needs)


@pytest.mark.parametrize("seed", range(25))
def test_each_service_ends_with_the_predicted_number_of_tasks(seed):
    async def scenario(world):
        names = [f"s{number}" for number in range(8)]
        for at, name in enumerate(names):
            spec = random_spec(world.rng, name, names[:at])
            await world.store.update(lambda tx, spec=spec: services.create_service(tx, spec, world.rng))
        await world.wait(30)
        victim, state = world.rng.choice(list(world.hosts.values())), world.snapshot()
        objects = [MANAGER, *(one for kind in state.values() for one in kind)]
        [loss] = predict(objects, {}, clock(), only=world.view.get(Node, victim.node_id)).hosts
        told = {one.name: one.tasks for one in loss.findings if one.kind == "service"}
        assert told.keys() == {name for name in names if victim.name in world.running(name)}
        assert all(one.remedy and one.cost for one in loss.findings if one.severity != "ok")
        expected = {name: len(world.running(name)) for name in names} | told
        victim.power_off()
        await world.wait(60)
        assert {name: len(world.running(name)) for name in names} == expected

    simulate(scenario, seed)
