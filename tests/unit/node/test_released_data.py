"""The state folders and backups that released agents wrote open whole (tests/releases/record_data.py).

The expected objects are the releases' own JSON: their API's answers, and the frames of their backups, which are read
here without the agent's structs.
"""

import json
import random
import tarfile
from datetime import datetime
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.identity.keys import NodeKeys, load_certificate
from swarm_agent.identity.state import FORMAT, StateError, StateFolder
from swarm_agent.logs.host import HostLogs
from swarm_agent.manager.control import levels
from swarm_agent.model.base import encode, encode_stored
from swarm_agent.model.kinds import BY_NAME, KINDS
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Cluster, Config, FeatureLevel, Node, Secret, Service
from swarm_agent.model.requests import RestoreRequest
from swarm_agent.model.routing.route_messages import RouteTable
from swarm_agent.model.session import Welcome
from swarm_agent.model.stack.logs import LogQuery
from swarm_agent.model.stack.usage import HOUR, SubjectKind, UsageSubject, choose_window
from swarm_agent.model.volume.volume_messages import Marker, MarkerState
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.node import state_backup
from swarm_agent.pki import locking
from swarm_agent.raft.driver import RaftNode
from swarm_agent.raft.files import OsFiles
from swarm_agent.router.sealed import SealedFile
from swarm_agent.store import archive
from swarm_agent.store.store import Store
from swarm_agent.usage.history import UsageHistory
from swarm_agent.volumes.foreign.name_notes import read_notes
from swarm_agent.volumes.store import VolumeStore
from swarm_agent.worker.data_notes import DataNotes, DataPlace
from swarm_agent.worker.statefile import StateFile
from swarm_agent.worker.worker import STATE_FILE
from swarm_client.rules.levels import OLDEST
from tests.support.waiting import until
from tests.unit.node.test_backup import Nowhere
from tests.unit.ports import free_port

DATA = Path(__file__).parents[2] / "releases" / "data"
LEVELS = {
    "c8b5bad": 1,
    "9ae54e9f": 2,
    "48b48c0c": 3,
    "40ce28c5": 4,
    "a465de93": 5,
    "edc0a447": 6,
    "8e5018ff": 7,
    "905a88bf": 8,
}
V0_5, V0_7, V0_8, V0_10 = 3, 5, 6, 8
WITH_VOLUMES = [name for name, level in LEVELS.items() if level >= V0_5]
SINCE_0_10 = [name for name, level in LEVELS.items() if level >= V0_10]
FIRST_KINDS = {"cluster", "node", "service", "task", "network", "secret", "config"}


class Release:
    def __init__(self, name, scratch):
        self.name, self._scratch = name, scratch
        self.facts = json.loads((DATA / name / "record.json").read_text())
        self.backup, self.secret = DATA / name / "cluster.snapshot", self.facts["passphrase"].encode()
        self.lock = locking.parse_unlock_key(self.facts["unlock_key"])
        with self.backup.open("rb") as file:
            stream = b"".join(archive.read(file, self.secret)[1])
        frames = []
        while stream:
            end = 4 + int.from_bytes(stream[:4], "big")
            frames.append(json.loads(stream[4:end]))
            stream = stream[end:]
        self.index = frames[0]["index"]
        self.objects = {(frame["kind"], one["ID"]): one for frame in frames[1:-1] for one in frame["objects"]}

    def folder(self, role):
        return StateFolder(self.unpacked(role))

    def unpacked(self, name, to=""):
        root = self._scratch / (to or name)
        with tarfile.open(DATA / self.name / f"{name}.tar.gz") as tar:
            for member in filter(tarfile.TarInfo.isfile, tar):
                (root / member.name).parent.mkdir(parents=True, exist_ok=True)
                (root / member.name).write_bytes(tar.extractfile(member).read())
        return root


@pytest.fixture(params=LEVELS)
def release(request, tmp_path):
    return Release(request.param, tmp_path)


def stored(view):
    return {(kind.KIND, one.id): json.loads(encode_stored(one)) for kind in KINDS for one in view.all(kind)}


def lost(old, new, path=""):
    """The paths of the values in `old` that `new` lacks or has changed. `new` may have more fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [one for key in old for one in lost(old[key], new.get(key, "missing"), f"{path}/{key}")]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [one for n, pair in enumerate(zip(old, new, strict=True)) for one in lost(*pair, f"{path}/{n}")]
    return [] if old == new else [f"{path}: {old!r} became {new!r}"]


def test_every_recorded_release_is_tested_and_has_every_kind(release):
    assert {path.name for path in DATA.iterdir()} == LEVELS.keys()
    expected = BY_NAME.keys() if LEVELS[release.name] >= V0_5 else FIRST_KINDS
    expected = set(expected) - (
        set() if LEVELS[release.name] > V0_5 else {"deployment", "kept service", "retired", "image", "alert receiver"}
    )
    expected -= set() if LEVELS[release.name] >= V0_7 else {"offsite", "backup proof", "variable", "access key"}
    expected -= set() if LEVELS[release.name] >= V0_8 else {"end record", "log purge", "maintenance", "variable record"}
    expected -= set() if LEVELS[release.name] > V0_8 else {"preview", "preview setup", "variable expiry"}
    expected -= set() if LEVELS[release.name] >= V0_10 else {"default backups", "tag checks", "image tag"}
    expected -= set() if LEVELS[release.name] > V0_10 else {"release", "release step", "joint pause"}
    assert expected <= {kind for kind, _ in release.objects} <= BY_NAME.keys()


def test_a_backup_has_all_objects_with_all_fields(release):
    view = state_backup.load(release.backup, release.secret).view
    assert stored(view).keys() == release.objects.keys()
    assert lost(release.objects, stored(view)) == []
    assert [it.level for it in view.all(FeatureLevel)] == [LEVELS[release.name]] * (LEVELS[release.name] >= V0_5)
    assert view.cluster().blacklisted and bool(view.cluster().page_tokens) == (LEVELS[release.name] > 1)


def test_clients_see_what_the_release_showed_them(release):
    view = state_backup.load(release.backup, release.secret).view
    kinds = [BY_NAME[name] for name in FIRST_KINDS]  # the others are not in Docker's API, and some have a node's id
    shown = {one.id: json.loads(encode(one)) for kind in kinds for one in view.all(kind)}
    assert lost({one["ID"]: one for one in release.facts["api"]}, shown) == []


async def test_a_locked_managers_snapshot_and_log_replay_to_the_same_objects(release):
    folder = release.folder("manager")
    state = folder.load()
    with pytest.raises(locking.Locked):
        load_certificate(folder, None)
    assert load_certificate(folder, release.lock).identity.node_id == state.node_id
    assert {path.suffix for path in folder.raft.iterdir()} >= {".snap", ".wal"}
    store, seen = Store(), {}
    store.subscribe(lambda changes: seen.update({store.index: stored(store.view())}))
    keys = NodeKeys(folder, release.lock).raft_keys().raw
    raft = await RaftNode.start(OsFiles(folder.raft), state.raft_id, keys, store, Nowhere(), rng=random.Random(1))
    try:
        await until(lambda: store.index >= release.index)
    finally:
        await raft.stop()
    assert seen[release.index].keys() == release.objects.keys()
    assert lost(release.objects, seen[release.index]) == []


@pytest.mark.parametrize("role", ["manager", "worker"])
def test_a_hosts_state_and_tasks_keep_all_fields(release, role):
    folder = release.folder(role)
    file, state = folder.root / "state.json", folder.load()
    written = json.loads(file.read_text())
    folder.save(state)
    assert lost(written, json.loads(file.read_text())) == [] and state.role == role
    assert load_certificate(folder, release.lock if role == "manager" else None).identity.role == role
    tasks = StateFile(folder.worker / STATE_FILE, state.node_id)
    saved = tasks.load()
    assert saved.tasks and lost(json.loads(tasks.path.read_text()), json.loads(encode_stored(saved))) == []


@pytest.mark.parametrize("release", WITH_VOLUMES, indirect=True)
def test_a_volume_stays_open_on_its_owner_and_retired_on_its_former_host(release):
    volumes = state_backup.load(release.backup, release.secret).view.all(Volume)
    [volume] = [it for it in volumes if it.name == "ledger"]
    owner, former = (VolumeStore(release.unpacked(f"{role}-volumes")) for role in ("manager", "worker"))
    assert owner.marker("ledger") == Marker(volume.id, volume.generation, MarkerState.OPEN)
    assert owner.is_tagged("ledger", owner.marker("ledger"))
    assert (owner.data("ledger") / "file").read_text() == "kept\n"
    assert former.marker("ledger").state is MarkerState.RETIRED
    [copy] = former.copies()
    assert (copy.volume_id, Path(copy.path, "file").read_text()) == (volume.id, "kept\n")


@pytest.mark.parametrize("release", WITH_VOLUMES, indirect=True)
def test_a_router_opens_its_saved_routes(release):
    folder = release.folder("worker")
    key = load_certificate(folder, None).key
    table = SealedFile(folder.router / "routes", RouteTable).load(key)
    assert [route.host for route in table.routes] == [name for it in table.certificates for name in it.names] != []
    written = SealedFile(folder.router / "routes", dict).load(key)
    assert lost(written, json.loads(msgspec.json.encode(table))) == []
    assert bool(table.error_pages and table.maintenance) == (LEVELS[release.name] >= V0_8)
    assert SealedFile(folder.router / "welcome", Welcome).load(key).node.id == folder.load().node_id


@pytest.mark.parametrize("release", WITH_VOLUMES, indirect=True)
async def test_a_host_finds_the_kept_log_of_a_removed_service(release):
    folder, data_root = release.folder("manager"), release.unpacked("manager-volumes")
    logs = HostLogs(folder.load().node_id, lambda: data_root, folder.worker, budget=10**9, days=36500)
    logs.start()
    try:
        answer = b"".join([chunk async for chunk in logs.search(LogQuery(stack="logged"), purge="")])
    finally:
        await logs.stop(leave=False)
    _sources, *entries = [json.loads(line) for line in answer.splitlines() if line]
    written = [str(number) for number in range(1, 501)] if LEVELS[release.name] >= V0_8 else []
    assert [entry["Text"] for entry in entries] == written


@pytest.mark.parametrize("release", SINCE_0_10, indirect=True)
def test_a_host_reads_the_history_of_its_usage(release):
    ended = datetime.fromisoformat(max(one["UpdatedAt"] for one in release.facts["api"]))
    now = int(ended.timestamp()) + HOUR
    history = UsageHistory(release.folder("manager").usage / "history.db", wall=lambda: now)
    series = {it.subject: it.steps for it in history.read(choose_window(now, 2 * HOUR, 120), now, lambda subject: True)}
    for subject in UsageSubject(SubjectKind.HOST), UsageSubject(SubjectKind.SERVICE, "broker", "broker_queue"):
        assert series[subject] and all(totals.seconds and totals.used for _number, totals in series[subject])


@pytest.mark.parametrize("kept_by", ["host", "volume"])
@pytest.mark.parametrize("release", SINCE_0_10, indirect=True)
async def test_a_task_finds_its_host_name_with_its_data(release, kept_by, tmp_path, monkeypatch):
    data = VolumeStore(release.unpacked("manager-volumes")).data("broker_data")
    if kept_by == "volume":  # only root can set such an attribute
        with tarfile.open(DATA / release.name / "manager-volumes.tar.gz") as tar:
            headers = tar.getmember("volumes/broker_data/_data").pax_headers
        monkeypatch.setattr("os.getxattr", lambda _path, name: headers[f"SCHILY.xattr.{name}"].encode())
    notes = DataNotes(release.folder("manager").worker if kept_by == "host" else tmp_path / "another host")
    [note] = await notes.read("queue.1", [DataPlace("broker_data", root=data)])
    assert note.hostname == (data / "name").read_text().strip()


@pytest.mark.parametrize("release", SINCE_0_10, indirect=True)
def test_a_host_finds_the_names_that_it_withholds_from_compose(release):
    notes = read_notes(VolumeStore(release.unpacked("manager-volumes")), copies=())
    assert {it.volume: it.names for it in notes} == {"ledger": {}, "broker_data": {"broker-queue-1": "broker/queue"}}


async def restore_backup(release, hosts):
    node = await hosts.make()
    await node.restore(RestoreRequest(path=str(release.backup), listen_addr=f"127.0.0.1:{free_port()}"), release.secret)
    return node


async def open_folder(release, hosts):
    """Start an agent on the folder of the release's only manager, at a loopback address."""
    folder, port = StateFolder(release.unpacked("manager", to="h1/state")), free_port()
    addresses = {"listen": "127.0.0.1", "advertise": "127.0.0.1", "data_path": "127.0.0.1"}
    folder.save(replace(folder.load(), listen_port=port, advertise_port=port, managers=[], **addresses))
    node = await hosts.make()
    await node.unlock(release.facts["unlock_key"])
    return node


@pytest.fixture(params=[restore_backup, open_folder])
async def node(request, release, hosts):
    node = await request.param(release, hosts)
    await until(lambda: node.membership.welcomed.is_set())
    return node


async def test_an_old_cluster_gets_the_oldest_supported_level_and_signs_its_rows(node, release):
    view = await node.manager().store.read()
    assert levels.current(view) == node.membership.state.level == OLDEST  # the absent worker holds it there
    assert view.cluster().row_key and view.cluster().rows_signed
    [recorded] = [one for (kind, _id), one in release.objects.items() if kind == "cluster"]
    assert view.cluster().row_key == (recorded.get("_RowKey") or view.cluster().row_key)


async def test_an_old_cluster_runs_with_its_objects(node, release):
    now = stored(await node.manager().store.read())
    for (kind, id_), old in release.objects.items():
        if BY_NAME[kind] in (Cluster, Service, Secret, Config):
            kept = {key: old[key] for key in ("Spec", "JoinTokens", "_CAKey", "_PageTokens") if key in old}
            assert lost(kept, now[kind, id_]) == []
        elif BY_NAME[kind] is Node:
            assert now[kind, id_]["Spec"].get("Labels") == old["Spec"].get("Labels")


@pytest.mark.parametrize("newer", [{"format": FORMAT + 1, "node_id": {}}, {"level": CURRENT + 1}])
def test_the_state_of_a_newer_agent_is_refused_and_left_alone(release, newer):
    folder = release.folder("worker")
    folder.save(folder.load())
    file = folder.root / "state.json"
    written = json.loads(file.read_text())
    assert written["format"] == FORMAT
    file.write_text(text := json.dumps(written | newer))
    with pytest.raises(StateError, match="`swarm upgrade`"):
        folder.load()
    assert file.read_text() == text
