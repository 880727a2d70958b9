"""The plan's check of PostgreSQL, through the agent's front door, with a model engine and volumes in real folders."""

import json
import os
import re

import pytest

from swarm_agent.api import folders, images
from swarm_agent.worker import postgres_folders
from swarm_client.deploy.data.postgres import guess_image
from tests.unit.api.kit import NODE_ID, HttpEngine

from .test_history import shop  # noqa: F401
from .test_verbs_with_key import ci  # noqa: F401

HOME, DATA = "/var/lib/postgresql", "/var/lib/postgresql/data"
CONFIGS = {
    "16": {"Env": ["PG_MAJOR=16", f"PGDATA={DATA}"], "Volumes": {DATA: {}}},
    "17": {"Env": ["PG_MAJOR=17", f"PGDATA={DATA}", "TOKEN=hunter"], "Volumes": {DATA: {}}},
    "18": {"Env": ["PG_MAJOR=18", f"PGDATA={HOME}/18/docker"], "Volumes": {HOME: {}}},
    "auto": {
        "Env": ["PG_MAJOR=18", "PGTARGET=18.0", "PG_VERSION=18.0", f"PGDATA={HOME}/18/docker"],
        "Volumes": {HOME: {}},
    },
}
for tag, version in {
    "alpine": "",
    "stretch": "-1.pgdg90+1",
    "bullseye": "-1.pgdg110+1",
    "trixie": "-1.pgdg13+1",
}.items():
    CONFIGS[f"17-{tag}"] = CONFIGS["17"] | {"Env": [*CONFIGS["17"]["Env"], f"PG_VERSION=17.9{version}"]}
CONFIGS["auto19"] = {"Env": ["PG_MAJOR=19", "PGTARGET=19.0", f"PGDATA={HOME}/19/docker"], "Volumes": {HOME: {}}}
for tag in ("immich", "immich-upgrade"):
    CONFIGS[tag] = CONFIGS["18"] | {"Env": [*CONFIGS["18"]["Env"], "DB_STORAGE_TYPE=SSD"]}
for major in (17, 18):  # as timescaledb-ha
    CONFIGS[f"ha{major}"] = {"Env": [f"PATH=/usr/lib/postgresql/{major}/bin:/usr/bin", f"PGDATA={DATA}"]}


def make_database(folder, version):
    (folder / "global").mkdir(parents=True)
    (folder / "PG_VERSION").write_text(f"{version}\n")


class Host:
    """Its engine has no image until it pulls one. An image's tag chooses one of CONFIGS."""

    def __init__(self, swarm, volumes):
        self.swarm, self.volumes, self.images = swarm, volumes, {}
        self.moved_tags = {}

    def answer(self, request, path):
        kind, _, name = path[1:].removesuffix("/json").partition("/")
        if kind == "distribution":
            name = self.moved_tags.get(name, name)
            digest = f"sha256:{name.partition('@')[0].encode().hex():0>64}"
            return {"Descriptor": {"digest": digest}, "Platforms": []}
        if path == "/images/create":
            digest = request.query["fromImage"].partition("@")[2]
            tag = bytes.fromhex(digest[7:]).decode().partition(":")[2].partition(".")[0]
            self.images[digest] = {"Id": digest, "Config": CONFIGS[tag]}
            return {}
        if kind == "images":
            return self.images[name.rpartition("@")[2]]
        if kind == "volumes" and name:
            return {it.name: {"Name": name, "Mountpoint": str(it)} for it in self.volumes.glob("*")}[name]
        return None

    async def deploy(self, image, mount=f"a:{DATA}", flags="", code=0, **more):
        db = {"image": image, "volumes": [mount] if mount else [], **more}
        compose = {"services": {"db": db}, "volumes": {"a": None, "b": None}}
        (self.swarm.folder / "compose.yaml").write_text(json.dumps(compose))
        return await self.swarm(f"deploy {flags}", code=code)


@pytest.fixture
def host(shop, tmp_path, monkeypatch):  # noqa: F811
    made, usual, node = Host(shop, tmp_path / "volumes"), HttpEngine._answer, shop.door.node
    node.engines |= {NODE_ID: tmp_path / "engine.sock", "agent": shop.door.path}
    connect = node.connect_engine

    async def answer(engine, request, path):
        found = made.answer(request, path)
        return await usual(engine, request, path) if found is None else found

    monkeypatch.setattr(HttpEngine, "_answer", answer)
    monkeypatch.setattr(node, "connect_engine", lambda node_id, agent=False: connect("agent" if agent else node_id))
    return made


@pytest.fixture
async def live(host):
    await host.deploy("own:17")
    make_database(host.volumes / "shop_a", 17)
    return host


@pytest.mark.parametrize(
    ("image", "more", "cause"),
    [
        ("own:ha18", {}, "PostgreSQL 18 cannot open"),
        ("own:18", {}, "would start empty"),
        ("own:18", {"labels": {"swarm.volumes.scratch": "all"}}, "in no volume"),
        ("own:18", {"mount": f"a:{HOME}"}, "folder 18/docker of volume shop_a"),
        ("own:18", {"environment": {"PGDATA": f"{DATA}/"}, "command": "sh /start"}, "cannot open"),
        ("own:17", {"mount": f"a:{HOME}"}, "volume shop_db.1.var.lib.postgresql.data"),
        ("own:17", {"mount": f"b:{DATA}"}, "would be volume shop_b"),
        ("own:17", {"mount": f"/srv/db:{DATA}"}, "may start empty"),
        ("own:17", {"environment": {"PGDATA": f"{DATA}/pgdata"}}, "folder pgdata of"),
        ("own:auto", {}, "would start empty"),
        ("own:auto", {"environment": {"PGDATA": f"{DATA}/pgdata"}}, "would start empty"),
    ],
)
async def test_a_change_that_leaves_the_data_needs_the_flag_once(live, image, more, cause):
    before = live.swarm.spec("db")
    told = await live.deploy(image, flags="--allow-empty", code=1, **more)
    assert cause in told and "17 data in volume shop_a" in told and live.swarm.spec("db") == before
    assert cause in await live.deploy(image, flags="--allow-database-change", **more)
    await live.deploy(f"{image}.1", **more)


async def test_changes_that_keep_a_database_pass(live):
    await live.deploy("own:17.1")
    await live.deploy("own:17", "a:/db", environment={"PGDATA": "/db"})
    make_database(live.volumes / "shop_b", 17)
    assert re.search(r"switch .*shop_b.* without .*shop_a", await live.deploy("own:17", f"b:{DATA}"))
    assert "image upgrades" in await live.deploy("own:auto", f"b:{HOME}")


async def test_an_upgrading_image_finds_old_data_only_at_the_top_of_its_mount(host):
    await host.deploy("own:17", environment={"PGDATA": f"{DATA}/pgdata"})
    make_database(host.volumes / "shop_a/pgdata", 17)
    assert "would start empty" in await host.deploy("own:auto", f"a:{HOME}", "--allow-empty", code=1)


@pytest.mark.parametrize(("image", "mount", "folder"), [("own:17", DATA, ""), ("own:18", HOME, "18/docker")])
async def test_pgautoupgrade_19_finds_the_data_of_both_layouts(host, image, mount, folder):
    await host.deploy(image, f"a:{mount}")
    make_database(host.volumes / "shop_a" / folder, image[-2:])
    assert f"upgrades the PostgreSQL {image[-2:]} data" in await host.deploy("own:auto19", f"a:{HOME}")


async def test_pgautoupgrade_does_not_replace_the_live_database_with_one_that_was_left(host):
    await host.deploy("own:18", f"a:{HOME}")
    make_database(host.volumes / "shop_a", 17)
    make_database(host.volumes / "shop_a/18/docker", 18)
    assert "replace the database in folder 18/docker" in await host.deploy("own:auto", f"a:{HOME}", code=1)


async def test_immich_keeps_its_data_in_the_old_mount_and_finds_it_under_the_new_one(host):
    await host.deploy("own:immich")
    make_database(host.volumes / "shop_a/18", 18)
    await host.deploy("own:immich.1")
    assert "18 data in folder 18 of volume shop_a" in await host.deploy("own:immich", f"b:{DATA}", code=1)
    assert "would start empty" in await host.deploy("own:18", f"a:{HOME}", code=1)
    assert "PostgreSQL" not in await host.deploy("own:immich.1", f"a:{HOME}")


@pytest.mark.parametrize("mount", [DATA, HOME])
async def test_immich_upgrades_only_with_its_tag_for_that(live, mount):
    assert "would start empty or fail" in await live.deploy("own:immich", f"a:{mount}", code=1)
    assert "image upgrades" in await live.deploy("own:immich-upgrade", f"a:{mount}")


async def test_an_upgrading_image_finds_old_data_in_a_host_path(host):
    await host.deploy("own:17", f"/srv/db:{DATA}")
    assert "image upgrades" in await host.deploy("own:auto", f"/srv/db:{HOME}")


@pytest.mark.parametrize(("image", "version"), [("own:18", 18), ("own:auto", 16)])
async def test_the_database_of_an_abandoned_upgrade_does_not_replace_the_live_one(live, image, version):
    make_database(live.volumes / "shop_b/18/docker", version)
    assert re.search(r"without .*PostgreSQL 17 .*shop_a", await live.deploy(image, f"b:{HOME}", code=1))


async def test_the_volume_decides_and_not_the_deployed_image(host):
    await host.deploy("own:17")
    await host.deploy("own:16", flags="--allow database:db")  # any lower version needs that
    make_database(host.volumes / "shop_a", 17)
    await host.deploy("own:17")
    host.images.clear()
    assert "may have converted" in await host.deploy("own:16", code=1)
    assert "16 cannot open" in await host.deploy("own:16", flags="--allow database:db")


async def test_a_rollback_pulls_the_old_image_and_does_not_start_it_on_upgraded_data(host):
    await host.deploy("own:16")
    host.images.clear()
    await host.deploy("own:17")
    host.images = {digest: it for digest, it in host.images.items() if it["Config"] is CONFIGS["17"]}
    make_database(host.volumes / "shop_a", 17)
    assert "16 cannot open" in await host.swarm("rollback --yes", code=1)
    await host.swarm("rollback --yes --allow-database-change")


async def test_data_counts_before_the_first_deployment_and_after_down(host):
    make_database(host.volumes / "shop_a", 17)
    await host.deploy("own:18", code=1)
    await host.deploy("own:17")
    await host.swarm("down")
    assert "would start empty" in await host.deploy("own:17", f"b:{DATA}", code=1)


async def test_a_kept_folder_is_found_again_although_no_host_has_the_image(host):
    await host.deploy("postgres:17", "")
    make_database(host.volumes / "shop_db.1.var.lib.postgresql.data", 17)
    await host.swarm("down")
    assert "would start empty" in await host.deploy("postgres:18", "", code=1)
    await host.deploy("postgres:17.1", "")


async def test_a_dry_run_pulls_nothing_and_says_what_it_cannot_know(live):
    assert "would start empty" in await live.deploy("postgres:18", flags="--dry-run", code=1)
    assert re.search(r"PostgreSQL .*not checked", await live.deploy("own:18", flags="--dry-run"))
    [digest] = live.images
    assert "hunter" not in str(await live.swarm.door.call("GET", f"/swarm-agent/v1/images?name=own:17@{digest}"))


@pytest.mark.parametrize("source", ["/srv/db", "a"])
async def test_the_deployed_spec_stands_in_for_data_that_cannot_be_read(host, monkeypatch, source):
    monkeypatch.setattr(folders, "find_data_folders", lambda _root: None)
    make_database(host.volumes / "shop_a", 17)
    for image in ("own:16", "own:17"):
        await host.deploy(image, f"{source}:{DATA}", command="pg_dump")
    await host.deploy("own:17", f"{source}:{DATA}", command="-c fsync=on")
    told = await host.deploy("own:16", f"{source}:{DATA}", code=1)
    assert "16 cannot open" in told and "deployed image" in told


async def test_an_access_key_gets_the_same_answers(live, ci):  # noqa: F811
    live.swarm = ci
    assert "would start empty" in await live.deploy("own:17", environment={"PGDATA": f"{DATA}/new"}, code=1)


@pytest.mark.parametrize(
    ("old", "new", "mount"),
    [
        ("17-alpine", "17-trixie", f"a:{DATA}"),
        ("17-trixie", "17-alpine", f"b:{DATA}"),
        ("17-stretch", "17-bullseye", f"a:{DATA}"),
        ("17-alpine", "ha17", f"a:{DATA}"),
        ("17-trixie", "auto", f"a:{HOME}"),
    ],
)
async def test_another_order_of_text_needs_its_own_consent(host, old, new, mount):
    await host.deploy(f"own:{old}")
    for volume in ("shop_a", "shop_b"):
        make_database(host.volumes / volume, 17)
    assert "--allow collation:db" in await host.deploy(f"own:{new}", mount, "--allow-database-change", code=1)
    await host.deploy(f"own:{new}", mount, "--allow collation:db")
    assert "indexes" not in await host.deploy(f"own:{new}.1", mount)


@pytest.mark.parametrize("is_down", [False, True])
async def test_a_renamed_service_inherits_the_order_of_text(host, is_down):
    await host.deploy("own:17-alpine")
    make_database(host.volumes / "shop_a", 17)
    if is_down:
        await host.swarm("down --yes")
    file = host.swarm.folder / "compose.yaml"
    file.write_text(file.read_text().replace('"db"', '"vectors"'))
    await host.swarm("deploy --prune --dry-run")
    file.write_text(file.read_text().replace("17-alpine", "17-trixie"))
    assert "--allow collation:vectors" in await host.swarm("deploy --prune", code=1)


async def test_the_order_of_text_does_not_matter_without_data(host):
    await host.deploy("own:17-trixie")
    await host.deploy("own:17-alpine")
    make_database(host.volumes / "shop_a", 17)
    await host.deploy("own:17-trixie", f"b:{DATA}", "--allow database:db")


async def test_a_tag_that_moves_to_another_debian_gives_a_warning_and_so_does_the_way_back(host):
    host.moved_tags["postgres:17"] = "postgres:17-bullseye"
    await host.deploy("postgres:17")
    make_database(host.volumes / "shop_a", 17)
    host.moved_tags["postgres:17"] = "postgres:17-trixie"
    assert "C library" not in await host.deploy("postgres:17")
    assert re.search("C library .*not checked", await host.deploy("postgres:17", flags="--pull --dry-run"))
    assert "from Debian 11 to Debian 13" in await host.deploy("postgres:17", flags="--pull")
    del host.images[next(iter(host.images))]
    assert "from Debian 13 to Debian 11" in await host.swarm("rollback --yes --allow database:db")


async def test_the_tags_tell_the_c_library_if_the_agent_does_not(host, monkeypatch):
    monkeypatch.setattr(images, "_POSTGRES", re.compile("PG_MAJOR=|PGDATA="))
    await host.deploy("postgres:17-alpine")
    make_database(host.volumes / "shop_a", 17)
    assert "collation:db" in await host.deploy("pgvector/pgvector:pg17", code=1)


async def test_a_new_project_does_not_get_version_18_with_the_mount_of_17(host):
    assert f"mount at {HOME} instead" in await host.deploy("postgres:18", code=1)
    await host.deploy("postgres:18", flags="--dry-run", environment={"PGDATA": DATA})
    await host.deploy("postgres:18", flags="--dry-run", command="pg_dump")
    await host.deploy("postgres:18", f"a:{HOME}")


def test_only_a_known_tag_names_a_version():
    for name in ("postgres:17.5-alpine@sha256:18", "postgis/postgis:17-3.5", "pgvector/pgvector:0.8.1-pg17"):
        assert "PG_MAJOR=17" in guess_image(name).variables
    assert not any(map(guess_image, ("postgres:latest", "own/postgres:17", "postgres:2024")))


def test_the_search_of_a_volume_is_bounded_and_follows_no_link(tmp_path, monkeypatch):
    volume = tmp_path / "volume"
    for path, version in {"": "9.6", "18/docker": 18, "text": "hunter", "../outside": 17}.items():
        make_database(volume / path, version)
    for name in ("link", "pipe"):
        (volume / name / "global").mkdir(parents=True)
    (volume / "link/PG_VERSION").symlink_to(tmp_path / "outside/PG_VERSION")
    (volume / "outside").symlink_to(tmp_path / "outside")
    os.mkfifo(volume / "pipe/PG_VERSION")
    assert postgres_folders.find_data_folders(volume) == {"/": "9.6", "/18/docker": "18"}
    monkeypatch.setattr(postgres_folders, "MOST_ENTRIES", 5)
    assert postgres_folders.find_data_folders(volume) is None
