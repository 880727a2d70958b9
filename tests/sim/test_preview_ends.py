"""Previews expire by elapsed time alone, and leave no data on any host."""

from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.manager.previews import opening, removal, setups
from swarm_agent.manager.previews.loop import STEP, PreviewLoop
from swarm_agent.model.objects import Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import Limits, ResourceRequirements
from swarm_agent.model.stack.previews import Preview, PreviewRequest, PreviewSettings, PreviewSetup
from swarm_agent.model.stack.releases import Release
from swarm_agent.model.volume.volumes import Volume

from .volume_world import simulate, spec_of

DB, DATA = "shop--a_db", "shop--a_data"


async def open_preview(world, lifetime):
    settings = PreviewSettings(domain="p.example.com", limit=1, lifetime=lifetime, memory=2**29, certificates=1)
    request = PreviewRequest(project="shop", branch="a", hosts=["a.p.example.com"])
    await world.store.update(lambda tx: setups.store_setup(tx, "shop", settings))
    return await world.store.update(lambda tx: opening.open_preview(tx, request))


async def start_loop(world):
    world._loops.append(PreviewLoop(world.store, rng=world.rng))
    await world._loops[-1].start()


async def create_database(world):
    spec = spec_of(DB, DATA, stack="shop--a")
    template = replace(
        spec.task_template,
        container_spec=replace(spec.task_template.container, oom_score_adj=1000),
        resources=ResourceRequirements(limits=Limits(memory_bytes=2**29)),
    )
    spec = replace(spec, labels={**spec.labels, STACK: "shop--a"}, task_template=template)
    await world.store.update(lambda tx: services.create_service(tx, spec, world.rng))


def test_expiry_deletes_each_copy_also_on_hosts_that_were_off():
    async def scenario(world):
        await world.start("shop_db", "shop_data")
        await open_preview(world, 30)
        await create_database(world)
        await world.until(lambda: world.running(DB))
        former = world.hosts[world.running(DB)[0]]
        owner = world.others(former)[0]
        await world.move(DATA, owner)
        await world.until(lambda: world.running(DB) == [owner.name] and former.disk.aside)
        former.power_off()
        owner.power_off()
        await start_loop(world)
        for host in (owner, former):
            await world.wait(45)
            assert host.node_id in [it.id for it in removal.list_holders(world.view, "shop--a")]
            host.mend()
        await world.until(lambda: not world.view.all(Preview) and world.running("shop_db"))
        disks = [host.disk for host in world.hosts.values()]
        assert {name for disk in disks for name in (*disk.data, *disk.markers, *disk.aside)} == {"shop_data"}
        assert (world.view.count(Volume), world.view.count(Service)) == (1, 1)

    simulate(scenario)


def test_a_preview_ends_when_its_lost_host_is_removed():
    async def scenario(world):
        await open_preview(world, 3600)
        await start_loop(world)
        await create_database(world)
        await world.until(lambda: world.running(DB))
        owner = world.hosts[world.running(DB)[0]]
        owner.power_off()
        await world.wait(30)
        await world.remove_node(owner)
        await world.until(lambda: not world.view.all(Preview) and not world.view.all(Volume))

    simulate(scenario)


def test_no_task_starts_before_the_seeds_data():
    async def scenario(world):
        preview = await open_preview(world, 30)
        await world.store.update(lambda tx: tx.update(replace(preview, is_seeded=False)))
        await create_database(world)
        await world.wait(20)
        assert not world.running(DB) and not world.view.all(Volume)

    simulate(scenario)


def test_the_lifetime_ignores_the_wall_clock_and_outlasts_a_leader():
    async def scenario(world):
        await world.depose()
        world.store._clock = lambda: "2090-01-01T00:00:00.000000000Z"
        await open_preview(world, 2 * STEP + 60)
        for year in (2095, 2001):
            world.store._clock = lambda year=year: f"{year}-01-01T00:00:00.000000000Z"
            await world.depose()
            await start_loop(world)
            await world.wait(STEP + 10)
        assert world.view.get(Preview, "shop--a").expires_at.startswith("2001-01-01T00:01")
        assert world.view.get(PreviewSetup, "shop").certified["a.p.example.com"].startswith("2001")
        await world.until(lambda: not world.view.all(Preview))

    simulate(scenario)


def test_an_open_release_holds_off_the_expiry():
    async def scenario(world):
        await open_preview(world, 30)
        await start_loop(world)
        await world.store.update(lambda tx: tx.create(Release(id="release", stack="shop--a")))
        await world.wait(60)
        assert not world.view.get(Preview, "shop--a").is_removed
        await world.store.update(lambda tx: tx.delete(Release, "release"))
        await world.until(lambda: not world.view.all(Preview))

    simulate(scenario)
