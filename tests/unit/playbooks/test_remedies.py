"""A failure advises playbooks to a user of Ansible, and commands to a user of `swarm`. No other word changes."""

import asyncio
import io
import json
import re
import subprocess
import sys

import pytest
import yaml

from swarm_cli.hosts import playbook
from swarm_cli.hosts.logins import Logins
from swarm_cli.hosts.pulse import Pulse
from swarm_cli.hosts.report import Report
from swarm_cli.output import Output
from swarm_client.rules.remedies import Action, advise_commands
from tests.support.checked_out import ROOT
from tests.unit.api.kit import http_engine, open_door

ENVIRONMENT = "{{ command_environment | default({}) }}"
OF_THE_AGENT = "cannot read /srv/website.yml; run `swarm init` or site.yml"
WITHOUT_COMMAND = "adopt backup check_inventory demo lab netcheck reset rotate_ca rotate_tokens services status"


@pytest.fixture
async def failing(tmp_path):
    """A playbook that fails in a real module, and then in a message of its own."""
    python = tmp_path / "python"  # like a host's, it has only the standard library
    python.write_text(f'#!/bin/sh\nexec {sys.executable} -IS "$@"\n')
    shell = tmp_path / "sh"  # like ssh, it passes none of the controller's variables on
    shell.write_text('#!/bin/sh\nunset SWARM_FRONT_END\nexec /bin/sh "$@"\n')
    for program in (python, shell):
        program.chmod(0o755)
    host = {
        "ansible_connection": "local",
        "ansible_python_interpreter": str(python),
        "ansible_shell_executable": str(shell),
    }
    (tmp_path / "hosts.json").write_text(json.dumps({"all": {"hosts": {"one": host}}}))
    async with http_engine(tmp_path / "engine.sock"), open_door(tmp_path, tmp_path / "engine.sock") as door:
        _status, node_id = await door.call("POST", "/swarm/init", {})
        recovery = {"swarm.cluster.swarm_recovery": {"socket": str(door.path), "nodes": [node_id], "wait_timeout": 0}}
        message = {
            "ansible.builtin.fail": {"msg": OF_THE_AGENT + ", or {{ 'replace_host' | swarm.cluster.remedy('one') }}"}
        }
        play = {"hosts": "all", "gather_facts": False, "environment": ENVIRONMENT}
        (tmp_path / "failing.yml").write_text(
            json.dumps(
                [{**play, "tasks": [{"block": [{"ansible.builtin.raw": "true"}, recovery], "always": [message]}]}]
            )
        )
        yield tmp_path / "failing.yml"


async def test_ansible_advises_playbooks(failing):
    command = [sys.executable, "-m", "ansible", "playbook", "-i", failing.with_name("hosts.json"), failing]
    done = await asyncio.to_thread(subprocess.run, command, cwd=ROOT, capture_output=True, text=True)
    said = " ".join(done.stdout.split())
    assert "playbooks/remove_node.yml" in said
    assert f"{OF_THE_AGENT}, or playbooks/replace_node.yml -e swarm_node=one" in said


async def test_the_command_advises_commands_and_rewrites_no_text(failing, monkeypatch):
    folder, output = failing.parent, Output(sys.stdout, sys.stderr)
    monkeypatch.setattr(playbook, "_FOLDERS", [folder])
    monkeypatch.setattr(playbook.signal, "signal", lambda *_: None)  # only the main thread may call it
    report = Report(output, io.StringIO(), Pulse(output))
    code = await asyncio.to_thread(playbook.run, "failing", [folder / "hosts.json"], {}, Logins(folder), folder, report)
    assert output.warnings == []  # `raw` complains about an environment
    said = report.failure(code, set())
    assert "`swarm host rm`" in said
    assert f"{OF_THE_AGENT}, or `swarm host replace one`" in said


def test_each_play_that_the_command_runs_passes_its_environment_on():
    for path in (it for it in (ROOT / "playbooks").glob("*.yml") if it.stem not in WITHOUT_COMMAND.split()):
        for play in (it for it in yaml.safe_load(path.read_text()) if "hosts" in it):
            assert play.get("environment") == ENVIRONMENT, (path.name, play["name"])


def test_the_playbooks_name_only_known_actions():
    text = "".join(path.read_text() for path in (ROOT / "playbooks").rglob("*.yml"))
    named = {name.upper() for name in re.findall(r"'(\w+)'\s+\|\s+swarm.cluster.remedy", text)}
    assert set() < named <= set(Action.__members__)


def test_several_arguments_repeat_an_option_and_share_a_variable():
    remedy = Action.ACCEPT_COSTS("quorum", "volume")
    with advise_commands():
        assert str(remedy) == "--accept quorum --accept volume"
    assert str(remedy) == "-e swarm_reboot_accept=quorum,volume"
