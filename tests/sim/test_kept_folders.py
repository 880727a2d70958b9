"""The managers' part in keeping a folder that was an anonymous volume. tests/lab has the data's."""

import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import backup_plans, services
from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.volumes import records
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import Mount, VolumeOptions
from swarm_agent.model.volume.kept_folders import FOLDER
from swarm_agent.model.volume.volume_messages import DataOrigin
from swarm_client.rules.folders import SCRATCH

from .volume_world import simulate, spec_of

VOLUME = "db.1.kept"


def keeping(spec, folder="/kept", **labels):
    mount = Mount(
        type="volume",
        source="db.{{.Task.Slot}}.kept",
        target=folder,
        volume_options=VolumeOptions(labels={FOLDER: folder}),
    )
    container = spec.task_template.container_spec
    template = replace(spec.task_template, container_spec=replace(container, mounts=[*container.mounts, mount]))
    return replace(spec, task_template=template, labels={**spec.labels, **labels})


async def declare(world, spec):
    def write(tx):
        return services.update_service(tx, "db", find(tx, Service, "db").version.index, spec, world.rng)

    return await world.store.update(write)


@pytest.mark.parametrize("seed", range(3))
def test_the_folder_and_a_new_named_volume_begin_where_the_task_ran(seed):
    async def scenario(world):
        host = await world.start("db", label="")
        [task], origins = world.live("db"), set()
        world.on_step = lambda: origins.add((it := records.by_name(world.view, VOLUME)) and (it.origin, it.copy_id))
        await world.start("busy", label="", replicas=3, on=[f"node.hostname=={host.name}"])
        await declare(world, keeping(spec_of("db", "data")))
        await world.until(lambda: records.by_name(world.view, "data") and world.info("data").hostname)
        assert world.info(VOLUME).hostname == world.info("data").hostname == host.name
        assert (DataOrigin.ANONYMOUS, task.container_id) in origins

    simulate(scenario, seed)


def test_the_task_waits_while_the_host_with_the_anonymous_volume_is_down():
    async def scenario(world):
        host = await world.start("db", label="", on=["node.hostname==host2"])
        host.reachable = False
        await world.wait(60)
        await declare(world, keeping(spec_of("db")))
        await world.until(lambda: re.search(r"host2.* down", world.reason("db")))
        await world.adopt(VOLUME, world.hosts["host1"], empty=True, force=True)
        await world.until(lambda: "host1" in world.running("db"))

    simulate(scenario)


@pytest.mark.parametrize(
    ("labels", "covered"),
    [
        ({}, {"data", "more", VOLUME}),
        ({"swarm.backup.volumes": "/0"}, {"data", VOLUME}),
        ({"swarm.backup.volumes": "/1"}, {"more"}),
        ({"swarm.backup.volumes": "/0", "swarm.backup.command": "dump"}, {"data"}),
        ({"swarm.backup.command": "dump"}, {"data", "more"}),
    ],
)
def test_a_backup_of_files_includes_the_kept_folders_inside_its_volume(labels, covered):
    async def scenario(world):
        settings = {"swarm.backup.repository": "/backups", "swarm.backup.password": "p", **labels}
        service = Service(id="s", spec=keeping(spec_of("db", "data", "more", replicas=0), "/0/inner", **settings))
        await world.store.update(lambda tx: tx.create(service))
        assert set(backup_plans.uses(world.view)) == covered

    simulate(scenario)


def test_a_scratch_folder_must_be_a_path():
    async def scenario(world):
        await world.create("db", label="")
        with pytest.raises(InvalidArgument, match=f"{SCRATCH}: 'true'"):
            await declare(world, replace(spec_of("db"), labels={SCRATCH: "/tmp, true"}))

    simulate(scenario)
