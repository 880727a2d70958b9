"""Rollbacks, cancellations and the watch through swarm_stack and the Python API, and what `swarm history` then says."""

import asyncio
import json
from dataclasses import dataclass

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources import origins

import swarm_client
from swarm_agent.manager import history
from swarm_agent.model.stack.releases import Release
from tests.unit.collection.conftest import run_module

from .users.blocking import run_blocking
from .users.project import STACK, Flaw, Project
from .users.search import check
from .users.sight import look
from .users.steps import Deploy, Step
from .users.wire import SOCKET

FILES = {"name": STACK, "mode": "compose", "file": "compose.yaml"}


@dataclass(frozen=True, repr=False)
class Story(Step):
    tell: object = None

    async def run(self, user):
        await self.tell(user)


def story(*steps, **project):
    """Make a test of a coroutine that gets the user after these steps."""

    def decorate(tell):
        def test():
            check(Project(**project), *steps, Story(hurries=True, tell=tell))

        return test

    return decorate


async def play(check=False, **options):
    return await run_blocking(lambda: run_module("swarm_stack", {"socket": SOCKET, "name": STACK, **options}, check))


async def call(use):
    def run():
        with swarm_client.connect(f"unix://{SOCKET}") as cluster:
            return use(cluster)

    return await run_blocking(run)


def read_version(user):
    return look(user.cluster).declared["web"].version.number


def count_entries(user):
    return len(history.of_stack(user.cluster.view, STACK))


async def begin_release(user):
    """Return the task of a command whose release has begun to change web, which is slow to start."""
    user.commit(Flaw.SLOW)
    command = asyncio.create_task(user.terminal.type("deploy"))
    await user.cluster.until(lambda: read_version(user) == user.version.number, 100)
    return command


async def read_history(user):
    return json.loads((await user.terminal.type("history --json")).text)


@story(Deploy(), Deploy(), Deploy())
async def test_a_repeated_rollback_without_a_number_goes_back_once(user):
    planned = await play(check=True, state="rolled_back")
    assert planned["changed"] and read_version(user) == 3 and count_entries(user) == 3
    done = await play(state="rolled_back")
    assert (done["deployment"], read_version(user)) == (2, 2)
    assert (done["actions"], done["diff"]) == (planned["actions"], planned["diff"])
    assert "app:2" in done["diff"]["after"]["service shop_web"]["image"]
    for is_check in (True, False):
        again = await play(check=is_check, state="rolled_back")
        assert (again["changed"], again["deployment"]) == (False, 2)
    assert (read_version(user), count_entries(user)) == (2, 4)


@story(*[Deploy(hurries=True)] * 5)
async def test_a_rollback_to_the_oldest_kept_deployment_can_be_repeated(user):
    assert not (await play(state="rolled_back", deployment=5))["changed"]
    assert (await play(state="rolled_back", deployment=1))["changed"]
    assert not history.of_stack(user.cluster.view, STACK)[0].kept
    again = await play(state="rolled_back", deployment=1)
    assert (again["changed"], again["deployment"], read_version(user), count_entries(user)) == (False, 1, 1, 6)
    assert "cannot be restored" in (await play(state="rolled_back", deployment=9))["msg"]


@story(Deploy(), Deploy(), Deploy(flaw=Flaw.BLANK), smoke_test=True)
async def test_a_rollback_after_a_release_that_went_back_changes_nothing(user):
    result = await play(state="rolled_back")
    assert (result["changed"], result["deployment"], read_version(user), count_entries(user)) == (False, 2, 2, 3)


@story(Deploy(), Deploy(flaw=Flaw.DROP), database=True, migration=True)
async def test_a_rollback_with_data_restores_it_once(user):
    options = {"state": "rolled_back", "deployment": 1, "with_data": True}
    for is_check in (True, False):
        assert "restored the data of deployment 1" in (await play(check=is_check, **options))["actions"]
    assert read_version(user) == 1 and "/item" in look(user.cluster).pages
    assert not (await play(**options))["changed"]
    assert not (await play(state="rolled_back", with_data=True))["changed"]


@story(Deploy(), Deploy(flaw=Flaw.DROP_AND_PAGE), database=True, migration=True, visitors=True)
async def test_a_refused_rollback_advises_the_modules_options(user):
    message = (await play(state="rolled_back"))["msg"]
    assert "state: rolled_back and deployment: 1" in message and "set with_data" in message


@story(Deploy())
async def test_a_rollback_needs_consent_for_a_replaced_value(user):
    for value in ("a first banner", "a second banner"):
        user.terminal.write("values", f"BANNER={value}")
        assert (await user.terminal.type("env import values")).code == 0
        assert (await user.terminal.type("deploy")).code == 0
    refused = await play(state="rolled_back")
    assert ("old-value", "BANNER") in [(it["kind"], it["subject"]) for it in refused["findings"]]
    assert refused["failed"] and not refused["changed"]
    assert (await play(state="rolled_back", allow=["old-value:BANNER"]))["changed"]


@story(Deploy(), Deploy())
async def test_the_history_names_the_user_of_the_controller(user):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(origins.getpass, "getuser", iter(["anna", *["root"] * 9]).__next__)
        assert (await user.terminal.play("swarm_stack", name=STACK, state="rolled_back")).code == 0
    assert history.of_stack(user.cluster.view, STACK)[-1].user.startswith("anna@")


@story(Deploy(), Deploy(), healthcheck=True)
async def test_a_rollback_during_a_deployment_undoes_only_that(user):
    command = await begin_release(user)
    done = await play(state="rolled_back")
    await command
    assert (done["changed"], done["deployment"], read_version(user)) == (True, 2, 2)
    assert not (await play(state="rolled_back"))["changed"]


@story(Deploy(), healthcheck=True)
async def test_the_module_cancels_a_running_release(user):
    command = await begin_release(user)
    assert (await play(check=True, state="cancelled"))["changed"]
    assert not user.cluster.view.find(Release, open=STACK)[0].cancelled_by
    assert (await play(state="cancelled"))["changed"] and read_version(user) == 1
    assert (await command).code == 1
    assert not (await play(state="cancelled"))["changed"]


@story(Deploy(), healthcheck=True)
async def test_a_forced_cancellation_leaves_a_stack_that_a_rollback_repairs(user):
    command = await begin_release(user)
    assert (await play(state="cancelled", force=True))["changed"] and read_version(user) == 2
    await command
    assert not any(entry["Runs"] for entry in await read_history(user))
    assert (await play(state="rolled_back"))["deployment"] == read_version(user) == 1


@story(Deploy())
async def test_the_module_waits_for_the_watch(user):
    user.commit(Flaw.NONE)
    result = await user.terminal.play("swarm_stack", **FILES, wait_for_watch=True)
    assert result.code == 0 and result.seconds > 300


@story()
async def test_a_stack_file_rolls_back_once_also_without_waiting(user):
    for image in ("nginx:1", "curl:1"):
        user.terminal.write("stack.yaml", {"services": {"db": {"image": image, "command": "db"}}})
        assert (await user.terminal.play("swarm_stack", name=STACK, file="stack.yaml")).code == 0
    assert (await play(state="rolled_back", wait=False))["changed"]
    assert user.cluster.view.find(Release, open=STACK)
    await play(state="rolled_back")
    assert not (await play(state="rolled_back"))["changed"] and count_entries(user) == 3
    assert look(user.cluster).declared["db"].image.startswith("nginx:1")


@story()
async def test_options_of_another_state_are_refused(user):
    assert "need state: rolled_back" in (await play(state="absent", deployment=1))["msg"]
    assert "needs state: cancelled" in (await play(state="rolled_back", force=True))["msg"]
    unset = await user.terminal.play("swarm_stack", name=STACK, state="rolled_back", deployment=None)
    assert "deployment is empty" in unset.error
    user.commit(Flaw.NONE)
    refused = await user.terminal.play("swarm_stack", **FILES, wait=False, wait_for_watch=True)
    assert "wait_for_watch needs" in refused.error


@story(Deploy(), Deploy(), healthcheck=True)
async def test_a_program_cancels_and_rolls_back(user):
    command = await begin_release(user)
    assert (await call(lambda it: it.cancel(STACK, dry_run=True))).changed and read_version(user) == 3
    assert (await call(lambda it: it.cancel(STACK))).changed and read_version(user) == 2
    await command
    assert not (await call(lambda it: it.cancel(STACK))).changed
    assert (await call(lambda it: it.rollback(STACK, 1, dry_run=True))).changed and read_version(user) == 2
    assert (await call(lambda it: it.rollback(STACK, 1))).changed and read_version(user) == 1
    assert not (await call(lambda it: it.rollback(STACK))).changed
    with pytest.raises(swarm_client.ClientError, match="number"):
        await call(lambda it: it.rollback(STACK, "1"))


@story(Deploy())
async def test_a_program_waits_for_the_watch(user):
    user.commit(Flaw.NONE)
    assert (await call(lambda it: it.deploy(".", wait_for_watch=True))).changed
    assert not user.cluster.view.find(Release, active="yes")


@story(Deploy(), Deploy(flaw=Flaw.CRASH))
async def test_the_history_says_why_a_release_failed_and_which_one_runs(user):
    good, failed = await read_history(user)
    assert (good["Runs"], failed["Runs"], failed["Undone"]) == (True, False, True) and "shop_web" in failed["Reason"]
    table = (await user.terminal.type("history")).text
    assert "failed (undone)" in table and failed["Reason"] in table and "Deployment 1 runs." in table
