"""`swarm env` and its API, against the agent's front door."""

import io
import json
import os
import re
import sys

import pytest

from swarm_agent.model import limits
from swarm_agent.model.stack.variables import Variable
from tests.unit.collection.test_history import shop  # noqa: F401

# ruff: noqa: F811
PATH = "/swarm-agent/v1/variables"
ODD = " p$a${s}s'\"[w]{{.Task.ID}}\\n#\r\nö \n"


@pytest.fixture(autouse=True)
def project(shop):
    (shop.folder / "compose.yaml").write_text("services: {web: {image: web}}")


def stored(shop, stack="shop"):
    return {it.name: it.data for it in shop.door.store.view().find(Variable, stack=stack)}


def feed(monkeypatch, data):
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))


def pipe(text):
    """What a shell's <(…) gives."""
    reading, writing = os.pipe()
    os.write(writing, text.encode())
    os.close(writing)
    return f"/dev/fd/{reading}"


async def test_a_piped_value_keeps_every_byte_and_no_list_shows_it(shop, monkeypatch):
    feed(monkeypatch, ODD.encode())
    assert "+ KEY" in await shop("env set KEY") and stored(shop) == {"KEY": ODD}
    [entry] = json.loads(await shop("env ls --json"))
    assert entry.keys() == {"Stack", "Name", "UpdatedAt", "User", "Files"} and "@" in entry["User"]
    for path in (PATH, f"{PATH}/shop"):
        assert "Data" not in (await shop.door.call("GET", path))[1][0]
    assert "p$a" not in repr(shop.door.store.view().all(Variable))
    feed(monkeypatch, ODD.encode())
    assert "no changes" in await shop("env set KEY") and json.loads(await shop("env ls --json")) == [entry]


@pytest.mark.parametrize(
    ("line", "data", "cause"),
    [
        ("KEY", b"", "is empty"),
        ("KEY", b"\n", "is empty"),
        ("KEY", b"hunter\0", "NUL"),
        ("KEY", b"hunter\xff", "not UTF-8"),
        pytest.param("KEY", b"h" * (limits.VARIABLE_VALUE.most + 1), f"{limits.VARIABLE_VALUE.most:,}", id="large"),
        ("KEY hunter", b"", "NAME=VALUE"),
        ("hunter!", b"", "NAME=VALUE"),
        ("A=1 COMPOSE_FILE=hunter", b"", "COMPOSE_FILE cannot"),
    ],
)
async def test_a_bad_value_is_refused_without_being_shown(shop, monkeypatch, line, data, cause):
    feed(monkeypatch, data)
    told = await shop(f"env set {line}", code=1)
    assert cause in told and "hunter" not in told and stored(shop) == {}


async def test_an_import_reads_as_compose_does_and_stores_no_setting_of_compose(shop):
    text = "export A='pa$word'\r\nB=\"x\\ny\" # note\r\nC=${A}!\r\nD=\r\nCOMPOSE_PROFILES=debug\r\n"
    (shop.folder / ".env").write_text(text, encoding="utf-8-sig", newline="")
    assert "+ A" in await shop("env import .env --dry-run") and stored(shop) == {}
    told = await shop("env import .env")
    assert stored(shop) == {"A": "pa$word", "B": "x\ny", "C": "pa$word!", "D": ""}
    assert re.search(r"COMPOSE_PROFILES .*not stored", told) and re.search(r"\bC .*expanded", told)
    await shop("env import --raw " + pipe("A='a$b' # c\n"))
    assert stored(shop)["A"] == "'a$b' # c"


@pytest.mark.parametrize(
    "text", ["A=1\nB=pa$hunter", "A=1\nB=pa${hunter", "A=-----BEGIN\nhunter\n", "B=$HOME", "", "#"]
)
async def test_an_import_that_may_cut_a_value_stores_nothing(shop, text):
    assert "hunter" not in await shop(f"env import {pipe(text)}", code=1) and stored(shop) == {}


async def test_an_empty_value_and_one_from_a_second_file_need_a_flag(shop):
    (shop.folder / "a.env").write_text("A=1\nB=1")
    (shop.folder / "b.env").write_text("A=2")
    await shop("env import a.env")
    assert re.search(r"\bA .*--allow-empty", await shop("env set A=", code=1))
    assert re.search(r"\bA .*--force", await shop("env import b.env", code=1)) and stored(shop)["A"] == "1"
    await shop("env import b.env --force")
    await shop("env set B= --allow-empty")
    assert stored(shop) == {"A": "2", "B": ""}


async def test_each_stack_has_its_own_variables_which_outlast_it(shop):
    await shop("env set A=1 B=2")
    await shop("-p staging env import --from shop")
    await shop("env set -p staging A=3")
    await shop("deploy")
    assert "`swarm env rm --all`" in await shop("down --forget")
    assert (stored(shop), stored(shop, "staging")) == ({"A": "1", "B": "2"}, {"A": "3", "B": "2"})
    assert "no variable C" in await shop("env rm A C", code=1) and "A" in stored(shop)
    await shop("env rm A")
    assert "--yes" in await shop("env rm --all", code=1)
    await shop("env rm --all --yes")
    assert [line.split()[:2] for line in (await shop("env ls --all")).splitlines()[1:]] == [
        ["staging", "A"],
        ["staging", "B"],
    ]


async def test_a_stack_can_reach_its_limits_in_one_request_but_not_pass_them(shop):
    most = {f"{number:0200}": {"Data": "x" * 300} for number in range(limits.STACK_VARIABLES.most)}
    assert (await shop.door.call("POST", f"{PATH}/shop", {"Set": most, "User": "é" * 500}))[0] == 200
    refusal = await shop("env set A=1", code=1)
    assert "limit" in refusal and "1,000" in refusal
    refusal = await shop(f"env set {0:0200}={'x' * 50_000}", code=1)
    assert "size" in refusal and "stored variables" in refusal


async def test_a_value_for_one_file_does_not_replace_that_of_another_unasked(shop):
    await shop("-p shop env set LOG=debug --for a.env")
    refusal = await shop("-p shop env set LOG=warn --for b.env", code=1)
    assert "LOG" in refusal and "--force" in refusal
    for line in ("LOG=info --for a.env", "LOG=warn --for b.env --force", "LOG=error"):
        assert "~ LOG" in await shop(f"-p shop env set {line}")


async def test_a_new_value_names_the_variables_that_still_hold_the_former_one(shop):
    await shop("-p shop env set PW=hunter1 URL=app:hunter1@db COPY=hunter1 A=true B=true")
    told = await shop("-p shop env set PW=hunter2 A=false")
    assert re.search(r"former value of PW .*COPY, URL", told) and "hunter" not in told and "of A" not in told
    assert "former" not in await shop("-p shop env set URL=app:hunter2@db PW=hunter2")
    assert "former" not in await shop("-p shop env set URL=app:hunter3@db PW=hunter3")


async def test_import_says_how_to_keep_a_reference_to_a_variable_of_the_project(shop):
    (shop.folder / "common.env").write_text("URL=app:${PW}@db")
    refusal = await shop("-p shop env import common.env", code=1)
    assert "common.env:1: URL" in refusal and "service's environment" in refusal


async def test_import_does_not_turn_a_template_into_text_unasked(shop):
    (shop.folder / ".env").write_text("BRACES={{a}}\nNODE={{.Node.ID}}")
    told = await shop("env import .env", code=1)
    assert "NODE: templates" in told and "BRACES" not in told and not stored(shop)
    await shop("env import --raw .env")
    assert stored(shop)["NODE"] == "{{.Node.ID}}"


async def test_set_refuses_a_name_twice(shop):
    assert re.search(r"\bA .*twice", await shop("env set A=1 B=1 A=2", code=1)) and not stored(shop)
