"""A deployment's decisions, and the command `swarm deploy` against the agent's API. Tasks run in tests/lab."""

import asyncio
import hashlib
import io
import json
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from swarm_agent.manager.releases.readiness import Readiness
from swarm_cli.main import main
from swarm_cli.output import Output
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.changes import Plan
from swarm_client.deploy.progress import FAILED, LIVE, READY, UP, WORKING, Status
from swarm_client.project.plan_text import format_plan
from swarm_client.transport.endpoint import find_endpoint
from tests.support.deploying import environment
from tests.support.waiting import until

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
        (service(update="updating"), ["running"], True, WORKING, LIVE),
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
    watch = Readiness(changed, frozenset())
    assert [watch.compute_status(found, tasks(*states), NODES, now).state for now in (100, 110)] == [at_once, later]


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
        found = translate_project(load_project(request, Findings()))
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
async def test_a_second_run_changes_nothing(upgraded, stack, mode):
    first = await stack(mode)
    assert "created service shop_web" in first["actions"], first
    assert (await stack(mode))["actions"] == []


async def test_a_service_with_a_bind_mount_is_tied_to_a_host(upgraded, stack, project):
    (project / "compose.yaml").write_text(PROJECT.replace("[data:/data]", "[/srv/data:/data]"))
    await stack()
    _status, [node] = await upgraded.call("GET", "/nodes")
    _status, db = await upgraded.call("GET", "/services/shop_db")
    assert db["Spec"]["TaskTemplate"]["Placement"]["Constraints"] == [
        f"node.hostname=={node['Description']['Hostname']}"
    ]


async def test_the_plan_is_a_diff_without_secrets(upgraded, stack, command, project, monkeypatch):
    await stack()
    (project / "s").write_text("hidden-two")
    monkeypatch.setenv("TOKEN", "second-token")
    code, output = await command("--dry-run")
    assert code == 0 and "hidden" not in output and "-token" not in output
    for line in (
        "+ secret shop_a_v2",
        "~ service shop_web (restarts)",
        "~     env: TOKEN",
        "-     secrets: shop_a_v1 at a",
    ):
        assert line in output.splitlines(), output
    assert len((await upgraded.call("GET", "/secrets"))[1]) == 5


async def test_the_plan_shows_each_kind_of_change(upgraded, stack, command, project):
    await stack()
    added = (
        "image: web:2\n    labels: {a: b}\n    command: run\n    mem_limit: 1g\n    init: true\n    ulimits: {nproc: 5}"
    )
    changed = PROJECT.replace("image: web:1", added).replace("image: db:1", "image: db:2").replace("agent:\n", "a2:\n")
    (project / "compose.yaml").write_text(changed)
    code, output = await command("--dry-run", "--prune")
    wanted = ["~ service shop_db (restarts)", "-     image: db:1", "+     image: db:2", "+     container_labels: a=b"]
    wanted += ["+     args: run", "+     limits.memory: 1G", "+ service shop_a2", "- service shop_agent"]
    assert code == 0 and [line for line in wanted if line not in output.splitlines()] == [], output


async def test_what_cannot_work_is_found_before_any_change(upgraded, command, project):
    (project / "compose.yaml").write_text(PROJECT.replace("e: {file: s}", "e: {external: true}"))
    code, output = await command()
    assert code == 1 and "swarm secret create e FILE" in output
    assert (await upgraded.call("GET", "/secrets"))[1] == []


async def test_a_host_that_is_no_manager_is_named(command, door):
    code, output = await command()
    assert code == 1 and f"unix://{door.path}" in output and "not a manager" in output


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
    for text in ("1/1 ✓", "1/1 ✓"):
        output.progress({"web": Status(READY, text)})
    output.error("it failed\n\x1b]0;title\x07\x1b[31mred")
    printed = stream.buffer.getvalue().decode()
    assert printed.count("1/1 ?") == 1 and printed.endswith("\\x1b]0;title\\x07red\n")


def test_an_empty_plan_says_so():
    assert format_plan(Plan()) == ["  no changes"]


def test_the_page_of_keys_is_current():
    script = runpy.run_path(str(ROOT / "docs" / "compose_keys.py"))
    assert script["PAGE"].read_text() == script["page"](), "run make reference"


async def test_an_image_whose_folders_cannot_be_read_gets_a_warning(upgraded, stack):
    warnings = str((await stack())["warnings"])
    assert "cannot read" in warnings and "shop_web" in warnings and "VOLUME" in warnings


@pytest.mark.parametrize("mode", ["stack", "compose"])
async def test_a_renamed_service_is_pruned_before_its_successor_takes_its_port_or_volume(
    upgraded, stack, project, mode
):
    await stack(mode)
    (project / "compose.yaml").write_text(PROJECT.replace("  web:", "  site:").replace("  db:", "  base:"))
    result = await stack(mode, prune=True)
    assert not result.get("failed"), result
    for old, new in (("web", "site"), ("db", "base")):
        removed = result["actions"].index(f"removed service shop_{old}")
        assert result["actions"][removed + 1] == f"created service shop_{new}"


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("ports: ['2377:80']", "reserved"),
        ("ports: ['7000:80']", "service 'other'"),
        ("labels: [swarm.http.host=not a name]", "swarm.http.host"),
        ("labels: [swarm.task.start_within=soon]", "not a duration"),
        ("deploy: {placement: {constraints: [disk]}}", "constraint expected one operator"),
        ("healthcheck: {test: x, interval: 1us}", "less than 1ms"),
        ("sysctls: [vm.max_map_count=1]", "whole host"),
        ("cpus: 64", "64 processors"),
        ("working_dir: app", "absolute path"),
    ],
)
async def test_what_the_cluster_would_refuse_is_refused_with_its_line(upgraded, module, command, project, line, words):
    await module(
        "swarm_service", name="other", image="i", publish=[{"published_port": 7000, "target_port": 1}], wait=False
    )
    text = f"services:\n  db: {{image: d, secrets: [s]}}\n  web:\n    image: w\n    depends_on: [db]\n    {line}\n"
    (project / "compose.yaml").write_text(text + "secrets: {s: {file: s}}")
    code, output = await command()
    assert code == 1 and "error: compose.yaml:6: services.web." in output and words in output, output
    assert [len((await upgraded.call("GET", path))[1]) for path in ("/services", "/secrets", "/configs")] == [1, 0, 0]


async def test_a_project_shares_port_80_with_the_routers(upgraded, module, stack, project):
    await module("swarm_node", name="first", labels={"swarm.http.router": "true"}, wait_timeout=0)
    (project / "compose.yaml").write_text(PROJECT.replace("8080:80", "80:80"))
    result = await stack()
    assert not result.get("failed"), result
    (proxy,) = (await upgraded.call("GET", "/swarm-agent/v1/routes"))[1]["OwnProxies"]
    assert (proxy["ServiceName"], proxy["Published"]) == ("shop_web", 80)


async def test_a_dry_run_writes_nothing_and_sees_a_port_change_hands(upgraded, stack, command, project):
    await stack()
    taken = PROJECT.replace("8080:80", "8081:80").replace("services:", "services:\n  a: {image: a, ports: ['8080:1']}")
    (project / "compose.yaml").write_text(taken)
    index = upgraded.store.view().index
    code, output = await command("--dry-run")
    assert code == 0 and output.index("~ service shop_web") < output.index("+ service shop_a"), output
    assert upgraded.store.view().index == index


async def test_a_deployment_that_another_client_overtakes_fails(upgraded, command, monkeypatch):
    shown = []
    monkeypatch.setattr(Output, "progress", lambda _self, statuses: shown.append(statuses))
    deploying = asyncio.create_task(command("--timeout=60"))
    await until(lambda: shown)
    _status, web = await upgraded.call("GET", "/services/shop_web")
    web["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "web:2"
    await upgraded.call("POST", f"/services/shop_web/update?version={web['Version']['Index']}", web["Spec"])
    code, output = await deploying
    assert code == 1 and re.search(r"another client .*shop_web", output)


def test_the_deployment_does_not_import_ansible():
    script = "import sys, swarm_cli.main; swarm_cli.main.parser(); sys.exit('ansible' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], env=environment()).returncode == 0
