"""The earlier values of stored variables: the verbs, the modules and the limits, against the agent's front door."""

import json

import pytest

from swarm_agent.manager.control import variable_history
from swarm_agent.model.objects import Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.stack.variables import VariableRecord
from swarm_agent.status.compose import compose
from tests.support.terminal import answering
from tests.unit.collection.test_env_verb import PATH, project, stored  # noqa: F401
from tests.unit.collection.test_history import shop  # noqa: F401

# ruff: noqa: F811


async def post(shop, stack="shop", remove=(), **values):
    """Change variables as the command of release 0.7 does."""
    body = {"Set": {name: {"Data": it} for name, it in values.items()}, "Remove": list(remove), "User": "ann@laptop"}
    status, answer = await shop.door.call("POST", f"{PATH}/{stack}", body)
    assert status == 200, answer


def list_kept(shop):
    return [it.data for it in shop.door.store.view().all(VariableRecord) if it.data is not None]


async def test_one_command_undoes_an_import_and_can_be_undone_itself(shop):
    await post(shop, DB="hunter-db", BACKUP="hunter-backup", BLANK="")
    live = stored(shop)
    (shop.folder / ".env").write_text("DB=dev\nBACKUP=dev\nBLANK=dev\nDEBUG=1")
    told = await shop("env import .env")
    mistaken = stored(shop)
    told += await shop("env restore --dry-run") + await shop("env history") + await shop("env history --json")
    assert stored(shop) == mistaken and "by ann@laptop" in told
    told += await shop("env restore") + str(await shop.door.call("GET", f"{PATH}/shop/history"))
    assert stored(shop) == live and "hunter" not in told + repr(shop.door.store.view().all(VariableRecord))
    assert not any(it["Files"] for it in json.loads(await shop("env ls --json")))
    await shop("env restore")
    assert stored(shop) == mistaken
    await shop("env rm --all --yes")
    assert "later change 5 of DB" in await shop("env restore --change 2") and stored(shop) == live


@pytest.mark.parametrize("size", [1, 60_000])
async def test_a_pipeline_expires_only_the_values_of_its_own_variable(shop, size):
    await post(shop, DB="live", TAG="a")
    await post(shop, DB="dev", TAG="b")
    for run in range(30):
        await post(shop, TAG=str(run) * size)
    assert len(list_kept(shop)) == (11 if size == 1 else 3)
    assert "has DB" in await shop("env restore --change 2", code=1)
    await shop("env restore DB")
    assert stored(shop) == {"DB": "live", "TAG": "29" * size}


async def test_short_lived_names_and_stacks_expire_first(shop, monkeypatch):
    monkeypatch.setattr(variable_history, "STACK_BYTES", 4000)
    monkeypatch.setattr(variable_history, "CLUSTER_RECORDS", 14)
    for value in ("live", "wrong", "wrong again"):
        await post(shop, DB=value)
    for run in range(20):
        await post(shop, remove=[f"RUN{run - 1}"], **{f"RUN{run}": "x"})
        await post(shop, f"preview{run}", A=f"preview {run}")
        await post(shop, f"preview{run}", remove=["A"])
    assert shop.count(VariableRecord) == 14 and {"live", "preview 19"} <= set(list_kept(shop))


async def test_the_largest_stack_can_be_replaced_restored_and_purged(shop):
    for letter in "abcd":
        await post(shop, **{f"VARIABLE_{number}": letter * 490 for number in range(1000)})
    await shop("env restore")
    await shop("env purge --all")
    assert set(stored(shop).values()) == {"c" * 490} and not list_kept(shop)


async def test_a_purged_value_is_gone_and_no_other_comes_back_in_its_place(shop):
    await post(shop, KEY="hunter", OTHER="1")
    await post(shop, KEY="new", OTHER="2", NEW="1")
    await shop("env purge KEY --dry-run")
    assert "hunter" in list_kept(shop)
    await shop("env purge KEY")
    assert list_kept(shop) == ["1"] and "purged" in await shop("env history KEY")
    for line, cause in {
        "restore": "was purged",
        "restore KEY": "was purged",
        "restore NEW": "no earlier value",
        "restore OTHER TYPO=hunter": "no variable TYPO=…",
        "restore --change 9": "no change 9",
        "restore NEW --change 1": "change 1 has no variable NEW",
        "purge OTHER TYPO": "no variable TYPO",
        "purge": "name the variables",
    }.items():
        assert cause in await shop(f"env {line}", code=1)
    assert stored(shop) == {"KEY": "new", "OTHER": "2", "NEW": "1"} and list_kept(shop) == ["1"]


@pytest.mark.parametrize("line", ["set A=3", "import .env", "rm A", "rm --all", "restore", "purge A"])
async def test_a_terminal_gets_one_question_before_a_value_is_lost(shop, line):
    (shop.folder / ".env").write_text("A=3")
    with answering("n"):
        await shop("env set A=1")
        await shop("env set A=2 --yes")
        assert "[y/N]" in await shop(f"env {line}", code=1)
    assert (stored(shop), list_kept(shop)) == ({"A": "2"}, ["1"])
    with answering("y"):
        await shop(f"env {line}")
    assert list_kept(shop) != ["1"]


async def test_the_modules_list_restore_and_purge(shop, module):
    await post(shop, A="hunter")
    await post(shop, A="dev", B="dev")
    listed = await module("swarm_env_info", stack="shop", history=True)
    assert [it["has_value"] for it in listed["history"]] == [False, True, False]
    for options in ({"state": "restored", "change": 2}, {"state": "purged", "names": ["A"]}):
        results = [await module("swarm_env", check=check, stack="shop", **options) for check in (True, False, False)]
        assert [it["changed"] for it in results] == [True, True, False] and "hunter" not in str([results, listed])
    assert stored(shop) == {"A": "hunter"} and list_kept(shop) == ["dev"]
    assert "option change" in (await module("swarm_env", stack="shop", state="restored"))["msg"]


async def test_the_web_page_hides_a_replaced_or_deleted_value_that_a_service_still_has(shop):
    service = Service(spec=ServiceSpec(name="shop_web", labels={STACK: "shop", "token": "hunter"}))
    await post(shop, DB="hunter")
    for change in ({"DB": "another"}, {"remove": ["DB"]}):
        await post(shop, **change)
        assert "hunter" not in compose(shop.door.store.view(), service)
