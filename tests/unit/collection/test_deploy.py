"""A deployment's decisions, and the command `swarm deploy` against the agent's API. Tasks run in tests/lab."""

import asyncio
import hashlib
import io
import json
import runpy
import shutil
from pathlib import Path

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.stack_progress import (
    FAILED,
    READY,
    UP,
    WORKING,
    Status,
    Watch,
)
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Findings
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import Request, load
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.translation import translate

from swarm_agent.model.levels import V0_6, LevelReport
from swarm_agent.node.introspection import Introspection
from swarm_cli.endpoint import find_endpoint
from swarm_cli.main import main
from swarm_cli.output import Output
from swarm_cli.plan_text import plan_lines

ROOT = Path(__file__).parents[3]
NODES = [{"ID": "n1", "Status": {"State": "ready"}}]
PROJECT = """
services:
  web:
    image: web:1
    environment: {TOKEN: "${TOKEN:-first-token}"}
    ports: ["8080:80"]
    secrets: [a, b, c, d, e]
  db:
    image: db:1
    volumes: [data:/data]
  agent:
    image: agent:1
    network_mode: host
volumes: {data: }
secrets: {a: {file: s}, b: {file: s}, c: {file: s}, d: {file: s}, e: {file: s}}
"""


def service(mode="Replicated", condition="any", update=None):
    task = {"RestartPolicy": {"Condition": condition}}
    return {"Spec": {"Name": "s", "Mode": {mode: {}}, "TaskTemplate": task}, "UpdateStatus": {"State": update or ""}}


def tasks(*states):
    return [
        {
            "ID": f"t{number}",
            "Slot": 1,
            "NodeID": "n1",
            "Version": {"Index": number},
            "DesiredState": {"running": "running", "ready": "ready"}.get(state, "shutdown"),
            "Status": {"State": state},
        }
        for number, state in enumerate(states)
    ]


@pytest.mark.parametrize(
    ("found", "states", "changed", "at_once", "later"),
    [
        (service(), ["running"], True, UP, READY),
        (service(), ["running"], False, READY, READY),
        (service(), ["failed", "running"], False, UP, READY),
        (service(), ["failed", "ready"], True, WORKING, WORKING),
        (service(), ["failed", "failed", "failed", "ready"], True, FAILED, FAILED),
        (service(), ["complete", "complete", "complete", "ready"], True, FAILED, FAILED),
        (service(update="updating"), ["running"], True, WORKING, WORKING),
        (service(update="rollback_completed"), ["running"], True, FAILED, FAILED),
        (service(update="rollback_completed"), ["running"], False, READY, READY),
        (service(condition="none"), ["complete"], True, READY, READY),
        (service(condition="none"), ["failed"], True, WORKING, FAILED),
        (service("Global"), ["ready"], True, WORKING, WORKING),
        (service("ReplicatedJob"), [], True, WORKING, WORKING),
        (service("ReplicatedJob"), ["failed", "running"], True, WORKING, WORKING),
        (service("ReplicatedJob"), ["failed", "complete"], True, READY, READY),
        (service("ReplicatedJob"), ["failed"], True, WORKING, FAILED),
    ],
)
def test_the_state_of_a_service(found, states, changed, at_once, later):
    watch = Watch(changed, frozenset())
    assert [watch.status(found, tasks(*states), NODES, now).state for now in (100, 110)] == [at_once, later]


@pytest.fixture
def project(tmp_path, monkeypatch):
    folder = tmp_path / "shop"
    folder.mkdir()
    (folder / "compose.yaml").write_text(PROJECT)
    (folder / "s").write_text("hidden-one")
    monkeypatch.chdir(folder)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT"):
        monkeypatch.delenv(name, raising=False)
    return folder


@pytest.fixture
def stack(module, project):
    async def run(mode="compose", **more):
        request = Request([str(project / "compose.yaml")], str(project), "shop", stack_file=mode == "stack")
        found = translate(load(request, Findings()))
        given = {"desired": found.desired, "contents": found.contents, "wait": False}
        return await module("swarm_stack", name="shop", mode=mode, definition={"x": 1}, **given, **more)

    return run


@pytest.fixture
def command(door, project, capsys):
    async def run(*arguments):
        code = await asyncio.to_thread(main, ["deploy", "--host", f"unix://{door.path}", *arguments])
        return code, "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize("mode", ["stack", "compose"])
async def test_a_second_run_changes_nothing(swarm, stack, mode):
    first = await stack(mode)
    assert "created service shop_web" in first["actions"], first
    assert (await stack(mode))["actions"] == []


async def test_a_service_with_a_bind_mount_is_tied_to_a_host(swarm, stack, project):
    (project / "compose.yaml").write_text(PROJECT.replace("[data:/data]", "[/srv/data:/data]"))
    await stack()
    _status, [node] = await swarm.call("GET", "/nodes")
    _status, db = await swarm.call("GET", "/services/shop_db")
    assert db["Spec"]["TaskTemplate"]["Placement"]["Constraints"] == [
        f"node.hostname=={node['Description']['Hostname']}"
    ]


async def test_the_plan_is_a_diff_without_secrets(swarm, stack, command, project, monkeypatch):
    await stack()
    (project / "s").write_text("hidden-two")
    monkeypatch.setenv("TOKEN", "second-token")
    code, output = await command("--dry-run")
    assert code == 0 and "hidden" not in output and "-token" not in output
    for line in ("+ secret shop_a_v2", "~ service shop_web", "~     env: TOKEN", "-     secrets: shop_a_v1 at a"):
        assert line in output.splitlines(), output
    assert len((await swarm.call("GET", "/secrets"))[1]) == 5


async def test_the_plan_shows_each_kind_of_change(swarm, stack, command, project):
    await stack()
    added = (
        "image: web:2\n    labels: {a: b}\n    command: run\n    mem_limit: 1g\n    init: true\n    ulimits: {nproc: 5}"
    )
    changed = PROJECT.replace("image: web:1", added).replace("image: db:1", "image: db:2").replace("agent:\n", "a2:\n")
    (project / "compose.yaml").write_text(changed)
    code, output = await command("--dry-run", "--prune")
    wanted = ["~ service shop_db", "-     image: db:1", "+     image: db:2", "+     container_labels: a=b"]
    wanted += ["+     args: run", "+     limits.memory: 1G", "+ service shop_a2", "- service shop_agent"]
    assert code == 0 and [line for line in wanted if line not in output.splitlines()] == [], output


async def test_what_cannot_work_is_found_before_any_change(swarm, command, project):
    (project / "compose.yaml").write_text(PROJECT.replace("e: {file: s}", "e: {external: true}"))
    code, output = await command()
    assert code == 1 and "docker secret create e FILE" in output
    assert (await swarm.call("GET", "/secrets"))[1] == []


async def test_a_host_that_is_no_manager_is_named(command, door):
    code, output = await command()
    assert code == 1 and f"cannot deploy to unix://{door.path}: it is not a manager" in output


def test_the_endpoint_is_found_as_the_docker_cli_finds_it(project, tmp_path, monkeypatch):
    meta = tmp_path / "contexts" / "meta" / hashlib.sha256(b"far").hexdigest()
    meta.mkdir(parents=True)
    (meta / "meta.json").write_text(json.dumps({"Endpoints": {"docker": {"Host": "ssh://far.test"}}}))
    (tmp_path / "config.json").write_text('{"currentContext": "far"}')
    assert find_endpoint(None, None).url == "ssh://far.test"
    monkeypatch.setenv("DOCKER_HOST", "ssh://near.test")
    assert [find_endpoint(None, name).url for name in (None, "far")] == ["ssh://near.test", "ssh://far.test"]
    shutil.rmtree(meta)
    assert main(["deploy", "--context", "far"]) == 1


def test_without_a_terminal_only_changes_are_printed_and_logs_stay_text():
    stream = io.TextIOWrapper(io.BytesIO(), "ascii")
    output = Output(stream, stream)
    for text in ("0/1", "0/1", "1/1 ✓"):
        output.progress({"web": Status(WORKING, text)})
    output.error("it failed\n\x1b]0;title\x07\x1b[31mred")
    printed = stream.buffer.getvalue().decode()
    assert printed.count("0/1") == 1 and "1/1 ?" in printed and printed.endswith("\\x1b]0;title\\x07red\n")


def test_an_empty_plan_says_so():
    assert plan_lines([], {}, {}) == ["  no changes"]


def test_the_page_of_keys_is_current():
    script = runpy.run_path(str(ROOT / "docs" / "compose_keys.py"))
    assert script["PAGE"].read_text() == script["page"](), "run make reference"


async def test_an_image_whose_folders_cannot_be_read_gets_a_warning(swarm, stack, monkeypatch):
    monkeypatch.setattr(Introspection, "level", lambda _self: LevelReport(V0_6, V0_6))
    assert "cannot read the image of service shop_web" in str((await stack())["warnings"])


@pytest.mark.parametrize("mode", ["stack", "compose"])
async def test_a_renamed_service_is_pruned_before_its_successor_takes_its_port_or_volume(swarm, stack, project, mode):
    await stack(mode)
    (project / "compose.yaml").write_text(PROJECT.replace("  web:", "  site:").replace("  db:", "  base:"))
    result = await stack(mode, prune=True)
    assert not result.get("failed"), result
    for old, new in (("web", "site"), ("db", "base")):
        removed = result["actions"].index(f"removed service shop_{old}")
        assert result["actions"][removed + 1] == f"created service shop_{new}"
