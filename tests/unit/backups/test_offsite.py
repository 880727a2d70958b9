"""The leader's side of the off-site copy, and its module. The tests play the hosts and the server."""

import asyncio
import base64
import re

import pytest
from msgspec.structs import replace

from swarm_agent.api import offsite as api
from swarm_agent.api.calls import handle
from swarm_agent.api.message import Request
from swarm_agent.backups import offsite as host_side
from swarm_agent.backups import restic
from swarm_agent.manager.backups import jobs, offsite, offsite_health
from swarm_agent.model.backup.backup_messages import Access, BackupReport, JobProgress, Part, PartResult
from swarm_agent.model.backup.backups import STATE, BackupPlan, BackupState, Job, JobAction, Snapshot
from swarm_agent.model.backup.offsite import KeyRights, Protection
from swarm_agent.model.base import encode
from swarm_agent.model.levels import CURRENT, LevelReport
from swarm_agent.model.objects import ManagerStatus, Node
from swarm_agent.model.times import rfc3339
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.status.volumes import VolumeRows
from swarm_client.api.client import Client
from swarm_client.operations import offsite as module_utils
from swarm_client.operations.offsite import PATH
from tests.support.s3 import KEYS, SECRET_KEY
from tests.unit.api.kit import Manager
from tests.unit.backups.bench import HOUR, MINUTE, V1
from tests.unit.collection.conftest import run_module

ADDRESS = "s3:http://127.0.0.1:1/bucket"
SETTING = {"Repository": ADDRESS, "Keys": KEYS, "Password": "long enough"}


class Hosts:
    """`db` is on the worker host1, and host3 is the manager."""

    def __init__(self, bench):
        self.bench, self.error, self.foreign_at, self.stuck, self.probes = bench, "", "", set(), []
        self.local = {"db": [], "wal": [], STATE: []}
        self.rights = KeyRights(protection=Protection.UNPROTECTED, summary="they can delete")

    async def probe(self, access, *, write):
        self.probes.append(write)
        return self.local[STATE]

    def parts(self, host):
        return [part for order in self.bench.orders(host) for part in order.parts]

    async def work(self):
        """End all jobs, except the off-site jobs of the volumes in `stuck`."""
        await self.bench.loop.reconcile()
        for _ in range(20):
            for host in ("host1", "host2", "host3") if self.bench.state() else ():
                if parts := [it for it in self.parts(host) if not (it.offsite and it.name in self.stuck)]:
                    jobs = [JobProgress(id=it.job.id, results=[self._result(it)]) for it in parts]
                    self.bench.reports.add(host, BackupReport(jobs=jobs))
                await self.bench.loop.reconcile()

    def _result(self, part):
        result, known = PartResult(volume_id=part.volume_id, keeper="host2"), self.local[part.name]
        if part.job.action is JobAction.BACKUP:
            time, number = rfc3339(self.bench.now), part.job.number
            known.insert(
                0, Snapshot(id=f"{number:064x}", time=time, series=part.series, job=part.job.id, number=number)
            )
            return replace(result, snapshot=known[0], snapshots=list(known))
        if self.error:
            return replace(result, error=self.error)
        return replace(result, snapshots=list(known), foreign_at=self.foreign_at)

    async def back_up(self, name="db"):
        await self.bench.call("POST", f"{V1}/volumes/{name}/backups")
        await self.work()

    def health(self, name="db"):
        return offsite_health.assess_copy(self.bench.store.view(), name, self.bench.now)

    def problem(self):
        rows = VolumeRows()
        rows.refresh(self.bench.store.view(), [], [], self.bench.now)
        return " ".join(f"{it.text}: {it.reason}" for it in rows.problems() if it.id == "offsite")


@pytest.fixture
async def hosts(bench, monkeypatch):
    hosts = Hosts(bench)
    monkeypatch.setattr(api, "probe", hosts.probe)
    monkeypatch.setattr(api, "probe_rights", lambda access: hosts.rights)
    await bench.change(Node, "host3", manager_status=ManagerStatus())
    await bench.service("db", repository="cluster")
    await hosts.back_up()
    return hosts


@pytest.fixture
async def copied(hosts, bench):
    await bench.call("POST", PATH, SETTING)
    await hosts.work()
    assert (hosts.health().state, hosts.health(STATE).state) == ("ok", "ok")
    return hosts


async def test_after_a_restore_of_an_older_backup_every_plan_takes_that_one(copied, bench):
    await bench.wait(MINUTE)
    await copied.back_up()
    wanted, saved = bench.state().snapshots[-1], bench.state(STATE).last
    await bench.restore(Snapshot=wanted.id, ReplaceGeneration=1)
    await bench.finish()
    await bench.change(Volume, "db", state=VolumeState.READY)
    await copied.work()
    assert offsite_health.find_newest_backup(bench.store.view(), STATE).number > saved.number, (
        "the state must know of the restore"
    )
    twins = [replace(it, id="f" + it.id[1:]) for it in bench.state().offsite.snapshots]
    await bench.change(BackupState, "db", offsite=replace(bench.state().offsite, snapshots=twins))
    of_restore = jobs.find_newest_backup(replace(bench.state(), snapshots=twins))  # as in the plan of `swarm restore`
    assert (of_restore.id, copied.health().last.id) == (twins[-1].id, twins[-1].id)
    assert copied.health().last_time == twins[0].time
    await bench.power("host1", "down")
    entry, _ = await bench.call("GET", f"{V1}/recovery/host1")
    assert (entry["Snapshot"]["Job"], entry["Snapshot"]["Generation"]) == (wanted.job, of_restore.generation)


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"Repository": "/mnt/backups"}, "s3:https://HOST/BUCKET"),
        ({"Repository": f"sftp://user:{SECRET_KEY}@127.0.0.1/path"}, "passwords"),
        ({"Keys": SECRET_KEY}, r"keys file .*NAME=VALUE"),
        ({"Keys": KEYS + "#" * 70_000}, "at most"),
        ({"Password": ""}, r"needs a password for the state backups"),
        ({"Password": "short"}, r"password .* 8 bytes"),
    ],
)
async def test_a_bad_setting_changes_nothing(hosts, bench, change, error):
    refusal = await bench.call("POST", PATH, SETTING | change, 400)
    assert re.search(error, refusal) and SECRET_KEY not in refusal
    assert (bench.state(STATE), hosts.probes) == (None, [])


async def test_only_a_manager_gets_the_keys_and_its_upload_holds_up_no_backup(copied, bench):
    copied.stuck = {"db"}
    await copied.back_up()
    (part,) = copied.parts("host3")
    assert (part.offsite.access.keys, copied.parts("host1")) == (KEYS.encode(), [])
    assert SECRET_KEY not in repr([part, offsite.get_setting(bench.store.view()), await bench.call("GET", PATH)])
    await copied.back_up()
    assert (bench.state().last.number, copied.health().last.number) == (3, 1)
    await bench.change(Node, "host3", manager_status=None)
    assert copied.parts("host3") == []


async def test_a_copy_that_hangs_is_late(copied, bench):
    copied.stuck = {"db"}
    await copied.back_up()
    await bench.wait(11 * HOUR)
    await copied.work()
    assert copied.problem() == ""
    await bench.wait(2 * HOUR)
    await copied.work()
    assert "late: db:" in copied.problem()


async def test_a_failure_is_a_problem_until_a_later_try_succeeds(copied, bench):
    copied.error = "no space left on device"
    await copied.back_up()
    assert "failed: db: no space left" in copied.problem()
    copied.error = ""
    bench.new_leader()
    await bench.wait(5 * MINUTE)
    assert copied.problem()
    await copied.work()
    assert (copied.problem(), copied.health().last.number) == ("", 2)


async def test_a_new_volume_or_password_counts_only_when_the_state_off_the_site_knows_it(copied, bench):
    copied.stuck = {STATE}
    await bench.service("wal", name="other", repository="cluster")
    await copied.back_up("wal")
    assert bench.state("wal").offsite.snapshots
    assert (copied.health("wal").state, copied.health("wal").last) == ("copying", None)
    copied.stuck = set()
    await copied.work()
    assert (copied.health("wal").state, bench.state(STATE).last.number) == ("ok", 2)

    await bench.call("DELETE", "/services/app")
    await bench.call("DELETE", "/services/other")
    await bench.call("DELETE", "/secrets/password")
    assert "password is gone" in copied.health().reason
    await bench.call("POST", "/secrets/create", {"Name": "password", "Data": base64.b64encode(b"new").decode()})
    assert copied.health().last is None
    await copied.work()
    assert copied.health().state == "ok"


async def test_the_volumes_that_are_not_covered_are_named(copied, bench):
    await bench.service("wal", name="other")
    mounts = [{"Type": "volume", "Source": "plain", "Target": "/data"}]
    spec = {"Name": "plain", "TaskTemplate": {"ContainerSpec": {"Image": "x", "Mounts": mounts}}}
    await bench.call("POST", "/services/create", spec | {"Labels": {"swarm.volumes": "local"}})
    reasons = {it["Volume"]: it["Reason"] for it in (await bench.call("GET", PATH))["Copies"] if "Reason" in it}
    assert reasons == {"wal": "its backups go to /mnt/backups", "plain": "it is not managed, so it has no backups"}


async def test_a_second_writer_is_a_problem_and_the_next_state_backup_outranks_its(copied, bench):
    await bench.wait(MINUTE)
    copied.foreign_at = rfc3339(bench.now)
    copied.local[STATE].append(replace(copied.local[STATE][0], id="f" * 64, job="theirs", number=40))
    await bench.call("POST", f"{PATH}/sync")
    await copied.work()
    assert (
        re.search(r"another cluster .*swarm offsite resume", copied.problem()) and bench.state(STATE).last.number > 40
    )
    await bench.call("POST", f"{PATH}/sync", {"Resume": True})
    assert copied.problem() == ""


async def test_a_restored_cluster_writes_nothing_until_it_resumes_with_its_state(copied, bench):
    await bench.store.update(offsite.pause_restored_copy)
    await bench.call("POST", PATH, SETTING | {"Repository": f"{ADDRESS}/moved"})
    copied.stuck = {"db", STATE}
    await copied.back_up()
    assert (copied.parts("host3"), copied.probes[-1]) == ([], False) and "paused" in copied.problem()
    assert "offsite resume" in await bench.call("POST", f"{PATH}/sync", status=409)
    await bench.call("POST", f"{PATH}/sync", {"Resume": True})
    await copied.work()
    (part,) = copied.parts("host3")
    assert (part.name, len(part.offsite.writers)) == (STATE, 2)


def saved(number, series="db"):
    return Snapshot(id=str(number), time="2030-01-01T00:00:00Z", series=series, job=f"job{number}", number=number)


def test_only_what_the_same_source_had_and_no_rule_keeps_expires():
    ours = {"source": "new"}
    found = {saved(1): {"source": "lost"}, saved(2): {}, saved(3, "earlier"): ours}
    found |= {saved(number): ours for number in range(4, 10)}
    plan, access = BackupPlan(keep={"last": 2}), Access("", b"")
    part = Part(volume_id="db", name="db", series="db", job=Job(), plan=plan, access=access, spared=["job4"])
    assert host_side.expired(found, [saved(5), saved(9)], "new", part) == [saved(7), saved(6)]
    assert host_side.expired(found, [], "empty", part) == []


def test_the_backups_of_an_unknown_writer_are_no_part_of_the_series():
    found = {saved(1): {}, saved(2): {"writer": "first"}, saved(3): {"writer": "trial"}}
    assert [it.series for it in host_side.as_listed(found, ["first", "second"])] == ["other-cluster", "db", "db"]


def test_the_stack_that_restic_prints_on_a_full_disk_does_not_hide_the_error():
    errors = (
        "Write: no space left on device\n"
        "github.com/restic/restic/internal/backend/local.(*Local).Save\n"
        "\tgithub.com/restic/restic/internal/backend/local/local.go:170\n"
        "runtime.goexit\n\truntime/asm_amd64.s:1594\n"
    )
    assert restic._summary(errors) == "Write: no space left on device"


@pytest.fixture
async def module(hosts, monkeypatch):
    loop = asyncio.get_running_loop()

    async def answer(method, path, payload):
        if path == "/swarm-agent/v1/level":
            return 200, encode(LevelReport(CURRENT, CURRENT))
        await hosts.work()
        headers = {"content-type": "application/json"}
        request = Request(method=method, path=path, query={}, headers=headers, body=(payload or "").encode())
        response = await handle(Manager(hosts.bench.store), request)
        return response.status, response.body

    def exchange(_client, method, target, payload, _headers):
        return asyncio.run_coroutine_threadsafe(answer(method, target, payload), loop).result()

    async def run(check=False, **arguments):
        wanted = {"repository": ADDRESS, "keys": KEYS, "password": "long enough"} | arguments
        return await asyncio.to_thread(run_module, "swarm_offsite", wanted, check)

    monkeypatch.setattr(Client, "exchange", exchange)
    monkeypatch.setattr(module_utils, "POLL", 0)
    return run


async def test_the_module_changes_once_and_not_in_check_mode(module, hosts, bench):
    assert (await module(check=True))["changed"] and (bench.state(STATE), hosts.probes) == (None, [False])
    first = await module()
    assert first["changed"] and [it["State"] for it in first["copies"]] == ["ok", "ok", "uncovered"]
    assert "cover wal" in str(first["warnings"])
    index = bench.store.view().index
    assert not (await module(keys=KEYS.strip()))["changed"] and bench.store.view().index == index
    assert re.search(r"password .*state backups.* secret", (await module(password="another one"))["msg"])

    await bench.store.update(offsite.pause_restored_copy)
    assert (await module())["paused"]
    assert [(await module(resume=True))["changed"] for _ in range(2)] == [True, False]
    assert [(await module(check, state="absent"))["changed"] for check in (True, False, False)] == [True, True, False]


async def test_the_module_follows_the_rights_of_the_keys(module, hosts, bench):
    assert (await module(check=True))["protection"] == "untested"
    assert re.search(r"not protected .*they can delete", str((await module())["warnings"]))
    hosts.rights = KeyRights(protection=Protection.PROTECTED, append_only=True)
    result = await module()
    assert (result["changed"], result["protection"], result["append_only"]) == (True, "protected", True)
    hosts.rights = KeyRights(summary="the server is down")
    result = await module()
    assert (result["changed"], result["protection"], result["append_only"]) == (False, "untested", True)


async def test_the_module_fails_if_the_first_copy_does(module, hosts):
    hosts.error = "no space left on device"
    result = await module()
    assert (result["failed"], result["changed"]) == (True, True) and "_state: no space left" in result["msg"]
