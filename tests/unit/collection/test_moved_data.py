"""The copies of a Compose project's move, on a real engine. The test plays the leader."""

import asyncio
import os
import shutil
import subprocess
from dataclasses import replace
from types import SimpleNamespace

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import own_files
from ansible_collections.swarm.cluster.plugins.modules import swarm_agent

from swarm_agent.backups import room
from swarm_agent.identity.settings import Settings
from swarm_agent.model.volume.volume_messages import DataOrigin, Disposal, Dispose, Own
from swarm_agent.worker.engine_calls import Engine
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.deploy.desired import Options
from swarm_client.deploy.moving.host import ComposeHost
from swarm_client.deploy.moving.lock import hold_lock
from swarm_client.deploy.moving.move import Move
from swarm_client.deploy.moving.project import PROJECT
from swarm_client.deploy.moving.record import Record
from swarm_client.rules.findings import Consent
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.support.volume_hosts import VolumeHost
from tests.support.waiting import until
from tests.unit.api.kit import NODE_ID, SmallNode, open_door

from .conftest import run_module
from .test_compose_move import Planned, container, desire
from .test_deploy_plan import EMPTY

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")


@pytest.fixture(scope="module")
def engine():
    private = PrivateEngine()
    try:
        private.start("--bridge=none")
        private.load_image()
        yield private
    finally:
        private.close()


@pytest.fixture
async def host(engine):
    host = VolumeHost("host1", engine, "127.0.0.1")
    await host.start()
    host.order()
    yield host
    await host.stop()


@pytest.fixture
async def door(host, tmp_path):
    node = SmallNode(settings=Settings(state_dir=tmp_path / "state"), volumes=host.local_volumes)
    node.worker = SimpleNamespace(engine=Engine(str(host.engine.socket)))
    async with open_door(tmp_path, host.engine.socket, node) as door:
        yield door
    await node.worker.engine.close()


@pytest.fixture
def original(tmp_path):
    (folder := tmp_path / "uploads").mkdir()
    (folder / "photo").write_text("old")
    return folder


@pytest.fixture
async def own(door, host, original):
    """The order for a volume that has a copy of the original."""
    name = f"shop{os.urandom(3).hex()}.uploads"
    _status, made = await door.call("POST", f"/swarm-agent/v1/originals/{name}/copy?source={original}")
    await host.owns(order := Own(name=name, id=name, generation=1, origin=DataOrigin.COPY, copy_id=made["Copy"]))
    return order


@pytest.fixture
def uninstall(tmp_path, monkeypatch):
    """Run the module up to the removal, which would change this machine."""
    monkeypatch.setattr(swarm_agent, "remove", lambda *_: ["removed"])
    options = {"state": "absent", "home": str(tmp_path / "home"), "state_dir": str(tmp_path / "state")}
    return lambda check=False: run_module("swarm_agent", options, check)


@pytest.mark.parametrize("check", [False, True])
async def test_an_uninstall_names_both_folders_and_its_remedy_needs_no_cluster(host, own, original, uninstall, check):
    refusal = uninstall(check)["msg"]
    assert str(original) in refusal and str(host.data(own.name)) in refusal
    await asyncio.to_thread(subprocess.run, refusal.rpartition(": ")[2], shell=True, check=True)
    assert uninstall(check)["changed"] and (host.data(own.name) / "photo").exists()


@pytest.mark.parametrize("how", Disposal)
async def test_an_uninstall_stops_until_the_copy_is_deleted(host, own, uninstall, tmp_path, how):
    host.order(dispose=[Dispose(own.name, own.id, 2, how)])
    marker = host.root / "swarm-volumes/markers" / own.name
    await until(lambda: not (host.data(own.name) if how is Disposal.RETIRE else marker).exists())
    assert uninstall().get("refused", False) == (how is not Disposal.DELETE)
    assert own_files.list_state_entries(str(tmp_path / "state")) == os.listdir(tmp_path / "state")


@pytest.fixture
def small_disk(engine):
    """The folder of the copies has 1 MB more than the reserve."""
    (folder := engine.folder / "data/swarm-volumes").mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={room.RESERVE + 2**20}", "tmpfs", folder], check=True)
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)


async def test_the_host_measures_an_original_and_its_room(small_disk, door, original):
    (original / "film").write_bytes(b"x" * 2**21)
    _status, answer = await door.call("POST", f"/swarm-agent/v1/originals/s.up/measure?source={original}")
    assert answer["Room"] <= 2**20 and 2**21 < answer["Size"] < 2**22


@pytest.mark.parametrize("target", ["/photo", "/bin/link"])
async def test_a_mounted_file_is_read_with_its_owner_and_mode(door, engine, original, target):
    os.chown(original / "photo", 70, 71)
    (original / "photo").chmod(0o640)
    base = engine.docker("create", "--network=none", IMAGE, "perl", "-e", "symlink 'cat', '/bin/link'")
    engine.docker("start", "--attach", base)
    labels = [f"--label={PROJECT}=files", "--label=com.docker.compose.oneoff=False"]
    engine.docker("create", *labels, f"--volume={original}/photo:{target}:ro", engine.docker("commit", base))
    server = ComposeHost(Client(str(door.path)), "files", NODE_ID, "first")
    project = await asyncio.to_thread(lambda: server.add_details(server.read_project(), [], {"": {target: {}}}))
    engine.remove_containers()
    [found] = project.containers
    assert (found.files, found.permissions) == ({target: {target: b"old"}}, {target: (70, 71, 0o640)})
    assert project.defaults["ShmSize"] == 64 << 20


async def test_a_full_disk_undoes_the_move_and_frees_the_room(small_disk, upgraded, engine, original, uninstall):
    (original / "film").write_bytes(b"x" * (room.RESERVE + 2**21))
    labels = [f"--label={PROJECT}=s", "--label=com.docker.compose.oneoff=False"]
    options = ["--network=none", "--restart=always", "--stop-signal=KILL", f"--volume={original}:/u"]
    old = engine.docker("run", "--detach", *labels, *options, IMAGE)
    app, client = {"volumes": ["./up:/u"]}, Client(str(upgraded.path))
    desired, planned = desire(original.parent, app), Planned(original.parent, app, container(f"{original}:/u"))

    def move():
        server = ComposeHost(client, "s", NODE_ID, "first")
        steps = Move(client, desired, Options(), server, server.read_project(), Record(NODE_ID), planned.data)
        state = replace(EMPTY, manager=NODE_ID, nodes=client.get("/nodes"))
        with (
            hold_lock(client, "s", 1, print) as lock,
            steps.replace_containers(state, planned.plan, lock, Consent(), print, []),
        ):
            pytest.fail("the stack starts without its data")

    with pytest.raises(ClientError, match=r"(?s)(make room|No space).*runs as before"):
        await asyncio.to_thread(move)
    (original / "film").unlink()
    assert (
        engine.docker("inspect", "-f", "{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}", old) == "running always"
    )
    await until(lambda: shutil.disk_usage(small_disk).used == 0)
    assert await upgraded.call("GET", "/configs") == (200, [])
    assert uninstall()["changed"]
