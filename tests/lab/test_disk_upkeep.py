"""Log limits, the removal of images and of build cache, and spares, against a real engine."""

import asyncio
import contextlib
import io
import json
import os
import re
import subprocess
import tarfile
import time
import uuid

import pytest

from swarm_agent.images import cleanup, upkeep
from swarm_agent.images.disks import short_disks
from swarm_agent.images.inventory import list_images
from swarm_agent.images.sharing import ImageSharing
from swarm_agent.model.image.image_copies import ImageOrders, key_of, stamp_of
from swarm_agent.model.image.images import BuildNote
from swarm_agent.system.engine import EngineHttp, EngineRefusal
from swarm_agent.worker.engine_calls import Engine
from swarm_agent.worker.log_limit import OPTIONS, LogLimit
from tests.support.loopback_registry import run_registry
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.support.waiting import until
from tests.unit.api.kit import SmallNode, open_door

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")


@pytest.fixture(scope="module")
def engine():
    with contextlib.closing(PrivateEngine()) as engine:
        engine.start()
        engine.load_image()
        yield engine


class Host:
    def __init__(self, api, folder):
        self.api, self.reports = api, []
        self.sharing = ImageSharing(folder / "images", api, None, None, None, 0)
        self.upkeep = upkeep.ImageUpkeep(self.sharing, 3600, self.reports.append)

    async def build(self, tag, text, builder="1"):
        """Returns the id. Builder 2 is BuildKit."""
        with tarfile.open(fileobj=(context := io.BytesIO()), mode="w") as archive:
            for name, data in {"Dockerfile": f"FROM {IMAGE}\nCOPY {text} /\n", text: text}.items():
                (entry := tarfile.TarInfo(name)).size = len(data)
                archive.addfile(entry, io.BytesIO(data.encode()))
        async with self.api.open("POST", "/build", {"t": tag, "version": builder}, context.getvalue()) as reply:
            assert b"errorDetail" not in (answer := await reply.read()), answer
        return (await self.api.get(dict, f"/images/{tag}/json"))["Id"]

    async def deploy(self, text, builder="1"):
        began = time.time()
        image = await self.build(f"swarm-build/s:{text}", text, builder)
        await self.cache()
        await self.upkeep.note(BuildNote("s", {image: []}, time.time() - began + 0.1))
        return image

    async def cache(self):
        """The ids of the records, once the builder has released them."""

        async def released():
            try:
                usage = await self.api.get(dict, "/system/df")
            except EngineRefusal as error:  # the containerd store fails on a snapshot that a trim has just removed
                if "snapshot" not in str(error):
                    raise
                return False
            return not any(it["InUse"] for it in usage["BuildCache"] or ()) and usage

        return {it["ID"] for it in (await until(released, every=0.1))["BuildCache"] or ()}


@pytest.fixture
async def host(engine, tmp_path, monkeypatch):
    for module, name in ((upkeep, "PERIOD"), (upkeep, "LINGER"), (cleanup, "SETTLE")):
        monkeypatch.setattr(module, name, 0.1)
    monkeypatch.setattr(upkeep, "LIST_REST", 0)
    async with Engine(str(engine.socket)) as api:
        host = Host(api, tmp_path)
        await host.sharing.start()
        yield host
        await host.upkeep.stop()
        await host.sharing.stop()


async def test_only_unneeded_builds_go(host, engine):
    unnamed = await host.build("own:1", "own")
    await host.build("own:1", "own2")
    needed, stopped, adopted, base, old, new = [await host.deploy(text) for text in "abcdef"]
    engine.docker("create", stopped)
    engine.docker("tag", adopted, "mine:1")
    engine.docker("commit", (container := engine.docker("create", base)), "child:1")
    engine.docker("rm", container)
    host.upkeep.start()
    host.upkeep.order(ImageOrders(needed=[key_of(needed)]))
    await until(lambda: old not in host.sharing.arrivals.known)
    left = set(engine.docker("images", "-aq", "--no-trunc").split())
    assert old not in left and {unnamed, needed, stopped, adopted, new} <= left
    # The classic store keeps a base for its children. The containerd store keeps only the layers that they need.
    assert base in left or engine.store == "containerd"
    assert engine.docker("run", "--rm", "--network=none", "child:1", "cat", "/d") == "d"
    engine.docker("save", "--output", str(engine.folder / "child.tar"), "child:1")


@pytest.fixture
def lists(host, monkeypatch):
    """The lists of all images that the engine is asked for. No pass is periodic."""
    asked, get = [], EngineHttp.get

    def note_request(engine, kind, path, query=None, **options):
        if path == "/images/json" and "filters" not in query:
            asked.append(query)
        return get(engine, kind, path, query, **options)

    monkeypatch.setattr(EngineHttp, "get", note_request)
    monkeypatch.setattr(upkeep, "PERIOD", 3600)
    monkeypatch.setattr(upkeep, "LIST_DELAY", 0.2)
    return asked


async def ask_about(host, *names):
    """Return the id of each needed image that the host finds, by name."""
    keys = [key_of(name) for name in names]
    host.upkeep.order(ImageOrders(needed=keys))
    await until(lambda: host.reports and host.reports[-1].stamp == stamp_of(keys))
    return {name: seen.image for name in names if (seen := host.reports[-1].found.get(key_of(name)))}


async def test_a_build_or_a_new_service_does_not_list_all_images(host, lists):
    old = await host.deploy("listed")
    host.upkeep.start()
    await ask_about(host, old)
    lists.clear()
    new = await host.deploy("unlisted")
    assert (await ask_about(host, old, new, IMAGE)).keys() == {old, new, IMAGE}
    assert not lists
    created = (await list_images(host.api))[new].created
    assert host.reports[-1].found[key_of(new)].built == created


async def test_a_newly_needed_name_is_never_answered_from_an_old_list(host, engine, lists):
    first = await host.deploy("first")
    for name in ("moved", "removed"):
        await host.build(f"{name}:1", name)
    host.upkeep.start()
    await ask_about(host, first)
    moved, added = await host.build("moved:1", "again"), await host.build("added:1", "added")
    engine.docker("rmi", "removed:1")
    assert await ask_about(host, "moved:1", "removed:1", "added:1") == {"moved:1": moved, "added:1": added}


async def test_an_image_that_the_owner_tagged_after_the_last_list_stays(host, engine, lists, monkeypatch):
    monkeypatch.setattr(cleanup, "SETTLE", 0)
    old, new = [await host.deploy(text) for text in ("tagged1", "tagged2")]
    host.upkeep.start()
    await ask_about(host, old, new)
    engine.docker("tag", old, "kept:1")
    await ask_about(host, new)
    await ask_about(host)  # each sweep follows a report
    assert "kept:1" in (await list_images(host.api))[old].repo_tags


async def test_the_cache_of_a_build_beside_the_owners_is_never_trimmed(host):
    began = time.time() - 1
    await host.build("beside:1", "beside")
    image = await host.build("swarm-build/s:beside", "ours")
    await host.upkeep.note(BuildNote("s", {image: []}, time.time() - began))
    assert host.upkeep._cache.builds
    host.upkeep.start()
    await ask_about(host, image)
    await until(lambda: not host.upkeep._cache.builds)


async def test_an_unnamed_stage_goes_with_its_build(host, engine):
    theirs, old, new, _ = [await host.build("scratchy:1", text) for text in "wxyz"]
    for stage in (old, new):
        build = await host.deploy(stage[7:19])
        await host.upkeep.note(BuildNote("s", {build: []}, 3600, steps=[stage[7:19]], result=build))
    host.upkeep.start()
    host.upkeep.order(ImageOrders())
    await until(lambda: old not in host.sharing.arrivals.known)
    assert {theirs, old, new} & set(engine.docker("images", "-aq", "--no-trunc").split()) == {theirs, new}


@contextlib.asynccontextmanager
async def running_build(host, engine, folder):
    """A build through the agent's socket, whose client never sends the context and then disconnects."""
    async with open_door(folder, engine.socket, SmallNode(image_upkeep=host.upkeep)) as door:
        reader, writer = await asyncio.open_unix_connection(door.path)
        with contextlib.closing(writer):
            writer.write(b"POST /build HTTP/1.1\r\nHost: x\r\nContent-Length: 9999\r\nExpect: 100-continue\r\n\r\n")
            assert b"100 Continue" in await reader.readline()
            yield


async def test_no_image_is_removed_during_a_build(host, engine, tmp_path):
    old, _ = [await host.deploy(text) for text in ("during1", "during2")]
    async with running_build(host, engine, tmp_path):
        host.upkeep.start()
        host.upkeep.order(ImageOrders())
        await until(lambda: len(host.reports) > 4)  # each sweep follows a report
        assert old in await list_images(host.api)
    await until(lambda: old not in host.sharing.arrivals.known)
    assert old not in await list_images(host.api)


async def test_a_host_with_low_disk_space_removes_images_during_a_build(host, engine, tmp_path, small):
    old, _ = [await host.deploy(text) for text in ("low1", "low2")]
    (small / "filler").write_bytes(bytes(1_000_000))
    assert await host.upkeep.check_disks(small)
    async with running_build(host, engine, tmp_path):
        host.upkeep.start()
        host.upkeep.order(ImageOrders())
        await until(lambda: old not in host.sharing.arrivals.known)
        assert old not in await list_images(host.api)


async def test_a_build_waits_for_a_removal_that_has_begun(host, engine, tmp_path, monkeypatch):
    for text in ("begun1", "begun2"):
        await host.deploy(text)
    steps = []

    async def remove_slowly(*_):
        steps.append("begun")
        await asyncio.sleep(1)
        steps.append("ended")

    monkeypatch.setattr(cleanup.ImageCleaner, "_remove", remove_slowly)
    host.upkeep.start()
    host.upkeep.order(ImageOrders())
    await until(lambda: steps)
    async with running_build(host, engine, tmp_path):
        assert steps[-1] == "ended"


async def test_a_pull_is_the_clusters_unless_the_owner_had_that_name(host):
    await host.build("theirs:1", "t")
    for name in ("theirs:1", "ours:1"):
        async with host.sharing.pulling(name):
            image = await host.build(name, name[:3])
    assert list(host.sharing.arrivals.known) == [image]


@pytest.fixture
def registry(engine):
    with run_registry(engine) as address:
        yield address


@pytest.mark.parametrize(
    ("first", "second", "is_first_the_owners"),
    [
        *((f"staging{it}", f"production{it}", owner) for it in (":1", ":1@", "@") for owner in (False, True)),
        ("staging:1@", "staging:2@", False),
        ("staging:1", "production:1@", False),
        ("staging:1@", "production:1", True),
    ],
)
async def test_an_image_with_two_names_goes_unless_one_pull_was_the_owners(
    host, engine, registry, first, second, is_first_the_owners
):
    """Teams promote an image from one repository to the next. "@" stands for the digest."""
    image = await host.build("promoted:1", uuid.uuid4().hex)
    for tag in ("staging:1", "staging:2", "production:1"):
        engine.docker("tag", image, f"{registry}/{tag}")
        digest = re.search(r"sha256:\w+", engine.docker("push", f"{registry}/{tag}"))[0]
    engine.docker("rmi", "--force", image)
    for short in (first, second):
        name = f"{registry}/{short}".replace("@", f"@{digest}")
        async with contextlib.nullcontext() if is_first_the_owners and short == first else host.sharing.pulling(name):
            await host.api.pull(name, "", lambda: None)
    await sweep_all(host)
    assert (image in await list_images(host.api)) == is_first_the_owners


async def test_an_image_stays_that_the_owner_has_pulled_by_digest_after_the_cluster(host, engine, registry):
    image = await host.build(f"{registry}/ours:1", "owners-pull")
    engine.docker("tag", image, f"{registry}/theirs:1")
    for name in ("ours", "theirs"):
        digest = re.search(r"sha256:\w+", engine.docker("push", f"{registry}/{name}:1"))[0]
    engine.docker("rmi", "--force", image)
    async with host.sharing.pulling(ours := f"{registry}/ours:1@{digest}"):
        await host.api.pull(ours, "", lambda: None)
    engine.docker("pull", theirs := f"{registry}/theirs@{digest}")
    await sweep_all(host)
    assert theirs in engine.docker("image", "inspect", "--format={{.RepoDigests}}", image)


async def sweep_all(host):
    cleaner, later = cleanup.ImageCleaner(host.api, host.sharing.arrivals), time.time() + 2 * cleanup.FRESH
    await cleaner.sweep(await list_images(host.api), cleanup.Retention((), 0), later, at_once=True)


async def test_spares_share_layers_and_follow_the_orders(host):
    one, two = await host.deploy("one"), await host.deploy("two")
    needed = [key_of(one), key_of(two)]
    host.upkeep.start()
    host.upkeep.order(ImageOrders(needed=needed, keep={one: "one", two: "two"}))
    await until(lambda: host.reports and host.reports[-1].spares == {one, two})
    assert sorted(path.stat().st_nlink for path in host.sharing.spares.place(one).iterdir()) == [1, 1, 2]
    host.upkeep.order(ImageOrders(needed=needed, keep={two: "two"}))
    await until(lambda: host.reports[-1].spares == {two})


@pytest.fixture
def small(tmp_path):
    (folder := tmp_path / "small").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m,nr_inodes=40", "tmpfs", folder], check=True)
    yield folder
    subprocess.run(["umount", folder], check=True)


async def test_a_disk_without_inodes_loses_the_build_cache_of_deployments_only(host, small):
    await host.build("own:2", "private", builder="2")
    theirs = await host.cache()
    await asyncio.sleep(1.2)  # an image's time is in whole seconds
    await host.deploy("cached", builder="2")
    assert theirs and await host.cache() > theirs
    assert not short_disks([small], ())
    for number in range(os.statvfs(small).f_favail):
        os.mkdir(small / str(number))
    assert (await host.upkeep.check_disks(small))[0].resource == "inodes"
    host.upkeep.start()

    async def is_trimmed():
        return await host.cache() == theirs

    await until(is_trimmed, every=0.3)


@pytest.mark.parametrize(
    ("flags", "own", "wanted"),
    [
        ((), {}, ("json-file", OPTIONS)),
        ((), {"LogConfig": {"Type": "json-file"}}, ("json-file", OPTIONS)),
        (("--log-opt", "max-size=1g"), {"LogConfig": {"Type": "json-file"}}, ("json-file", {"max-size": "1g"})),
        (("--log-opt", "max-size=1g"), {}, ("json-file", {"max-size": "1g"})),
        (("--log-driver", "local"), {}, ("json-file", OPTIONS)),
        (("--log-driver", "local"), {"LogConfig": {"Type": "local"}}, ("local", {})),
        (
            ("--log-driver=local", "--log-opt=max-size=1g", "--log-opt=compress=true"),
            {"LogConfig": {"Type": "", "Config": {"max-file": "7"}}},
            ("json-file", {"max-size": "1g", "max-file": "7"}),
        ),
        (("--log-driver", "none"), {}, ("none", {})),
    ],
)
async def test_logs_are_limited_unless_somebody_has_chosen(engine, flags, own, wanted):
    engine.remove_containers()
    engine.stop()
    engine.start(*flags)
    async with Engine(str(engine.socket)) as api:
        await LogLimit(api, "probe").add_to(body := {"Image": IMAGE, "HostConfig": dict(own)})
        await api.create("task", body)
    logs = json.loads(engine.docker("inspect", "task"))[0]["HostConfig"]["LogConfig"]
    assert (logs["Type"], logs["Config"]) == wanted
    assert engine.docker("ps", "-a", "--format", "{{.Names}}") == "task"
