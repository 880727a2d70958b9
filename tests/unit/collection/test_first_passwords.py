"""Which clusters get backups unasked, and how a user's own passwords replace the generated ones."""

import base64
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from swarm_agent.api import offsite as offsite_api
from swarm_agent.api.state_password import read_secret
from swarm_agent.model.backup.backups import STATE, BackupPlan, BackupState, Job, Snapshot
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.backup.offsite import KeyRights, Protection
from swarm_agent.model.objects import Secret
from swarm_agent.node import state_backup
from swarm_cli.cluster import offsite as offsite_verbs
from swarm_client.rules.local_zone import read_local_zone
from tests.support.s3 import KEYS
from tests.unit.api.kit import NODE_ID

from .test_history import shop  # noqa: F401

GENERATED = {"backups": "generated for volumes", "state": "generated for the state"}
FIRST = {"only_new_cluster": True, "generated_passwords": GENERATED}
SET_OFFSITE = "offsite set s3:http://127.0.0.1:1/bucket --keys-file keys"


def read_setting(door):
    return door.store.view().get(DefaultBackups, DefaultBackups.ID)


def read_state(door):
    """Return the password of the state backups, and whether their repository continues."""
    state = door.store.view().get(BackupState, STATE)
    return read_secret(door.store.view(), state.plan.password_secret).decode(), state.last is not None


@pytest.fixture(autouse=True)
async def new_cluster(upgraded):
    await upgraded.store.update(lambda tx: tx.update(replace(tx.cluster(), starts_with_backups=True)))


@pytest.fixture
async def started(upgraded, module, shop, monkeypatch):  # noqa: F811
    """A cluster after `swarm init`, with a first state backup and a running one. Any off-site server works."""

    async def probe(_access, *, write):
        return []

    monkeypatch.setattr(offsite_api, "probe", probe)
    monkeypatch.setattr(offsite_api, "probe_rights", lambda _access: KeyRights(protection=Protection.PROTECTED))
    monkeypatch.setattr(offsite_verbs, "_finish", lambda *_: None)
    (shop.folder / "keys").write_text(KEYS)
    assert (await module("swarm_default_backups", **FIRST))["changed"]
    made = {"last": Snapshot(id="b", time="2026-01-01T00:00:00Z"), "job": Job(id="j")}
    await upgraded.store.update(lambda tx: tx.update(replace(tx.get(BackupState, STATE), **made)))
    return upgraded


@pytest.mark.parametrize("past", ["upgraded", "restored", "declined", "turned off"])
async def test_only_a_new_cluster_gets_backups_unasked(upgraded, module, shop, past):  # noqa: F811
    if past == "upgraded":
        await upgraded.store.update(lambda tx: tx.update(replace(tx.cluster(), starts_with_backups=False)))
    elif past == "restored":
        host = SimpleNamespace(node_id=NODE_ID, advertise="192.0.2.1", advertise_addr="192.0.2.1:2377", raft_id=1)
        await upgraded.store.update(lambda tx: state_backup.take_over(tx, host, "host"))
    elif past == "declined":
        runs = [await module("swarm_default_backups", state="absent", check=check) for check in (True, False, False)]
        assert [it["changed"] for it in runs] == [True, True, False] and not read_setting(upgraded).is_on
    else:
        await shop("backup off --yes")
        assert not read_setting(upgraded).is_on
    assert not (await module("swarm_default_backups", **FIRST))["changed"]
    assert not upgraded.store.view().all(Secret)


async def test_a_time_zone_that_the_cluster_does_not_know_becomes_utc(upgraded, module):
    await module("swarm_default_backups", **FIRST, controller_timezone="CET-1CEST,M3.5.0")
    assert (read_setting(upgraded).is_on, read_setting(upgraded).zone) == (True, "UTC")


def test_the_local_zone_is_the_name_in_the_link(tmp_path, monkeypatch):
    (tmp_path / "localtime").symlink_to("../usr/share/zoneinfo/America/Argentina/Salta")
    monkeypatch.setenv("TZ", f":{tmp_path}/localtime")
    assert read_local_zone() == "America/Argentina/Salta"
    monkeypatch.setenv("TZ", f"{tmp_path}/missing")
    assert read_local_zone() == ""


async def test_the_command_also_turns_state_backups_on(upgraded, shop, tmp_path):  # noqa: F811
    told = await shop("backup on")
    [file] = tmp_path.glob("swarm-state-*.key")
    assert str(file) in told and read_state(upgraded)[0] == file.read_text().strip()
    assert "on already" in await shop("backup on")


async def test_an_own_password_for_volumes_replaces_the_generated_one_until_a_backup_begins(started, shop, module):  # noqa: F811
    assert "former password opens no backup" in await shop("backup on --password-file new.key")
    secret = read_setting(started).password_secret
    assert read_secret(started.store.view(), secret) == (shop.folder / "new.key").read_bytes().strip()
    running = BackupState(id="data", plan=BackupPlan(repository="cluster", password_secret=secret), job=Job(id="j"))
    await started.store.update(lambda tx: tx.create(running))
    assert "another password" in (await module("swarm_default_backups", password="too late for it"))["msg"]


async def test_the_two_passwords_must_differ(started, module):
    assert "workers" in (await module("swarm_default_backups", state_password=GENERATED["backups"]))["msg"]
    assert "workers" in (await module("swarm_default_backups", password=GENERATED["state"]))["msg"]


async def test_an_own_state_password_begins_a_new_repository_and_is_final(started, module):
    assert (await module("swarm_default_backups", state_password="my own password"))["changed"]
    assert read_state(started) == ("my own password", False) and not started.store.view().get(BackupState, STATE).job
    assert "not that of the state" in (await module("swarm_default_backups", state_password="yet another"))["msg"]


async def test_state_set_begins_a_new_repository(started):
    await started.call(
        "POST", "/secrets/create", {"Name": "own", "Data": base64.b64encode(b"my own password").decode()}
    )
    labels = {"swarm.backup.repository": "cluster", "swarm.backup.password": "own"}
    await started.call("POST", "/swarm-agent/v1/state-backups", {"Labels": labels})
    assert read_state(started) == ("my own password", False)


@pytest.mark.parametrize("held", [GENERATED["state"], "my own password", None])
async def test_the_offsite_copy_gets_a_password_that_the_user_holds(started, shop, tmp_path, held):  # noqa: F811
    file = tmp_path / f"swarm-state-{started.store.view().cluster().id[:12]}.key"
    if held:
        file.write_text(held)
    told, is_same = await shop(SET_OFFSITE), held == GENERATED["state"]
    assert read_state(started) == (file.read_text().strip(), is_same)
    assert f"in {file}" in told and ("replaces the generated one" in told) != is_same
    (shop.folder / "wrong").write_text("a wrong password")
    assert "not that of the state" in await shop(f"{SET_OFFSITE} --password-file wrong", code=1)


async def test_a_refused_offsite_copy_keeps_the_password_and_writes_no_file(started, shop, module, tmp_path):  # noqa: F811
    (shop.folder / "keys").write_text("no keys")
    await shop(SET_OFFSITE, code=1)
    assert "needs a password" in (await module("swarm_offsite", repository=SET_OFFSITE.split()[2], keys=KEYS))["msg"]
    assert read_state(started) == (GENERATED["state"], True) and not list(tmp_path.glob("*.key"))
