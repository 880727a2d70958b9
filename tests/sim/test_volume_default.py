"""Services without the label, as from a stack file or `docker service create`. The world checks each write."""

import contextlib

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.manager.volumes import records
from swarm_agent.model import levels
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument
from swarm_agent.model.objects import FeatureLevel, Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import Driver, Global, Mount, ServiceMode, VolumeOptions
from swarm_agent.model.volume.volume_labels import LABEL
from swarm_agent.model.volume.volumes import Volume
from swarm_client.rules.levels import OLDEST

from .test_volume_rule import simulated
from .volume_world import simulate, spec_of

EVERYWHERE = ServiceMode(global_=Global())


async def set_level(world, level):
    await world.store.update(lambda tx: tx.update(replace(tx.get(FeatureLevel, FeatureLevel.ID), level=level)))


def list_containers(world):
    return {container for host in world.hosts.values() for container in host.containers}


async def drain(world, host, service="db"):
    await world.set_node(host, availability="drain")
    await world.until(lambda: world.running(service) not in ([], [host.name]))
    await world.wait(3)


@simulated
async def test_a_drain_takes_the_data_along(world):
    await drain(world, await world.start("db", "data", label=""))
    assert [world.info("data").hostname] == world.running("db")


@simulated
async def test_the_task_waits_for_its_lost_host(world):
    host = await world.start("db", "data", label="")
    host.power_off()
    await world.wait(60)
    assert not world.running("db") and "down" in world.reason("db")


@simulated
async def test_the_same_file_again_changes_and_restarts_nothing(world):
    created = await world.create("db", "data", label="")
    await world.until(lambda: world.running("db"))
    before = list_containers(world)
    updated = await world.update("db", "data", label="")
    await world.wait(10)
    assert (updated.spec, list_containers(world)) == (created.spec, before)


@simulated
async def test_the_task_finds_the_host_that_has_its_volume(world):
    world.hosts["host3"].disk.data["data"] = world.writes["data"] = 7
    assert (await world.start("db", "data", label="")).name == "host3"


@simulated
async def test_the_label_local_starts_the_task_elsewhere_as_swarm_does(world):
    world.unchecked.add("data")
    host = await world.start("db", "data", label="local")
    await drain(world, host)
    assert records.by_name(world.view, "data") is None and "data" in host.disk.data


@simulated
async def test_a_second_replica_needs_a_choice_and_local_is_one(world):
    host = await world.start("db", "data", label="")
    with pytest.raises(InvalidArgument, match=r"2 tasks .*=shared.*=local"):
        await world.update("db", "data", label="", replicas=2)
    world.unchecked.add("data")
    before = list_containers(world)
    await world.update("db", "data", label="local", replicas=2)
    await world.until(lambda: len(set(world.running("db"))) == 2)
    assert records.by_name(world.view, "data") is None and before < list_containers(world) and host.disk.data["data"]


@simulated
async def test_local_releases_no_volume_that_another_service_needs(world):
    host = await world.start("db", "data", label="")
    await world.start("reader", "data:ro", label="")
    await world.update("reader", "data:ro", label="local")
    await drain(world, host)
    assert world.info("data").state == "ready"


@simulated
async def test_a_stopped_service_is_decided_when_it_starts(world):
    assert LABEL not in (await world.create("db", "data", label="", replicas=0)).spec.labels
    assert (await world.update("db", "data", label="")).spec.labels[LABEL] == "managed"
    assert (await world.update("db", "data", label="", replicas=0)).spec.labels[LABEL] == "managed"


@pytest.mark.parametrize(
    "mount",
    [
        Mount(type="volume", source="certs", target="/d", read_only=True),
        Mount(type="volume", source="of-{{.Node.ID}}", target="/d"),
        Mount(type="volume", source="far", target="/d", volume_options=VolumeOptions(driver_config=Driver(name="efs"))),
        Mount(type="volume", target="/d"),
    ],
)
def test_other_mounts_get_no_label(mount):
    async def scenario(world):
        spec = spec_of("app", label="")
        container = replace(spec.task_template.container, mounts=[mount])
        spec = replace(spec, task_template=replace(spec.task_template, container_spec=container))
        return await world.store.update(lambda tx: services.create_service(tx, spec, world.rng))

    assert LABEL not in simulate(scenario).spec.labels


@simulated
async def test_a_volume_that_the_hosts_define_with_options_binds_no_task(world):
    world.unchecked.add("data")
    for host in world.hosts.values():
        host.disk.external.add("data")
        host.disk.data["data"] = 0
    host = await world.start("db", "data", label="")
    host.power_off()
    await world.until(lambda: world.running("db"))


@simulated
async def test_readers_that_are_declared_with_the_writer_wait_for_its_volume(world):
    world.unchecked.add("data")
    await world.create("app", "data", label="")
    await world.create("web", "data:ro", label="", replicas=3)
    await world.until(lambda: world.running("app") and world.running("web") == 3 * world.running("app"))


@pytest.mark.parametrize("sharer", [{"mode": EVERYWHERE}, {"replicas": 3}])
def test_a_writer_beside_a_service_that_cannot_follow_needs_a_choice(sharer):
    async def scenario(world):
        world.unchecked.add("data")
        await world.create("other", "data", label="", **sharer)
        with pytest.raises(InvalidArgument, match=r"other .*cannot be managed"):
            await world.create("db", "data", label="")
        await world.start("db", "data", label="", on=["node.hostname==host2"])
        await world.start("cache", "data", label="local")
        assert len(world.running("other")) == 3 and records.by_name(world.view, "data") is None

    simulate(scenario)


@simulated
async def test_several_writers_are_refused_before_the_volume_has_an_owner(world):
    await world.create("db", "data", label="")
    with pytest.raises(InvalidArgument, match="3 tasks"):
        await world.create("other", "data", label="", replicas=3)


@pytest.mark.parametrize(("volume", "replicas"), [("data", 1), ("d{{.Task.Slot}}", 3)])
def test_an_upgrade_protects_a_running_service_without_touching_it(volume, replicas):
    async def scenario(world):
        await set_level(world, OLDEST)
        host = await world.start("db", volume, label="", replicas=replicas)
        spec, before = world.view.by_name(Service, "db").spec, list_containers(world)
        assert not world.view.all(Volume)
        await set_level(world, levels.V0_11)
        await world.wait(10)
        assert [it.state for it in world.view.all(Volume)] == ["ready"] * replicas
        assert (world.view.by_name(Service, "db").spec, list_containers(world)) == (spec, before)
        await world.update("db", volume, label="", replicas=replicas)
        await world.wait(10)
        assert list_containers(world) == before
        await world.set_node(host, availability="drain")
        await world.until(lambda: len(world.running("db")) == replicas and not host.containers)
        await world.wait(3)

    simulate(scenario)


@simulated
async def test_an_upgrade_adopts_the_data_in_use_and_leaves_other_copies(world):
    await set_level(world, OLDEST)
    host = await world.start("db", "data", label="")
    other = world.others(host)[0]
    other.disk.data["data"] = 99
    await world.wait(10)
    await set_level(world, levels.V0_11)
    await world.wait(10)
    assert (world.info("data").hostname, other.disk.data["data"]) == (host.name, 99)
    with pytest.raises(FailedPrecondition, match="=local"):
        await world.remove_volume("data", keep_data=True)


@simulated
async def test_an_upgrade_stops_no_task_on_a_namesake_volume(world):
    world.unchecked.add("data")
    await set_level(world, OLDEST)
    for number in (1, 2):
        await world.start(f"member{number}", "data", label="", on=[f"node.hostname==host{number}"])
    before = list_containers(world)
    await set_level(world, levels.V0_11)
    await world.update("member1", "data", label="", on=["node.hostname==host1"])
    await world.wait(10)
    assert (list_containers(world), world.view.all(Volume)) == (before, [])


@simulated
async def test_the_last_replica_of_a_scale_down_keeps_its_volume(world):
    world.unchecked.add("data")
    await world.start("db", "data", label="", replicas=3)
    await world.update("db", "data", label="")
    await world.wait(20)
    assert [world.info("data").hostname] == world.running("db")


@simulated
async def test_replicas_on_a_fixed_host_become_managed_without_a_restart_and_can_roll_back(world):
    world.unchecked.add("files")
    host = await world.start("web", "files", label="", replicas=2, on=["node.hostname==host2"])
    before = list_containers(world)
    await world.update("web", "files", label="shared", replicas=2)
    await world.wait(10)
    assert (world.info("files").hostname, list_containers(world)) == ("host2", before)
    await world.update("web", "files", label="shared", replicas=2, rollback="previous")
    host.kill_containers()
    await world.until(lambda: world.running("web") == ["host2", "host2"])


@pytest.mark.parametrize(
    ("source", "replicas", "label", "on", "is_refused"),
    [
        ("/srv/db", 1, "", [], True),
        ("files", 2, "", [], True),
        ("files", 1, "", [], False),
        ("/run/docker.sock", 1, "", [], False),
        ("/srv/db", 1, "local", [], False),
        ("/srv/db", 1, "", ["node.labels.db==yes"], False),
    ],
)
def test_a_stack_file_does_not_drop_the_constraint_that_keeps_a_service_with_its_data(
    source, replicas, label, on, is_refused
):
    def in_stack(**options):
        spec = spec_of("shop_db", replicas=replicas, **options)
        mount = Mount(type="bind" if source.startswith("/") else "volume", source=source, target="/d")
        template = replace(spec.task_template, container_spec=replace(spec.task_template.container, mounts=[mount]))
        return replace(spec, task_template=template, labels={**spec.labels, STACK: "shop"})

    def import_and_deploy(tx, rng):
        imported = services.create_service(tx, in_stack(label="", on=["node.hostname==host2"]), rng)
        with (
            pytest.raises(InvalidArgument, match="would lose the constraint")
            if is_refused
            else contextlib.nullcontext()
        ):
            services.update_service(tx, imported.id, imported.version.index, in_stack(label=label, on=on), rng)
        return tx.get(Service, imported.id).spec.task_template.placement.constraints

    left = simulate(lambda world: world.store.update(lambda tx: import_and_deploy(tx, world.rng)))
    assert left == (["node.hostname==host2"] if is_refused else on)


@simulated
async def test_services_that_name_their_hosts_start_on_the_volumes_that_are_there(world):
    world.unchecked.add("data")
    for number in (1, 2):
        world.hosts[f"host{number}"].disk.data["data"] = number
    await world.wait(10)
    for number in (1, 2):
        host = await world.start(f"member{number}", "data", label="", on=[f"node.hostname==host{number}"])
        assert host.name == f"host{number}"


@simulated
async def test_a_renamed_database_does_not_start_beside_its_old_self(world):
    async def create(name, *args):
        spec = spec_of(name, "data", label="")
        container = replace(spec.task_template.container, image="postgres:17", args=list(args))
        spec = replace(spec, task_template=replace(spec.task_template, container_spec=container))
        await world.store.update(lambda tx: services.create_service(tx, spec, world.rng))

    await create("db")
    with pytest.raises(InvalidArgument, match="databases store and db"):
        await create("store")
    await create("dump", "sh", "-c", "pg_dump")
    await world.remove("db")
    await create("store")
    await world.until(lambda: world.running("store"))


@pytest.mark.parametrize(
    ("source", "label", "is_refused"), [("data2", "", True), ("data2", "local", False), ("other", "", False)]
)
def test_a_stack_file_does_not_swap_a_services_data_for_an_empty_volume(source, label, is_refused):
    def in_stack(volume, label=""):
        spec = spec_of("shop_db", volume, label=label)
        return replace(spec, labels={**spec.labels, STACK: "shop"})

    def rename(tx, rng):
        created = services.create_service(tx, in_stack("data"), rng)
        for name in ("data", "other"):
            tx.create(Volume(id=name, name=name, node_id="host1"))
        with pytest.raises(InvalidArgument, match="empty volume") if is_refused else contextlib.nullcontext():
            services.update_service(tx, created.id, created.version.index, in_stack(source, label), rng)
        for name in ("data", "other"):
            tx.delete(Volume, name)
        return [mount.source for mount in tx.get(Service, created.id).spec.task_template.container.mounts]

    sources = simulate(lambda world: world.store.update(lambda tx: rename(tx, world.rng)))
    assert sources == ["data" if is_refused else source]


def test_two_databases_may_share_a_folder_for_dumps():
    def create_both(tx, rng):
        for name, target in (("redis", "/data"), ("mariadb", "/var/lib/mysql")):
            spec = spec_of(name, name, label="")
            [own] = spec.task_template.container.mounts
            mounts = [replace(own, target=target), replace(own, source="dumps", target="/dumps")]
            container = replace(spec.task_template.container, image=name, mounts=mounts)
            spec = replace(spec, task_template=replace(spec.task_template, container_spec=container))
            yield services.create_service(tx, spec, rng).spec.labels["swarm.volumes"]

    labels = simulate(lambda world: world.store.update(lambda tx: list(create_both(tx, world.rng))))
    assert labels == ["managed", "managed"]
