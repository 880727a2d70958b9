"""Secrets pass through real Ansible, an export file and an import byte for byte."""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path

import pytest

from swarm_agent.model.objects import Secret, Service
from tests.support.labkit import ROOT, run
from tests.unit.api.kit import http_engine, open_door
from tests.unit.playbooks.conftest import Fleet

PLAYBOOK = """
- hosts: localhost
  gather_facts: false
  vars:
    export:
      nodes: []
      networks: []
      tasks: [{ID: t, Service: web, Slot: 1, Hostname: first, State: running}]
      secrets:
        [{ID: a, Name: mounted, Labels: {}}, {ID: b, Name: binary, Labels: {}}, {ID: c, Name: decoded, Labels: {}}]
      services:
        - Name: web
          TaskTemplate: {Networks: [{Target: host}], ContainerSpec: {Image: web, Hostname: !unsafe "w{{.Task.Slot}}"}}
    survey: {node_id: n, secrets: {a: /wAK}, volumes: {}, anonymous: {t: {/state: abc}}}
    given: {binary: !!binary /gAK, decoded: "{{ '/QAK' | b64decode }}"}
  module_defaults:
    swarm.cluster.swarm_import: {socket: "{{ socket }}"}
  tasks:
    - swarm.cluster.swarm_export_file: {dest: "{{ file }}", export: "{{ export }}", hosts: ["{{ survey }}"]}
      register: told
      failed_when: "'import-secret:binary' not in told.msg or 'import-anonymous:web:/state' not in told.msg"
    - swarm.cluster.swarm_export_file: {dest: "{{ file }}", export: "{{ export }}", hosts: []}
      register: poorer
      ignore_errors: true
    - swarm.cluster.swarm_export_file:
        {dest: "{{ file }}", export: "{{ dict(export, tasks=[]) }}", hosts: ["{{ dict(survey, anonymous={}) }}"]}
      register: stopped
      ignore_errors: true
    - swarm.cluster.swarm_import: {src: "{{ file }}", secrets: {binary: 012345}}
      register: unquoted
      ignore_errors: true
    - swarm.cluster.swarm_import: {src: "{{ file }}", secrets: "{{ given }}"}
      register: partial
    - swarm.cluster.swarm_import: {src: "{{ file }}", allow: ["import-anonymous:web:/state"]}
      register: whole
    - assert:
        that:
          - poorer is failed and 'choose another file' in poorer.msg
          - stopped is failed and 'now none runs' in stopped.msg
          - unquoted is failed and 'quotes' in unquoted.msg
          - not partial.complete
          - whole.complete and whole.actions == ['created service web']
"""


@pytest.mark.parametrize(
    ("variables", "limit", "said"),
    [
        ("swarm_adopt_file=f swarm_adopt_apply=true", "worker", "--limit"),
        ("swarm_adopt_from=worker swarm_adopt_save=f", "manager", "--limit"),
        ("swarm_adopt_from=typo swarm_adopt_save=f", "all", "in the inventory"),
    ],
)
def test_a_run_that_would_do_nothing_fails(fleet: Fleet, variables: str, limit: str, said: str) -> None:
    fleet.add("manager", member=True)
    fleet.add("worker", "workers", member=True)
    done = fleet.play("playbooks/adopt.yml", "-e", variables, "--limit", limit)
    assert done.code != 0 and said in done.text, done.text


@pytest.mark.parametrize(
    ("group", "state", "stops"),
    [("managers", "absent", True), ("managers", "inactive", False), ("old", "absent", False)],
)
def test_only_a_switch_on_the_same_hosts_needs_agents(fleet: Fleet, group: str, state: str, stops: bool) -> None:
    fleet.groups["old"] = {}
    fleet.add("source", group)
    fleet.add("second", "workers", info={"local_state": state})
    done = fleet.play("playbooks/adopt.yml", "-e", "swarm_adopt_from=source swarm_adopt_save=f")
    assert bool(done.code) == ("no agent runs on second." in done.text) == stops, done.text
    assert fleet.calls("swarm_export_file")


async def test_an_export_file_is_encrypted_and_imports_exact_secrets(tmp_path: Path) -> None:
    file, playbook, password = (tmp_path / name for name in ("swarm.vault", "play.yml", "password"))
    playbook.write_text(PLAYBOOK)
    password.write_text("correct horse")
    async with http_engine(tmp_path / "engine.sock"), open_door(tmp_path, tmp_path / "engine.sock") as door:
        await door.call("POST", "/swarm/init", {})
        variables = json.dumps(
            {"file": str(file), "socket": str(door.path), "ansible_python_interpreter": sys.executable}
        )
        command = [str(Path(sys.executable).with_name("ansible-playbook")), str(playbook), "-vvv", "--diff"]
        command += ["-i", "localhost,", "-c", "local", "-e", variables, "--vault-password-file", str(password)]
        done = await asyncio.to_thread(run, command, cwd=ROOT, stdin="", timeout=300)
        view = door.store.view()
    secrets = {secret.spec.name: secret.spec.data for secret in view.all(Secret)}
    assert secrets == {"mounted": "/wAK", "binary": "/gAK", "decoded": "/QAK"}
    assert [it.spec.task_template.container_spec.hostname for it in view.all(Service)] == ["w{{.Task.Slot}}"]
    assert file.read_text().startswith("$ANSIBLE_VAULT;") and file.stat().st_mode & 0o077 == 0
    assert "/wAK" not in done.out + done.err
