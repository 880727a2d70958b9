"""Staging, deployed from production's files, gets none of production's names or data without a word."""

import json
import re

import pytest

from swarm_agent.model.objects import Service
from swarm_agent.model.volume.volumes import Volume

from .test_history import shop  # noqa: F401
from .test_ownership import DATABASE, write

NAME = "${COMPOSE_PROJECT_NAME}"


def database(volume=None, **keys):
    return {"services": {"db": {"image": "db", **keys}}, "volumes": {"data": volume}}


@pytest.mark.parametrize("other", ["prod", ""])
async def test_the_variable_holds_the_name_of_the_stack(shop, other):  # noqa: F811
    (shop.folder / ".env").write_text(f"COMPOSE_PROJECT_NAME={other}")
    (shop.folder / "db.env").write_text(f"A={NAME}")
    write(shop.folder, database(env_file="db.env", environment={"B": NAME, "COMPOSE_PROJECT_NAME": None}))
    project = json.loads(await shop("config -p staging --format json"))
    assert project["services"]["db"]["environment"] == dict.fromkeys(["A", "B", "COMPOSE_PROJECT_NAME"], "staging")


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.parametrize(
    "document",
    [
        database({"name": f"{NAME}_x"}, volumes=["data:/data"]),
        database({"driver_opts": {"type": "nfs", "device": f":/{NAME}"}}, volumes=["data:/data"]),
        database(volumes=[f"/srv/{NAME}:/data"]),
        database(environment={"DATABASE": NAME, "STAGE": "prod"}),
        database(command=f"serve --bucket {NAME}"),
        database(image=f"db:{NAME}"),
        database(labels={"swarm.http.host": f"{NAME}.test"}),
        database(env_file=f"{NAME}.env"),
    ],
)
async def test_a_stack_that_has_the_other_name_in_its_values_stops(shop, monkeypatch, document, is_down):  # noqa: F811
    for name in ("prod", "staging"):
        (shop.folder / f"{name}.env").write_text(f"OF_{name}=hidden")
    (shop.folder / ".env").write_text("COMPOSE_PROJECT_NAME=prod")
    (shop.folder / "compose.yaml").write_text(json.dumps(document).replace(NAME, "prod"))  # as 0.6.0 read it
    await shop("deploy -p staging")
    if is_down:
        await shop("down -p staging")
    write(shop.folder, document)
    refusal = await shop("deploy -p staging", code=1)
    assert "COMPOSE_PROJECT_NAME=staging" in refusal and "hidden" not in refusal
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "staging")
    await shop("deploy -p staging")
    monkeypatch.delenv("COMPOSE_PROJECT_NAME")
    assert "no changes" in await shop("deploy -p staging")


async def test_a_volume_with_the_other_name_stops_only_its_own_stack(shop):  # noqa: F811
    labels = {"com.docker.stack.namespace": "staging"}
    await shop.door.store.update(lambda tx: tx.create(Volume(id="v", name="prod_x", labels=labels)))
    (shop.folder / ".env").write_text("COMPOSE_PROJECT_NAME=prod")
    write(shop.folder, database({"name": f"{NAME}_x"}, volumes=["data:/data"]))
    assert "volumes.data.name" in await shop("deploy -p staging", code=1)
    await shop("deploy -p third")


async def test_a_second_stack_gets_the_names_on_a_network_only_on_purpose(shop):  # noqa: F811
    document = {"services": {"db": {"image": "db"}}, "networks": {"default": {"name": "back"}}}
    write(shop.folder, document)
    await shop("deploy")
    assert re.search(r"network back\b.* db .*shop_db.*external: true", await shop("deploy -p staging", code=1))
    write(shop.folder, {**document, "services": {"web": {"image": "web"}}})
    assert re.search(r"Network back .*stack shop", await shop("deploy -p blog"))
    write(shop.folder, {**document, "networks": {"default": {"name": "back", "external": True}}})
    assert re.search(r"name db .*service shop_db", await shop("deploy -p staging"))
    write(shop.folder, document)
    assert re.search(r"name db .*service shop_db", await shop("deploy -p staging"))  # it stays updatable
    await shop("down -p shop")
    assert re.search(r"name db .*service staging_db", await shop("deploy --take-over"))


@pytest.mark.parametrize(
    "document",
    [
        database(volumes=["/srv/pg:/data"]),
        database({"driver_opts": {"type": "none", "o": "bind", "device": "/srv/pg"}}, volumes=["data:/data"]),
        database({"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/srv/pg"}}, volumes=["data:/data"]),
    ],
)
async def test_a_second_stack_writes_to_a_path_only_on_purpose(shop, document):  # noqa: F811
    write(shop.folder, document)
    await shop("deploy")
    refusal = await shop("deploy -p staging", code=1)
    assert "/srv/pg" in refusal and "shop_db" in refusal and "--allow path:" in refusal
    assert shop.count(Service) == 1
    db = document["services"]["db"]
    await shop("deploy -p staging --take-over")
    assert "as service shop_db does" in await shop("deploy -p staging")
    write(shop.folder, {**document, "services": {"other": db}})
    assert re.search(r"/srv/pg.* shop_db", await shop("deploy -p third"))
    write(shop.folder, document)
    await shop("deploy")


async def test_readers_sockets_and_other_hosts_are_no_second_writers(shop):  # noqa: F811
    def on(host, *mounts):
        return database(volumes=mounts, deploy={"placement": {"constraints": [f"node.hostname == {host}"]}})

    harmless = ("/srv/certs:/certs:ro", "/run/app.sock:/app.sock")
    for stack, document in {
        "a": on("one", "/pg:/pg", *harmless),
        "b": on("two", "/pg:/pg"),
        "c": on("one", *harmless),
    }.items():
        write(shop.folder, document)
        assert "as service" not in await shop(f"deploy -p {stack}")


async def test_a_stack_takes_over_a_volume_only_after_its_stack_has_left_it(shop):  # noqa: F811
    labels = {"com.docker.stack.namespace": "shop"}
    await shop.door.store.update(lambda tx: tx.create(Volume(id="v", name="pgdata", labels=labels)))
    write(shop.folder, DATABASE)
    await shop("deploy")
    assert "--allow" not in await shop("deploy -p store --take-over", code=1)
    await shop("down")
    assert "--allow volume:pgdata" in await shop("deploy -p store", code=1)
    await shop("deploy -p store --take-over")
    assert "belongs to" not in await shop("deploy -p store")
    assert "volume pgdata belongs to stack store" in await shop("deploy", code=1)
    await shop("down -p store")
    await shop("deploy -p store")


async def test_two_stacks_whose_names_and_keys_give_one_volume_name(shop):  # noqa: F811
    write(shop.folder, {"services": {"db": {"image": "db", "volumes": ["eu_data:/d"]}}, "volumes": {"eu_data": None}})
    await shop("deploy")
    write(shop.folder, database(volumes=["data:/d"]))
    assert "external: true" in await shop("deploy -p shop_eu", code=1)


async def test_a_stack_does_not_come_back_to_a_name_that_a_guest_has_taken(shop):  # noqa: F811
    def declare(*names):
        services = {name: {"image": name} for name in names}
        write(shop.folder, {"services": services, "networks": {"default": {"name": "back"}}})

    declare("db", "web")
    await shop("deploy")
    await shop("down db")
    declare("db")
    await shop("deploy -p staging")
    declare("db", "web")
    for line in ("rollback 1 --yes", "deploy"):
        assert re.search(r"name db .*service staging_db", await shop(line, code=1))
    for line in ("deploy --take-over", "deploy"):
        assert re.search(r"name db .*service staging_db", await shop(line))
