"""What a host does with backup jobs, with a real engine and the oldest restic. The test plays the leader.

The volumes and the repositories share one small disk."""

import asyncio
import os
import re
import shutil
import subprocess

import pytest
from msgspec.structs import replace

from swarm_agent.backups import backup_run, dump, job_parts, pause, room
from swarm_agent.backups.host import HostBackups
from swarm_agent.model.backup.backup_messages import Access, BackupOrders, JobOrder, Part
from swarm_agent.model.backup.backups import BackupPlan, Job, JobAction
from tests.support import quick_restic
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.support.volume_hosts import VolumeHost, path_with_oldest_rsync
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")

DISK = 400 << 20


@pytest.fixture(scope="module")
def engine(tmp_path_factory):
    engine, tools = PrivateEngine(), tmp_path_factory.mktemp("tools")
    try:
        volumes = engine.folder / "data/volumes"
        volumes.mkdir(parents=True)
        # The engine would otherwise bind its data root onto itself, which hides the disk.
        subprocess.run(["mount", "--bind", "--make-shared", volumes.parent, volumes.parent], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK}", "disk", volumes], check=True)
        engine.start("--bridge=none", "--iptables=false")
        engine.load_image()
        restic = quick_restic.of_debian("bookworm")
        (tools / "restic").write_text(f'#!/bin/sh\nexec {restic} "$@"\n')
        (tools / "restic").chmod(0o755)
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", path_with_oldest_rsync(tools))
            yield engine
    finally:
        engine.close()


class Host(VolumeHost):
    async def start(self, port=0):
        await super().start(port)
        self.repositories = self.root / "volumes/.repositories"
        self.orders, self.progress = {}, {}
        self.backups = HostBackups(
            self._client, self.local_volumes, self._hear, lambda: self.certificate, self.port, None
        )

    def _hear(self, report):
        self.progress = {it.id: it for it in report.jobs}

    def begin(self, own, id_, action=JobAction.BACKUP, *, command="", **more):
        order = Job(id=id_, action=action, generation=1, may_create=True, **more)
        plan = BackupPlan(repository=str(self.repositories), command=command)
        access = Access(f"{plan.repository}/{own.name}", b"hunter2")
        part = Part(volume_id=own.id, name=own.name, series="ours", job=order, plan=plan, access=access)
        self.orders[id_] = JobOrder(id=id_, parts=[part])
        self.backups.order(BackupOrders(orders=list(self.orders.values())))

    def cancel(self, id_):
        del self.orders[id_]
        self.backups.order(BackupOrders(orders=list(self.orders.values())))

    async def result(self, id_):
        return (await soon(lambda: self.progress[id_].results))[0]

    def container(self, own, *options):
        return self.engine.docker("run", "-d", "--network=none", f"-v{own.name}:/data", *options, IMAGE)

    def commands(self, container):
        """The container's processes besides its first one."""
        return self.engine.docker("top", container, "-o", "pid,args").splitlines()[2:]


async def soon(question):
    return await asyncio.to_thread(eventually, question, every=0.05)


@pytest.fixture
async def host(engine):
    host = Host("host", engine, "127.0.0.2")
    await host.start()
    yield host
    await host.backups.stop()
    await host.stop()
    engine.remove_containers()
    engine.docker("volume", "rm", *engine.docker("volume", "ls", "-q").split())
    shutil.rmtree(host.repositories, ignore_errors=True)


@pytest.fixture
async def own(host, request):
    own = await host.create(re.sub(r"\W+", "-", request.node.name)[-60:].strip("-_"))
    (host.data(own.name) / "file").write_text("content")
    return own


# --- commands --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "command",
    [
        "env -i sleep 777; echo",
        "trap '' TERM; while :; do sleep 777 || :; done",
        "trap '' TERM; while :; do env -i sleep 777 & sleep 0.01 || :; done",
    ],
    ids=["plain", "stubborn", "forking"],
)
async def test_a_cancelled_command_ends_and_the_container_runs_on(host, own, command, monkeypatch):
    monkeypatch.setattr(dump.processes, "PATIENCE", 0.3)
    container = host.container(own)
    host.begin(own, "hung", command=command, container_id=container)
    await soon(lambda: any(it.split()[1:] == ["sleep", "777"] for it in host.commands(container)))
    host.cancel("hung")
    await soon(lambda: all("<defunct>" in it for it in host.commands(container)))
    if "trap" not in command:  # PostgreSQL as the first process would take an orphan's death for a crash
        assert not host.commands(container)


async def test_the_shell_of_a_container_hides_no_failure(host, own):
    container = host.container(own)
    errors = {"(echo half; false) | cat": "exit code 1", "false; echo rest": "exit code 1", "true": "printed nothing"}
    errors["echo half; echo broken >&2; exit 3"] = "failed with exit code 3: broken"
    for number, (command, error) in enumerate(errors.items()):
        host.begin(own, f"job{number}", command=command, container_id=container)
        assert error in (await host.result(f"job{number}")).error
    assert not list(host.repositories.glob("*/snapshots/*"))


async def test_a_silent_command_is_ended_and_named(host, own, monkeypatch):
    monkeypatch.setattr(dump, "SILENCE", 1.0)
    container = host.container(own)
    host.begin(own, "hung", command="echo half; sleep 777", container_id=container)
    assert "printed nothing for" in (await host.result("hung")).error
    assert not host.commands(container)


async def test_the_command_of_a_dead_agent_is_ended(host, own):
    container = host.container(own)
    folder = await host.local_volumes.root() / "backups/gone"
    folder.mkdir(parents=True)
    (folder / dump.NOTE).write_text("mark")
    host.engine.docker("exec", "-d", f"-e{dump.VARIABLE}=mark", container, "sleep", "777")
    host.engine.docker("exec", "-d", f"-e{dump.VARIABLE}=marked-otherwise", container, "sleep", "888")
    host.backups.order(BackupOrders())
    await soon(lambda: not folder.exists())
    assert [it.split()[-1] for it in host.commands(container)] == ["888"]


async def test_hung_commands_do_not_hold_up_other_backups(host, own, monkeypatch):
    monkeypatch.setattr(backup_run, "COMMAND_TURN", 0.1)
    container = host.container(own)
    for number in range(job_parts.BACKUPS_AT_ONCE):
        host.begin(own, f"hung{number}", command="sleep 777", container_id=container)
        await soon(lambda: host.progress[f"hung{number}"].step == "running the backup command")  # noqa: B023
    host.begin(own, "good", command="cat /data/file", container_id=container)
    result = await host.result("good")
    assert (result.error, result.snapshot.size, result.on_host) == ("", 7, True)


# --- files -----------------------------------------------------------------------------------------------------------


async def test_a_backup_waits_for_the_end_of_a_start_period(host, own, monkeypatch):
    check = "--health-cmd=test -e /data/up", "--health-interval=200ms", "--health-retries=1", "--health-start-period=1h"
    container = host.container(own, *check)
    with monkeypatch.context() as patch:
        patch.setattr(pause, "START_WITHIN", 0.5)
        host.begin(own, "early")
        assert "is still starting" in (await host.result("early")).error
    host.begin(own, "patient")
    await soon(lambda: "to become healthy" in host.progress["patient"].step)
    assert host.engine.docker("inspect", "-f", "{{.State.Health.Status}}", container) == "starting"
    (host.data(own.name) / "up").touch()
    assert not (await host.result("patient")).error


async def test_a_backup_into_a_folder_does_not_fill_the_disk_of_the_volumes(host, own, monkeypatch):
    monkeypatch.setattr(room, "RESERVE", 100 << 20)
    (host.data(own.name) / "large").write_bytes(os.urandom(DISK // 3 + (5 << 20)))  # its copy fits, a third does not
    before, least = shutil.disk_usage(host.root / "volumes").free, DISK
    host.begin(own, "large")

    def has_ended():
        nonlocal least
        least = min(least, shutil.disk_usage(host.root / "volumes").free)
        return host.progress["large"].results

    (result,) = await soon(has_ended)
    assert "MB free" in result.error
    assert least > room.RESERVE / 4
    assert shutil.disk_usage(host.root / "volumes").free > before - (1 << 20), "the failed backup still takes room"


async def test_a_restore_is_refused_while_a_plain_container_uses_the_volume(host, own):
    host.begin(own, "backup")
    snapshot = (await host.result("backup")).snapshot
    await soon(lambda: host.engine.docker("ps", "-q", "--filter=label=swarm.volumes.holder"))
    host.container(own, "--label=com.docker.swarm.task.id=task")
    host.begin(own, "allowed", JobAction.RESTORE, snapshot=snapshot)
    assert not (await host.result("allowed")).error

    host.container(own, "--name=by-hand")
    host.begin(own, "refused", JobAction.RESTORE, snapshot=snapshot)
    assert "container by-hand uses volume" in (await host.result("refused")).error
    host.begin(own, "beside", JobAction.RESTORE, snapshot=snapshot, to="other")
    assert not (await host.result("beside")).error
    host.begin(own, "huge", JobAction.RESTORE, snapshot=replace(snapshot, size=DISK), to="other")
    assert "MB free" in (await host.result("huge")).error
