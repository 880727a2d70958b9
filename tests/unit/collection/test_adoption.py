"""Adopting another cluster's objects, the health gate of an upgrade, and removing an agent."""

from __future__ import annotations

import asyncio
import base64
import json
import os
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.swarm.cluster.plugins.filter.planning import adoption_text
from ansible_collections.swarm.cluster.plugins.module_utils import adoption

from swarm_client.resources.health import problems
from tests.unit.api.kit import Door, http_engine, make_node, open_door

from .conftest import Module, run_module


async def old_cluster(module: Module) -> dict[str, Any]:
    """Create objects of each kind and return the cluster's export."""
    await module("swarm_network", name="back", attachable=True, subnets=[{"subnet": "10.44.0.0/24"}])
    await module("swarm_secret", name="key", data="s3cret")
    await module("swarm_config", name="ini", data="colour=blue")
    await module("swarm_service", name="web", image="web:1", replicas=3, wait=False, networks=[{"name": "back"}],
                 configs=[{"name": "ini"}])  # fmt: skip
    await module("swarm_service", name="db", image="db:1", wait=False, secrets=[{"name": "key"}])
    return dict((await module("swarm_export_info"))["export"])


async def test_an_export_has_names_and_no_secrets(swarm: Door, module: Module) -> None:
    export = await old_cluster(module)
    assert [network["Name"] for network in export["networks"]] == ["back"]
    assert export["secrets"][0]["Name"] == "key" and "s3cret" not in json.dumps(export)
    web = next(service for service in export["services"] if service["Name"] == "web")
    assert web["TaskTemplate"]["Networks"][0]["Target"] == "back"
    [config] = web["TaskTemplate"]["ContainerSpec"]["Configs"]
    assert config["ConfigName"] == "ini" and "ConfigID" not in config


async def test_another_cluster_imports_the_export(swarm: Door, module: Module, tmp_path: Path) -> None:
    export = await old_cluster(module)
    folder = tmp_path / "new"
    folder.mkdir()
    async with http_engine(folder / "engine.sock"), open_door(folder, folder / "engine.sock") as new:
        assert (await new.call("POST", "/swarm/init", {}))[0] == 200

        async def take(check: bool = False, **more: Any) -> dict[str, Any]:
            arguments = {"socket": str(new.path), "export": export, **more}
            return await asyncio.to_thread(run_module, "swarm_import", arguments, check)

        plan = await take(check=True)
        assert plan["actions"] == ["created network back", "created config ini", "created service web"]
        unknown, skipped = plan["left_out"]
        assert "import-secret:key" in unknown and not plan["complete"]
        assert "service db" in skipped and "secret key" in skipped
        assert "  created service web" in adoption_text(plan)
        assert (await new.call("GET", "/services"))[1] == []

        done = await take(secrets={"key": "s3cret"}, replicas=1)
        assert done["actions"][-2:] == ["created service db", "created service web"] and done["skipped"] == []
        assert "s3cret" not in json.dumps(done["diff"])
        found = {item["Spec"]["Name"]: item["Spec"] for item in (await new.call("GET", "/services"))[1]}
        assert found["web"]["Mode"] == {"Replicated": {"Replicas": 1}}
        configs = (await new.call("GET", "/configs"))[1]
        assert base64.b64decode(configs[0]["Spec"]["Data"]) == b"colour=blue"
        assert found["web"]["TaskTemplate"]["ContainerSpec"]["Configs"][0]["ConfigID"] == configs[0]["ID"]

        again = await take(secrets={"key": "s3cret"})
        assert again["changed"] is False and again["conflicts"] == [], again
        assert adoption_text(again) == ["Nothing to import: all objects already exist."]
        [conflict] = (await take(secrets={"key": "other"}))["conflicts"]
        assert "secret key" in conflict
        export["services"][1]["TaskTemplate"]["ContainerSpec"]["Image"] = "web:2"
        [conflict] = (await take())["conflicts"]
        assert "service web" in conflict
        [skipped] = (await take(services=["gone"]))["left_out"]
        assert "no service gone" in skipped


def test_missing_references_are_reported() -> None:
    spec = {"Name": "web", "TaskTemplate": {"Networks": [{"Target": "a"}], "ContainerSpec": {"Image": "w"}}}
    _spec, missing = adoption.resolve_ids(spec, {"network": {}, "secret": {}, "config": {}})
    assert missing == ["network a"]


async def test_an_engine_without_swarm_cannot_be_adopted(door: Door, module: Module) -> None:
    assert "cannot export" in (await module("swarm_export_info"))["msg"]


# --- the health gate -------------------------------------------------------------------------------------------------


async def test_the_gate_waits_for_the_named_nodes(swarm: Door, module: Module) -> None:
    down = make_node("n2", "host2", state="down")
    await swarm.store.update(lambda tx: [tx.create(down)])
    assert (await module("swarm_ready", nodes=["first"]))["nodes"] == 2
    late = await module("swarm_ready", wait_timeout=0)
    assert late["failed"] and late["problems"] == ["node host2 is down"] and "not healthy" in late["msg"]
    assert (await module("swarm_ready", check=True))["changed"] is False
    [problem] = (await module("swarm_ready", nodes=["nobody"], wait_timeout=0))["problems"]
    assert "no node nobody" in problem


def service(running: int, desired: int, update: str = "", mode: str = "Replicated") -> dict[str, Any]:
    status = {"RunningTasks": running, "DesiredTasks": desired}
    changed = {"UpdateStatus": {"State": update}} if update else {}
    return {"ID": "s", "Spec": {"Name": "web", "Mode": {mode: {}}}, "ServiceStatus": status, **changed}


@pytest.mark.parametrize(
    ("found", "text"),
    [
        (service(2, 2), ""),
        (service(2, 2, "completed"), ""),
        (service(0, 1, mode="ReplicatedJob"), ""),
        (service(1, 2), "service web has 1 of 2 tasks running"),
        (service(2, 2, "updating"), "service web is being updated (updating)"),
    ],
)
def test_the_gate_reports_unhealthy_services(found: dict[str, Any], text: str) -> None:
    leader = {"ID": "n", "Status": {"State": "ready"}, "Spec": {"Role": "manager"},
              "ManagerStatus": {"Leader": True, "Reachability": "reachable"}}  # fmt: skip
    assert problems([leader], [found]) == ([text] if text else [])
    assert problems([leader], [found], ignore_services=["web"]) == []
    assert problems([], []) == ["there is no leader"]


# --- removing an agent -----------------------------------------------------------------------------------------------


def test_state_absent_removes_the_agent_completely(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A fake systemctl answers like systemd and records its arguments."""
    from ansible_collections.swarm.cluster.plugins.module_utils import agent_units, needrestart

    program = tmp_path / "bin" / "systemctl"
    program.parent.mkdir()
    program.write_text(
        f"#!/bin/sh\necho $@ >> {tmp_path}/told\n"
        "[ $1 != show ] || printf 'LoadState=loaded\\nActiveState=active\\nUnitFileState=enabled\\n'\n"
    )
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{program.parent}:{os.environ['PATH']}")
    for name in ("UNIT_FILE", "SOCKET_FILE", "DROP_IN_FILE", "ENGINE_DROP_IN_FILE"):
        path = tmp_path / name if name in ("UNIT_FILE", "SOCKET_FILE") else tmp_path / f"{name}.d" / "file"
        path.parent.mkdir(exist_ok=True)
        path.write_text("[Unit]")
        monkeypatch.setattr(agent_units, name, str(path))
    (tmp_path / "needrestart.d").mkdir()
    (tmp_path / "needrestart.d" / "file").touch()
    monkeypatch.setattr(needrestart, "FILES", {str(tmp_path / "needrestart.d" / "file"): ("", 0o644)})
    (tmp_path / "docker.sock").touch()
    (tmp_path / "home" / "swarm-agent-1").mkdir(parents=True)
    (tmp_path / "home" / "swarm-agent-1" / "pyvenv.cfg").touch()
    (tmp_path / "home" / "current").symlink_to("swarm-agent-1")
    (tmp_path / "state").mkdir()
    arguments = {"state": "absent", "home": str(tmp_path / "home"), "config": str(tmp_path / "agent.toml"),
                 "state_dir": str(tmp_path / "state"),
                 "settings": {"socket": str(tmp_path / "docker.sock")}}  # fmt: skip
    told = run_module("swarm_agent", arguments, True)
    assert told["changed"] and told["previous"] == "swarm-agent-1" and (tmp_path / "home").exists()
    done = run_module("swarm_agent", arguments, False)
    assert done["actions"] == told["actions"]
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bin", "told"]
    said = (tmp_path / "told").read_text()
    assert "stop swarm-agent.socket\nstop swarm-agent.service" in said
    assert "disable swarm-agent.service" in said and "daemon-reload" in said


def test_state_present_needs_an_archive() -> None:
    refused = run_module("swarm_agent", {"settings": {}}, False)
    assert refused["failed"] and "archive" in refused["msg"]
