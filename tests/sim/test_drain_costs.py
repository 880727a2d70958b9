"""The prediction of a drain, beside what the control loops do when that host is drained."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.manager.loss.drain import predict
from swarm_agent.model.host import reboots
from swarm_agent.model.objects import Node
from swarm_agent.model.specs import Mount

from .test_loss import random_spec
from .virtual_time import clock
from .volume_world import simulate, spec_of


async def create(world, spec):
    await world.store.update(lambda tx: services.create_service(tx, spec, world.rng))


def predict_drain(world, host):
    objects = [one for kind in world.snapshot().values() for one in kind]
    return predict(objects, clock(), world.view.get(Node, host.node_id))


@pytest.mark.parametrize("seed", range(25))
def test_exactly_the_predicted_services_stop(seed):
    async def scenario(world):
        victim = world.rng.choice(list(world.hosts.values()))
        names = [f"s{number}" for number in range(8)]
        for at, name in enumerate(names):
            await create(world, random_spec(world.rng, name, names[:at]))
        await create(world, spec_of("pinned", "pinned", on=[f"node.hostname=={victim.name}"]))
        await world.wait(30)
        running = {name for name in [*names, "pinned"] if world.running(name)}
        told = {one.name for one in predict_drain(world, victim) if one.kind == "service"}
        await world.set_node(victim, availability="drain")
        await world.wait(180)
        assert "pinned" in told and told == {name for name in running if not world.running(name)}

    simulate(scenario, seed)


@pytest.mark.parametrize(
    ("mount", "label", "is_lost"),
    [
        (Mount(type="bind", source="/srv/files", target="/files"), "", True),
        (Mount(type="bind", source="/srv/files", target="/files"), "local", False),
        (Mount(type="bind", source="/srv/files", target="/files", read_only=True), "", False),
        (Mount(type="bind", source="/var/run/docker.sock", target="/sock"), "", False),
        (Mount(type="volume", source="loose-{{.Task.Slot}}", target="/files"), "", True),
        (Mount(type="volume", source="loose-{{.Task.Slot}}", target="/files", read_only=True), "", False),
        (Mount(type="volume", source="kept", target="/files"), "managed", False),
    ],
)
@pytest.mark.parametrize("is_rebooting", [False, True])
def test_a_task_that_would_move_without_its_data_is_named(mount, label, is_lost, is_rebooting):
    async def scenario(world):
        await world.label_cluster({"swarm.volumes": "local"})  # a service without a label stays unmanaged
        spec = spec_of("app", label=label, replicas=1 if label == "managed" else 2)
        container = replace(spec.task_template.container, mounts=[mount])
        await create(world, replace(spec, task_template=replace(spec.task_template, container_spec=container)))
        await world.wait(30)
        host = world.hosts[world.running("app")[0]]
        if is_rebooting:
            await world.set_node(host, availability="pause", labels={reboots.LABEL: "boot"})
            await world.wait(60)
            assert not is_lost or host.name not in world.running("app")
            host.power_off()
            await world.wait(60)
        found = predict_drain(world, host)
        assert [(one.kind, one.name) for one in found] == [("data", "app")] * is_lost

    simulate(scenario)


def test_a_pinned_service_cannot_follow_a_volume_that_it_borrows():
    async def scenario(world):
        await world.start("owner", "data", stack="one")
        host = world.hosts[world.running("owner")[0]]
        guest = spec_of("guest", label="", on=[f"node.hostname=={host.name}"], stack="two")
        mount = Mount(type="volume", source="data", target="/data", read_only=True)
        container = replace(guest.task_template.container, mounts=[mount])
        await create(world, replace(guest, task_template=replace(guest.task_template, container_spec=container)))
        await world.wait(30)
        told = {one.name for one in predict_drain(world, host)}
        await world.set_node(host, availability="drain")
        await world.wait(180)
        assert "guest" in told and told == {name for name in ("owner", "guest") if not world.running(name)}

    simulate(scenario)
