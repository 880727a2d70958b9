"""A project's backups through the modules, the Python API and the page's server, and what `swarm status` says."""

import asyncio
import json

import pytest

import swarm_client
from swarm_agent.model.stack.releases import Purpose, Release
from swarm_agent.status.deployments import releases_of
from swarm_agent.webui import backups as page
from swarm_client.api.client import Client
from tests.unit.collection.conftest import run_module

from .test_release_frontends import call, story
from .users.backup_jobs import FILES, HostJobs
from .users.backups import list_backups
from .users.blocking import run_blocking
from .users.project import STACK, VOLUME, Flaw
from .users.sight import look
from .users.updates import Install, Publish, SetDefaultBackups, Update
from .users.wire import SOCKET

on_two_hosts = story(SetDefaultBackups(), Install(has_files=True), database=True)


async def play(module="swarm_backup", check=False, **options):
    return await run_blocking(lambda: run_module(module, {"socket": SOCKET, "stack": STACK, **options}, check))


async def ask_page(operation, *arguments):
    return await run_blocking(lambda: operation(Client(SOCKET), STACK, *arguments))


async def write_files(user):
    """Return the files that the application has by now, of which no backup has the last ones."""
    await asyncio.sleep(5)
    return set(user.cluster.ledger.entries[FILES])


def has_files(user, files):
    return files <= user.cluster.ledger.entries[FILES]


def count_restores(user):
    return sum(it.purpose is Purpose.RESTORE for it in user.cluster.view.all(Release))


async def read_status(user):
    return json.loads((await user.terminal.type("status --json")).text)


@on_two_hosts
async def test_a_playbook_makes_and_lists_backups(user):
    planned = await play(check=True)
    assert planned["changed"] and not list_backups(user.cluster)
    older, newer = [await play() for _run in range(2)]
    assert older["actions"] == planned["actions"] and sorted(newer["backup"]["volumes"]) == [VOLUME, FILES]
    listed = await play("swarm_backup_info")
    assert [it["id"] for it in listed["backups"]] == [newer["backup"]["id"], older["backup"]["id"]]
    facts = {"cause": "manual", "deployment": 1, "restore_test": "not tested", "test_passed": None}
    assert facts.items() <= listed["backups"][0].items() and not listed["changed"]
    assert "check its name" in str((await play("swarm_backup_info", stack="shp"))["warnings"])
    assert "would refuse" in str((await play(check=True, stack="shp"))["warnings"])
    assert "has no data with backups" in (await play(stack="shp"))["msg"]


@on_two_hosts
async def test_a_repeated_restore_keeps_the_writes_since_the_first(user):
    options = {"state": "restored", "backup": (await play())["backup"]["id"]}
    files = await write_files(user)
    planned = await play(check=True, **options)
    assert planned["changed"] and has_files(user, files) and "discards all" in planned["plan"][1]
    done = await play(**options)
    assert (done["actions"], done["diff"]) == (planned["actions"], planned["diff"]) and not has_files(user, files)
    assert done["backup"]["is_restored"] and done["diff"]["before"][VOLUME] == "present data"
    files = await write_files(user)
    for is_check in (True, False):
        again = await play(check=is_check, **options)
        assert not again["changed"] and "set force" in str(again["warnings"]) and has_files(user, files)
    assert (await play(force=True, **options))["changed"] and not has_files(user, files)


@on_two_hosts
async def test_two_tasks_at_once_restore_once(user):
    options = {"state": "restored", "backup": (await play())["backup"]["id"]}
    plan = await ask_page(page.restore_backup, options["backup"], "anna", None)
    await ask_page(page.restore_backup, options["backup"], "anna", plan.digest)
    late = await play(**options)
    assert not late["changed"] and "has been restoring" in str(late["warnings"]) and count_restores(user) == 1


@on_two_hosts
async def test_wrong_options_change_nothing(user):
    await play()
    for options, words in (
        ({"state": "restored"}, "missing: backup"),
        ({"state": "restored", "backup": " "}, "backup is empty"),
        ({"state": "restored", "backup": "ffffffff"}, "there is no backup"),
        ({"state": "restored", "backup": "latest", "allow": ["all"]}, "KIND:SUBJECT"),
        ({"backup": "latest"}, "need state: restored"),
        ({"stack": ""}, "stack is empty"),
    ):
        assert words in (await play(**options))["msg"]
    assert (len(list_backups(user.cluster)), count_restores(user)) == (1, 0)


@story(SetDefaultBackups(), Install(has_files=True), Publish(flaw=Flaw.DROP), Update(), database=True)
async def test_the_data_of_an_undone_version_needs_consent(user):
    options = {"state": "restored", "backup": (await play())["backup"]["id"]}
    assert (await user.terminal.type("rollback 1 --with-data --yes")).code == 0
    refused = await play(**options)
    assert f"database:{STACK}" in refused["msg"] and not refused["changed"]
    with pytest.raises(swarm_client.ClientError, match="may have converted it"):
        await ask_page(page.restore_backup, options["backup"], "anna", None)
    assert (await play(check=True, allow=[f"database:{STACK}"], **options))["changed"]


@story(Install(), database=True)
async def test_the_data_without_backups_is_named(user):
    (mount,) = (await play("swarm_backup_info"))["unprotected"]
    assert (mount["service"], mount["source"], mount["reason"]) == ("shop_db", VOLUME, "backups are off")
    assert (await call(lambda cluster: cluster.list_backups(STACK))).unprotected[0].source == VOLUME
    options = {"socket": SOCKET, "state": "absent"}
    assert (await run_blocking(lambda: run_module("swarm_default_backups", options, False)))["unprotected"] == [mount]


@on_two_hosts
async def test_a_program_makes_lists_and_restores_a_backup(user):
    assert (await call(lambda cluster: cluster.create_backup(STACK, dry_run=True))).backup is None
    backup = (await call(lambda cluster: cluster.create_backup(STACK))).backup
    assert (await call(lambda cluster: cluster.list_backups(STACK))).backups == (backup,)
    files = await write_files(user)
    planned = await call(lambda cluster: cluster.restore_backup(STACK, "latest", dry_run=True))
    assert planned.changed and planned.backup == backup and has_files(user, files)
    assert (await call(lambda cluster: cluster.restore_backup(STACK, backup.id))).changed
    assert not has_files(user, files)
    assert not (await call(lambda cluster: cluster.restore_backup(STACK, backup.id))).changed
    with pytest.raises(swarm_client.ClientError, match="backup is empty"):
        await call(lambda cluster: cluster.restore_backup(STACK, None))


@on_two_hosts
async def test_the_page_submits_a_confirmed_plan_once_and_words_each_step(user):
    backup = (await play())["backup"]["id"]
    plan = await ask_page(page.restore_backup, backup, "anna", None)
    await asyncio.sleep(120)  # the plan names the backup's age
    await ask_page(page.restore_backup, backup, "anna", plan.digest)
    texts = []
    while rows := releases_of(user.cluster.view, STACK):
        texts.append(rows[0].text)
        await asyncio.sleep(0.05)
    assert all(text.startswith("The restore of a backup by ") for text in texts)
    for words in ("downloading and verifying", "replacing the data", "starting the services"):
        assert any(words in text for text in texts), set(texts)
    with pytest.raises(swarm_client.ClientError, match="has changed since this plan"):
        await ask_page(page.restore_backup, backup, "anna", plan.digest)
    assert count_restores(user) == 1


@on_two_hosts
async def test_status_says_why_a_restore_has_failed(user):
    await play()
    describe = HostJobs._describe
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(HostJobs, "_describe", lambda jobs, part, _error: describe(jobs, part, "a pack is damaged"))
        failed = await play(state="restored", backup="latest")
    assert "a pack is damaged" in failed["msg"] and not failed["changed"]
    (row,) = releases_of(user.cluster.view, STACK)
    assert row.state == "warning" and row.text.endswith("a pack is damaged. No volume was changed.")
    assert "The restore of a backup by" in (await user.terminal.type("status")).text
    assert (await play(state="restored", backup="latest"))["changed"] and not releases_of(user.cluster.view, STACK)


@on_two_hosts
async def test_a_restore_that_leaves_the_services_stopped_is_a_problem_until_the_task_is_repeated(user):
    backup, cluster = (await play())["backup"]["id"], user.cluster
    await ask_page(
        page.restore_backup, backup, "anna", (await ask_page(page.restore_backup, backup, "anna", None)).digest
    )
    await cluster.until(lambda: "replacing" in releases_of(cluster.view, STACK)[0].text)
    cluster.cut_power("host3")
    await asyncio.sleep(3)
    assert f"restore-{STACK}" not in [it["id"] for it in (await read_status(user))["Problems"]]
    await user.terminal.type("cancel --force")
    assert [row.state for row in releases_of(cluster.view, STACK)] == ["bad"]
    cluster.hosts["host3"].mend()
    await asyncio.sleep(60)
    assert f"restore-{STACK}" in [it["id"] for it in (await read_status(user))["Problems"]]
    assert (await play(state="restored", backup=backup))["changed"] and 0 not in look(cluster).replicas.values()
    assert f"restore-{STACK}" not in [it["id"] for it in (await read_status(user))["Problems"]]
