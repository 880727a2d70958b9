"""Deployments and modules with the default for volumes, against a manager without engines."""

import json

import pytest

from swarm_agent.model.volume.volumes import Volume
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.data.kept_folders import FOLDER

from .test_guards import list_stops, report
from .test_history import shop  # noqa: F401

# ruff: noqa: F811
ANONYMOUS = {"image": "db:1", "restart": "always", "volumes": ["/data"]}
OTHER = {"image": "other:1", "restart": "always"}


def write(shop, services, volumes=()):
    document = {"services": services, "volumes": dict(volumes)}
    (shop.folder / "compose.yaml").write_text(json.dumps(document))


async def deploy_with_data(shop, services, *names, volumes=()):
    write(shop, services, volumes)
    await shop("deploy")
    await shop.door.store.update(lambda tx: [tx.create(Volume(id=name, name=name)) for name in names])


async def find_stops(shop, line="deploy --prune"):
    return list_stops(await report(shop, line, code=1))


async def test_replicas_share_a_managed_volume_and_each_keeps_its_anonymous_one(shop):
    web = {**OTHER, "volumes": ["files:/files", "/state"], "deploy": {"replicas": 3}}
    await deploy_with_data(shop, {"web": web}, volumes={"files": None})
    spec = shop.spec()
    kept = [it.source for it in spec.task_template.container.mounts if FOLDER in it.volume_options.labels]
    assert (spec.labels["swarm.volumes"], kept) == ("shared", ["shop_web.{{.Task.Slot}}.state"])
    assert not (spec.task_template.placement and spec.task_template.placement.constraints)
    assert not (await report(shop, "deploy"))["Changed"]


async def test_a_service_keeps_the_constraint_that_it_took_from_its_neighbour(shop):
    free = {**OTHER, "volumes": ["files:/files"]}
    bound = {**free, "deploy": {"placement": {"constraints": ["node.role == manager"]}}}
    await deploy_with_data(shop, {"web": free, "worker": bound}, volumes={"files": None})
    assert shop.spec().task_template.placement.constraints == ["node.role==manager"]
    assert not (await report(shop, "deploy"))["Changed"]


@pytest.mark.parametrize("line", ["deploy --prune", "deploy"])
async def test_a_rename_needs_consent_for_an_empty_volume(shop, line):
    await deploy_with_data(shop, {"db": ANONYMOUS}, "shop_db.1.data")
    write(shop, {"store": {**ANONYMOUS, "image": "fork:1"}})
    assert await find_stops(shop, line) == ["new-volume:shop_store.1.data"] and shop.spec("db")
    await shop(f"{line} --allow new-volume:shop_store.1.data")
    assert not (await report(shop, line))["Changed"]


@pytest.mark.parametrize(("replicas", "name"), [(1, "shop_db.1.data"), (2, "shop_db.{{.Task.Slot}}.data")])
async def test_the_advice_gives_the_renamed_service_its_data(shop, replicas, name):
    service = {**ANONYMOUS, "scale": replicas}
    await deploy_with_data(shop, {"db": service}, *(f"shop_db.{slot + 1}.data" for slot in range(replicas)))
    write(shop, {"store": service})
    assert f"`name: {name}`" in await shop("deploy --prune", code=1)
    write(shop, {"store": {**service, "volumes": ["data:/data"]}}, {"data": {"name": name}})
    await shop("deploy --prune")
    assert [it.source for it in shop.spec("store").task_template.container.mounts] == [name]


@pytest.mark.parametrize("step", ["down", "deploy --prune"])
async def test_a_rename_in_two_steps_needs_consent_too(shop, step):
    await deploy_with_data(shop, {"db": ANONYMOUS, "web": OTHER}, "shop_db.1.data")
    write(shop, {"web": OTHER})
    await shop(step)
    write(shop, {"store": ANONYMOUS, "web": OTHER})
    assert await find_stops(shop) == ["new-volume:shop_store.1.data"]


async def test_a_rename_does_not_take_the_data_of_an_earlier_namesake(shop):
    await deploy_with_data(shop, {"db": ANONYMOUS}, "shop_db.1.data", "shop_store.1.data")
    write(shop, {"store": ANONYMOUS})
    assert "has other data" in await shop("deploy --prune", code=1)


async def test_services_that_swap_their_names_do_not_swap_their_data(shop):
    cache = {**ANONYMOUS, "image": "cache:1"}
    await deploy_with_data(shop, {"a": ANONYMOUS, "b": cache}, "shop_a.1.data", "shop_b.1.data")
    write(shop, {"a": cache, "b": ANONYMOUS})
    assert await find_stops(shop) == ["new-volume:shop_a.1.data", "new-volume:shop_b.1.data"]


async def test_a_named_volume_that_is_renamed_with_its_service_needs_consent(shop):
    await deploy_with_data(shop, {"db": {**OTHER, "volumes": ["db:/data"]}}, "shop_db", volumes={"db": None})
    write(shop, {"store": {**OTHER, "volumes": ["store:/data"]}}, {"store": None})
    assert await find_stops(shop) == ["new-volume:shop_store"]


@pytest.mark.parametrize(
    "services",
    [
        {"db": ANONYMOUS, "second": ANONYMOUS},
        {"db": {**ANONYMOUS, "image": "fork:2"}},
        {"queue": {**OTHER, "volumes": ["/spool"]}},
        {"db": {**ANONYMOUS, "profiles": ["off"]}, "second": ANONYMOUS},
    ],
)
async def test_other_changes_are_no_rename(shop, services):
    await deploy_with_data(shop, {"db": ANONYMOUS}, "shop_db.1.data")
    write(shop, services)
    assert not list_stops(await report(shop, "deploy --prune"))


DATA = [{"type": "volume", "source": "data", "target": "/data"}]


@pytest.mark.parametrize("options", [{}, {"labels": {"a": "b"}}, {"exact": True}])
async def test_swarm_service_manages_the_volume_and_is_idempotent(shop, module, options):
    service = {"name": "shop_db", "image": "db", "mounts": DATA, "wait": False, **options}
    await module("swarm_service", **service)
    assert shop.spec("db").labels["swarm.volumes"] == "managed"
    again = await module("swarm_service", **service)
    assert not again["changed"] and not again.get("warnings")


async def test_the_label_goes_with_the_last_volume(shop, module):
    service = {"name": "shop_db", "image": "db", "wait": False, "exact": True}
    await module("swarm_service", **service, mounts=DATA)
    await module("swarm_service", **service)
    assert "swarm.volumes" not in shop.spec("db").labels


@pytest.mark.parametrize(("setting", "label"), [(None, "managed"), (False, None)])
async def test_a_stack_file_follows_the_clusters_setting_and_is_idempotent(shop, module, setting, label):
    await module("swarm_cluster", managed_volumes=setting)
    write(shop, {"db": {"image": "db", "volumes": ["data:/data"]}}, {"data": None})
    request = Request([str(shop.folder / "compose.yaml")], str(shop.folder), "shop", stack_file=True)
    found = translate_project(load_project(request, Findings()))
    stack = {"name": "shop", "mode": "stack", "definition": {"x": 1}, "desired": found.desired, "wait": False}
    stack["contents"] = found.contents
    await module("swarm_stack", **stack)
    assert shop.spec("db").labels.get("swarm.volumes") == label
    assert not (await module("swarm_stack", **stack))["changed"]
