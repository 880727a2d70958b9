"""What hosts do with volumes on the leader's orders, with two real engines. The target's volumes are on a small disk
of their own, as when a cloud disk is mounted at DATA_ROOT/volumes."""

import asyncio
import os
import re
import shutil
import subprocess

import pytest
from msgspec.structs import replace

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import VolumeClaim
from swarm_agent.model.specs import HealthConfig, Mount
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volume_messages import DataOrigin, Disposal, Dispose, MarkerState, MovePhase, Own, Survey
from swarm_agent.pki import tls
from swarm_agent.transfers.tunnel import Tunnel
from swarm_agent.volumes import local_volumes, moves, ownership, rounds, rsync, store
from swarm_agent.volumes.moves import GREETING, PassRequest, PassVerdict
from swarm_agent.worker.content import COPY_OF
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.support.volume_hosts import VolumeHost, fill, inventory, path_with_oldest_rsync
from tests.support.waiting import eventually
from tests.support.workerkit import Bench, make_task, wanting

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")


@pytest.fixture(scope="module")
def engines(tmp_path_factory):
    engines = [PrivateEngine(), PrivateEngine()]
    try:
        disk, volumes = engines[1].folder / "disk", engines[1].folder / "data/volumes"
        volumes.mkdir(parents=True)
        # The engine would otherwise bind its data root onto itself, which hides the disk.
        subprocess.run(["mount", "--bind", "--make-shared", volumes.parent, volumes.parent], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=120m", disk.name, volumes], check=True)
        for engine in engines:
            engine.start("--bridge=none", "--iptables=false")
        engines[0].load_image()
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", path_with_oldest_rsync(tmp_path_factory.mktemp("rsync")))
            yield engines
    finally:
        for engine in engines:
            engine.close()


@pytest.fixture
async def source(engines):
    host = VolumeHost("source", engines[0], "127.0.0.2")
    await host.start()
    yield host
    await host.stop()


@pytest.fixture
async def target(engines, source):
    host = VolumeHost("target", engines[1], "127.0.0.3")
    await host.start(source.port)
    yield host
    await host.stop()


@pytest.fixture
async def bench(source, tmp_path):
    bench = Bench(source.engine, tmp_path, volumes=source.local_volumes)
    await bench.start()
    yield bench
    await bench.stop()
    source.engine.remove_containers()


@pytest.fixture
def name(request):
    return re.sub(r"\W+", "-", request.node.name)[-60:].strip("-_")


def task_on(own, **more):
    claim = VolumeClaim(name=own.name, id=own.id, generation=own.generation)
    return make_task(mounts=[Mount(type="volume", source=own.name, target="/data")], **{"claims": [claim], **more})


async def advance(source, target, own, phase, size=1000, move="m1"):
    """Give both hosts the orders of a phase."""
    source.order(own=[own], send=[target.transfer(own, phase, size, move)])
    if phase is not MovePhase.PREPARE:
        target.order(receive=[source.transfer(own, phase, size, move)])


async def copy(source, target, own):
    await advance(source, target, own, MovePhase.PREPARE)
    size = (await source.reaches(MovePhase.PREPARE)).size
    await advance(source, target, own, MovePhase.COPY, size)
    await target.reaches(MovePhase.COPY)


async def finish(source, target, own):
    await advance(source, target, own, MovePhase.STOP)
    await source.reaches(MovePhase.STOP)
    await advance(source, target, own, MovePhase.FINISH)
    await target.reaches(MovePhase.FINISH)


def committed(own):
    return replace(own, generation=2, origin=DataOrigin.COPY, copy_id=f"m1-{own.name}")


def retirement(own, how=Disposal.RETIRE):
    return Dispose(name=own.name, id=own.id, generation=own.generation + 1, how=how)


async def copy_of(host, name):
    return await host.until(lambda report: next((it for it in report.set_aside if it.name == name), None))


# --- the guard -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("damage", "reason"),
    [("pruned", "has vanished"), ("recreated", "created again"), ("stale", "generation 1, but 2 is expected")],
)
async def test_a_task_never_gets_other_data(source, bench, name, damage, reason):
    own = await source.create(name)
    if damage == "stale":
        own = replace(own, generation=2)
    else:
        await source.lose(name)
    if damage == "recreated":
        source.engine.docker("volume", "create", name)
    source.order(own=[own])
    bench.assign(task := task_on(own))
    assert reason in (await bench.seen.state(task, TaskState.REJECTED)).err
    await source.found(name, lambda it: reason in it.error)
    assert source.data(name).exists() == (damage != "pruned")
    assert not bench.containers()


async def test_a_prepared_task_waits_while_its_volume_is_sealed(source, target, bench, name):
    own = await source.create(name)
    bench.assign(task := task_on(own, desired=TaskState.READY))
    await bench.seen.state(task, TaskState.READY)
    await advance(source, target, own, MovePhase.STOP)
    await source.reaches(MovePhase.STOP)
    unclaimed = task_on(own, claims=[], slot=2)
    source.order(own=[own])  # a leader that does not know the move
    bench.change(wanting(task, TaskState.RUNNING), unclaimed)
    for one in (task, unclaimed):
        await bench.seen.until(
            lambda one=one: one.id in bench.seen.statuses and "sealed" in bench.seen.statuses[one.id].err, "it waits"
        )
    assert not source.engine.docker("ps", "-q", "--filter", f"ancestor={IMAGE}")
    source.order(own=[replace(own, reopen="m1")])
    await bench.seen.state(task, TaskState.RUNNING)


async def test_a_task_waits_for_the_container_of_a_forgotten_task(source, bench, name):
    own = await source.create(name)
    label = "com.docker.swarm.task.id=forgotten"
    source.engine.docker("run", "-d", "--name", "earlier", "--label", label, "-v", f"{name}:/data", IMAGE)
    bench.assign(task := task_on(own))
    await bench.seen.until(lambda: task.id in bench.seen.statuses and bench.seen.statuses[task.id].err, "it waits")
    assert bench.seen.statuses[task.id].err == f"Waiting: container earlier still uses volume {name}"
    source.engine.docker("kill", "earlier")
    await bench.seen.state(task, TaskState.RUNNING)


def taking_over(name, container):
    return Own(name, f"id-{name}", 1, DataOrigin.ANONYMOUS, container, labels={"swarm.volumes.folder": "/db"})


async def test_an_anonymous_volume_is_taken_over_when_its_container_has_stopped_also_after_a_crash(source, name):
    order = taking_over(name, container := source.engine.docker("run", "-d", "-v", "/db/", IMAGE))
    source.order(own=[order])
    assert not (await source.found(name, lambda it: "is still running with the data of /db" in it.error)).marker
    source.engine.docker("exec", container, "sh", "-c", "echo late > /db/file")
    source.engine.docker("kill", container)
    await source.owns(order)
    await source.stop(leave=False)
    shutil.rmtree(source.root / "swarm-volumes/markers" / name)  # as after a crash that followed the rename
    source.engine.docker("rm", "--volumes", container)
    await source.start()
    await source.owns(order)
    assert (source.data(name) / "file").read_text() == "late\n"


async def test_a_takeover_makes_an_empty_volume_only_if_the_container_had_none(source, name):
    container = source.engine.docker("create", IMAGE)
    await source.owns(taking_over(name, container))
    assert not list(source.data(name).iterdir())
    source.engine.docker("rm", container)
    source.order(own=[taking_over(f"{name}2", container)])
    assert not (await source.found(f"{name}2", lambda it: "the data of /db was removed" in it.error)).exists


async def test_a_pause_is_no_failed_healthcheck(source, bench):
    check = HealthConfig(test=["CMD", "test", "!", "-e", "/tmp/sick"], interval=200_000_000, retries=2)
    bench.assign(task := make_task(healthcheck=check))
    await bench.seen.state(task, TaskState.RUNNING)
    source.engine.docker("pause", task.name)
    assert bench.inspect(task, "{{.State.Health.Status}}") == "unhealthy"
    await bench.restart()
    source.engine.docker("unpause", task.name)
    await asyncio.to_thread(eventually, lambda: bench.inspect(task, "{{.State.Health.Status}}") == "healthy")
    assert bench.seen.statuses[task.id].state is TaskState.RUNNING
    source.engine.docker("exec", task.name, "touch", "/tmp/sick")
    assert "unhealthy" in (await bench.seen.state(task, TaskState.FAILED)).err


# --- adoption and disposal -------------------------------------------------------------------------------------------


async def test_a_name_of_64_hexadecimal_digits_is_a_name_like_any_other(source):
    managed, plain, copy = (digit * 64 for digit in "abc")
    source.engine.docker("volume", "create", plain)
    source.engine.docker("volume", "create", "--label", f"{COPY_OF}=task", copy)
    source.engine.docker("create", "-v", "/anonymous", IMAGE)
    await source.create(managed)
    source.order()
    assert (await source.found(managed)).exists
    labels_anonymous = int(source.engine.docker("version", "-f", "{{.Server.Version}}").split(".")[0]) >= 23
    reported = {it.name for it in source.report.volumes if len(it.name) == 64}
    assert reported == ({managed, plain} if labels_anonymous else {managed})


async def test_a_survey_measures_and_tells_external_volumes(source, name, tmp_path):
    source.engine.docker("volume", "create", name)
    (source.data(name) / "file").write_bytes(os.urandom(1_000_000))
    for path in (source.data(name) / "file", source.data(name)):
        os.utime(path, (0, 1_700_000_000))
    source.engine.docker("volume", "create", "-o", "type=none", "-o", "o=bind", "-o", f"device={tmp_path}", "bound")
    source.order(surveys=[Survey(id="s1", name=name), Survey(id="s2", name="bound"), Survey(id="s3", name="absent")])
    await source.until(lambda report: report.surveyed == ["s1", "s2", "s3"])
    found = {it.name: it for it in source.report.volumes}
    assert 1_000_000 <= found[name].size < 1_100_000
    assert found[name].changed_at.startswith("2023-11-14T22:13:20")
    assert found["bound"].external
    assert "absent" not in found
    source.order(own=[Own(name=it, id="i", generation=1, origin=DataOrigin.ADOPT) for it in ("bound", "absent")])
    await source.found("bound", lambda it: "driver or options" in it.error)
    await source.found("absent", lambda it: "does not have it" in it.error)


async def test_a_stale_copy_is_set_aside_once_its_container_has_stopped(source, name):
    own = await source.create(name)
    (source.data(name) / "file").write_text("older")
    source.engine.docker("run", "-d", "--name", "stale", "-v", f"{name}:/data", IMAGE)
    source.order(dispose=[retirement(own)])
    await source.found(name, lambda it: "container stale still uses" in it.error)
    source.engine.docker("kill", "stale")
    kept = await copy_of(source, name)
    with pytest.raises(RuntimeError, match="no such file"):
        source.engine.docker("start", "stale")
    source.order(own=[own])  # a leader with an outdated store
    await source.found(name, lambda it: "has left this host" in it.error and not it.exists)
    source.engine.docker("rm", "stale")
    await asyncio.to_thread(eventually, lambda: name not in source.engine.docker("volume", "ls", "-q"))
    source.order(dispose=[retirement(own, Disposal.DELETE)])
    await source.until(lambda report: name not in [it.name for it in report.volumes])
    assert kept.id in [it.id for it in source.report.set_aside]

    await source.owns(replace(own, generation=3, origin=DataOrigin.COPY, copy_id=kept.id))
    assert (source.data(name) / "file").read_text() == "older"


async def test_data_returns_to_a_volume_that_a_stopped_container_refers_to(source, name):
    own = await source.create(name)
    (source.data(name) / "file").write_text("back")
    source.engine.docker("create", "-v", f"{name}:/data", IMAGE)
    source.order(dispose=[retirement(own)])
    kept = await copy_of(source, name)
    await source.owns(replace(own, generation=3, origin=DataOrigin.COPY, copy_id=kept.id))
    assert source.engine.docker("run", "--rm", "-v", f"{name}:/data", IMAGE, "cat", "/data/file") == "back"
    source.engine.remove_containers()


async def test_a_host_that_cannot_delete_a_copy_still_reports(source, name, monkeypatch):
    def refuse(*arguments):
        raise OSError("read-only file system")

    (await source.local_volumes.root() / "moves/left-over").mkdir(parents=True)
    monkeypatch.setattr(store.VolumeStore, "throw_away", refuse)
    assert (await source.owns(await source.create(name))).exists


@pytest.mark.parametrize("how", [Disposal.DELETE, Disposal.FORGET])
async def test_only_a_removal_deletes_data(source, name, how):
    own = await source.create(name)
    source.order(dispose=[replace(retirement(own, how), id="another")])
    assert (await source.found(name)).marker
    source.order(dispose=[retirement(own, how)])
    await source.until(lambda report: not any(it.name == name and it.marker for it in report.volumes))
    assert source.data(name).exists() == (how is Disposal.FORGET)


# --- moves -----------------------------------------------------------------------------------------------------------


async def test_a_move_keeps_everything_and_sees_changes_that_left_no_trace(source, target, name):
    own, data = await source.create(name), source.data(name)
    fill(data)
    target.engine.docker("volume", "create", name)
    (target.data(name) / "other").write_text("was here before")
    await copy(source, target, own)

    before = (data / "plain").stat()
    with (data / "plain").open("r+b") as file:
        file.write(bytes(100_000))
    os.utime(data / "plain", ns=(before.st_atime_ns, before.st_mtime_ns))
    with (data / "plain").open("r+b") as file:
        file.seek(2_000_000)
        file.write(bytes(1_000_000))
    os.utime(data / "plain", ns=(before.st_atime_ns, before.st_mtime_ns))
    (data / "shared/two").unlink()
    (data / "shared/two").write_text("split!")
    (data / "shared/three").hardlink_to(data / "shared/two")
    (data / "pipe").rename(data / "renamed")
    wanted = inventory(data)
    await finish(source, target, own)
    await target.owns(committed(own))

    assert inventory(target.data(name)) == wanted
    assert (target.data(name) / "sparse").stat().st_blocks * 512 < 1_000_000
    assert os.listdir((await copy_of(target, name)).path) == ["other"]
    source.order(dispose=[retirement(own)])
    old = await copy_of(source, name)
    assert inventory(type(data)(old.path)) == wanted
    source.order(discard=[old.id])
    await asyncio.to_thread(
        eventually, lambda: not os.path.exists(old.path) and not os.listdir(source.root / "swarm-volumes/trash")
    )


async def test_a_prune_spares_the_agents_folder_on_a_disk_of_volumes(target, name):
    own = await target.create(name)
    (target.data(name) / "file").write_text("kept")
    target.order(dispose=[retirement(own)])
    kept = await copy_of(target, name)
    await asyncio.to_thread(target.engine.stop)
    await asyncio.to_thread(target.engine.start, "--bridge=none", "--iptables=false")
    await target.local_volumes.engine.ask("POST", "/v1.41/volumes/prune")
    assert os.listdir(kept.path) == ["file"]


@pytest.mark.parametrize("step", ["set_aside", "write_tag", "rename", "write_marker"])
async def test_an_installation_continues_after_a_crash(source, target, name, monkeypatch, step):
    own = await source.create(name)
    (source.data(name) / "file").write_text("moved")
    target.engine.docker("volume", "create", name)
    (target.data(name) / "other").write_text("was here before")
    await copy(source, target, own)
    await finish(source, target, own)

    def crash(*arguments):
        raise OSError("crashed")

    with monkeypatch.context() as patch:
        patch.setattr(ownership if step == "rename" else store.VolumeStore, step, crash)
        target.order(own=[committed(own)])
        assert (await target.found(name, lambda it: it.error)).marker is None
        await target.restart()
    await target.owns(committed(own))
    assert os.listdir(target.data(name)) == ["file"]
    assert [os.listdir(it.path) for it in target.report.set_aside if it.name == name] == [["other"]]


async def test_a_move_continues_after_both_agents_restart(source, target, name):
    own = await source.create(name)
    fill(source.data(name))
    await advance(source, target, own, MovePhase.COPY)
    await asyncio.to_thread(
        eventually, lambda: list(target.root.glob(f"volumes/.*/moves/m1-{name}/data/*")), every=0.005
    )
    for host in (source, target):
        await host.restart()
    await finish(source, target, own)
    await source.restart()  # the target needs it no more
    await target.restart()
    target.order(receive=[source.transfer(own, MovePhase.FINISH)])
    await target.reaches(MovePhase.FINISH)
    await target.owns(committed(own))
    assert inventory(target.data(name)) == inventory(source.data(name))


async def test_a_volume_is_sealed_only_when_no_container_uses_it(source, target, name):
    own = await source.create(name)
    source.engine.docker("run", "-d", "--name", "by-hand", "-v", f"{name}:/data", IMAGE)
    await advance(source, target, own, MovePhase.STOP)
    found = await source.found(name, lambda it: it.containers == ["by-hand"])
    assert found.marker.state is MarkerState.OPEN
    source.engine.docker("kill", "by-hand")
    await source.reaches(MovePhase.STOP)
    source.engine.docker("start", "by-hand")
    await advance(source, target, own, MovePhase.FINISH)
    assert "container by-hand was started on the sealed volume" in await target.move_error()
    source.engine.remove_containers()


@pytest.mark.parametrize(("announced", "reason"), [(130_000_000, "the move needs 204 MB"), (1, "disk became full")])
async def test_a_full_target_fails_the_move_and_gets_its_space_back(source, target, name, announced, reason):
    own = await source.create(name)
    (source.data(name) / "large").write_bytes(os.urandom(1_000_000) * 130)
    await advance(source, target, own, MovePhase.COPY, announced)
    assert reason in await target.move_error()
    target.order()
    await asyncio.to_thread(eventually, lambda: os.statvfs(target.root / "volumes").f_bavail * 4096 > 90_000_000)
    await source.lose(name)


async def test_each_side_talks_only_to_the_node_of_its_order(source, target, name, monkeypatch):
    own = await source.create(name)
    source.order(own=[own], send=[replace(target.transfer(own, MovePhase.COPY), peer_id="third")])
    async with Tunnel.dial(GREETING, (source.address, source.port), tls.client_context(target.certificate)) as tunnel:
        await tunnel.send(PassRequest(name, "m1", final=False))
        assert "has not instructed the source host to send" in (await tunnel.receive(PassVerdict)).error
    monkeypatch.setattr(moves, "PATIENCE", 0)
    target.order(receive=[replace(source.transfer(own, MovePhase.COPY), peer_id="third")])
    assert "another node (source) answers" in await target.move_error()


async def test_the_final_pass_skips_verified_files_unless_an_agent_has_restarted(source, target, name, monkeypatch):
    monkeypatch.setattr(rounds, "SETTLED", 0)
    runs, send = [], rsync.send
    monkeypatch.setattr(rsync, "send", lambda tunnel, data, run: (runs.append(run), send(tunnel, data, run))[1])
    for restarted in (None, source, target):
        own = await source.create(f"{name}-{restarted and restarted.name}")
        (source.data(own.name) / "file").write_text("same")
        await copy(source, target, own)
        assert target.report.moves[0].stop_ms > 0
        if restarted:
            await restarted.restart()
        runs.clear()
        await finish(source, target, own)
        if restarted is target:  # it also begins the first copy again, until the final pass is ordered
            assert runs[0] == rsync.EVERYTHING
        else:
            assert runs == [rsync.EVERYTHING if restarted else rsync.TREE]


async def test_the_target_of_a_failed_move_keeps_its_copy_until_it_is_told(source, target, name):
    own = await source.create(name)
    (source.data(name) / "file").write_text("the last copy")
    await copy(source, target, own)
    target.order()
    kept = await copy_of(target, name)
    assert (kept.move_id, kept.volume_id, kept.generation) == ("m1", own.id, 1)
    await target.owns(replace(own, generation=2, origin=DataOrigin.COPY, copy_id=kept.id))
    assert (target.data(name) / "file").read_text() == "the last copy"


@pytest.mark.parametrize("failed", ["before", "midway", "not at all"])
async def test_a_host_goes_back_to_the_former_data(source, name, monkeypatch, failed):
    own = await source.create(name)
    (source.data(name) / "file").write_text("former")
    restored = await source.local_volumes.root() / "backups" / name / "data"
    restored.mkdir(parents=True)
    (restored / "file").write_text("restored")
    restore = replace(own, generation=2, origin=DataOrigin.RESTORE, copy_id=name)
    if failed == "before":
        source.engine.docker("run", "-d", "-v", f"{name}:/data", IMAGE)
    with monkeypatch.context() as patch:
        if failed == "midway":
            patch.setattr(ownership, "rename", lambda *_: os.rmdir("/proc"))
        source.order(own=[restore])
        await source.found(name, lambda it: it.marker.generation == 2 if failed == "not at all" else it.error)
        source.order()
    await source.owns(replace(own, generation=3, origin=DataOrigin.FORMER, former=1))
    assert (source.data(name) / "file").read_text() == "former"
    source.engine.remove_containers()


# --- clean-ups -------------------------------------------------------------------------------------------------------


async def prune(host):
    for kind in ("containers", "images", "volumes"):
        await host.local_volumes.engine.ask("POST", f"/v1.41/{kind}/prune")  # this version prunes named volumes too
    return host.engine.docker("volume", "ls", "-q").split()


async def held(host, name):
    filters = "--filter", "label=swarm.volumes.holder", "--filter", f"volume={name}"
    await asyncio.to_thread(eventually, lambda: host.engine.docker("ps", "-q", *filters))


async def test_a_prune_on_the_engine_spares_an_idle_volume_until_it_is_released(source, name):
    own = await source.create(name)
    source.engine.docker("volume", "create", "unmanaged")
    await held(source, name)
    assert {name, "unmanaged"} & set(await prune(source)) == {name}
    source.order(dispose=[retirement(own, Disposal.FORGET)])
    await source.until(lambda report: not any(it.name == name and it.marker for it in report.volumes))
    assert name not in await prune(source)
    assert not source.engine.docker("ps", "-aq", "--filter", "label=swarm.volumes.holder")


async def test_a_prune_on_the_engine_spares_the_source_of_a_move(source, target, name, monkeypatch):
    monkeypatch.setattr(local_volumes, "IDLE_AFTER", 1000)
    own = await source.create(name)
    fill(source.data(name))
    await copy(source, target, own)
    await held(source, name)
    await advance(source, target, own, MovePhase.STOP)
    await source.reaches(MovePhase.STOP)
    assert name in await prune(source)
    await finish(source, target, own)
    await target.owns(committed(own))
    assert inventory(target.data(name)) == inventory(source.data(name))


async def test_a_prune_through_the_agent_spares_a_volume_that_has_just_become_idle(source, name, monkeypatch):
    monkeypatch.setattr(local_volumes, "IDLE_AFTER", 1000)
    await source.create(name)
    async with source.local_volumes.sheltered():
        assert name in await prune(source)


# --- other data under the same name ----------------------------------------------------------------------------------


async def waits_until_accepted(source, bench, own, reason):
    source.order(own=[own])
    await source.found(own.name, lambda it: reason in it.doubt)
    bench.assign(task := task_on(own))
    await bench.seen.until(lambda: task.id in bench.seen.statuses and reason in bench.seen.statuses[task.id].err, "why")
    assert task.name not in bench.containers()
    with pytest.raises(ClusterError, match=reason):
        await source.local_volumes.data_of(own.id, own.generation)
    accepted = replace(own, generation=2, origin=DataOrigin.ADOPT, stamp=0)
    await source.owns(accepted)
    bench.assign(task := task_on(accepted))
    await bench.seen.state(task, TaskState.RUNNING)


@pytest.mark.parametrize("kind", ["tmpfs", "ramfs"])  # the second has no extended attributes
async def test_a_task_waits_while_the_volumes_own_disk_is_not_mounted(source, bench, name, kind):
    own = await source.create(name)
    subprocess.run(["mount", "-t", kind, "disk", source.data(name)], check=True)  # noqa: ASYNC221
    source.order(own=[own])
    await source.found(name, lambda it: "a different folder" in it.doubt)
    own = replace(own, id=f"{own.id}-on-disk")
    await source.owns(replace(own, origin=DataOrigin.ADOPT))
    await source.found(name, lambda it: it.stamp and not it.doubt)
    subprocess.run(["umount", "--lazy", source.data(name)], check=True)  # noqa: ASYNC221
    await waits_until_accepted(source, bench, own, "is not mounted now")


@pytest.mark.parametrize("disk", ["the host's", "the volume's"])
async def test_a_task_waits_on_a_snapshot_from_before_the_last_backup(source, bench, name, tmp_path, disk):
    own = await source.create(name)
    folders = [source.data(name), *([source.root / "swarm-volumes/markers" / name] if disk == "the host's" else [])]
    before = (await source.found(name, lambda it: it.stamp)).stamp
    for number, folder in enumerate(folders):
        shutil.copytree(folder, tmp_path / str(number))
    await source.local_volumes.data_of(own.id, own.generation)
    known = (await source.found(name, lambda it: it.stamp > before)).stamp
    for number, folder in enumerate(folders):
        shutil.copytree(tmp_path / str(number), folder, dirs_exist_ok=True)
    await waits_until_accepted(source, bench, replace(own, stamp=known), "older than the cluster last recorded")
