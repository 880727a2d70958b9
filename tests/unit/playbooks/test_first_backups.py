"""site.yml's tasks for backups, with real Ansible against the agent's API. tests/lab/test_start.py has real hosts."""

import asyncio
import json
import sys
from pathlib import Path

import pytest
from msgspec.structs import replace

from swarm_agent.api.state_password import read_secret
from swarm_agent.model.backup.backups import STATE, BackupState
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.objects import Secret
from tests.support.labkit import ROOT, run
from tests.unit.collection.conftest import door, swarm  # noqa: F401

PLAYBOOK = """
- hosts: localhost
  gather_facts: false
  module_defaults:
    group/swarm.cluster.cluster: {socket: "{{ socket }}"}
  vars: {cluster_plan: {seed: localhost}}
  tasks:
    - import_role: {name: cluster, tasks_from: upkeep}
"""


@pytest.fixture
async def play(swarm, tmp_path):  # noqa: F811
    await swarm.store.update(lambda tx: tx.update(replace(tx.cluster(), starts_with_backups=True)))
    (tmp_path / "play.yml").write_text(PLAYBOOK)
    (tmp_path / "home").mkdir()

    async def run_playbook(*options, **variables):
        variables |= {"socket": str(swarm.path), "ansible_python_interpreter": sys.executable}
        command = [str(Path(sys.executable).with_name("ansible-playbook")), str(tmp_path / "play.yml"), *options]
        command += ["-vvv", "--diff", "-i", "localhost,", "-c", "local", "-e", json.dumps(variables)]
        command = ["env", f"HOME={tmp_path}/home", "TZ=Asia/Tokyo", *command]
        done = await asyncio.to_thread(run, command, cwd=ROOT, stdin="", timeout=300, check=False)
        return done.out + done.err

    return run_playbook


def read_passwords(view):
    setting, state = view.get(DefaultBackups, DefaultBackups.ID), view.get(BackupState, STATE)
    return [read_secret(view, name).decode() for name in (setting.password_secret, state.plan.password_secret)]


async def test_a_new_cluster_gets_both_backups_once_with_passwords_that_were_saved_first(swarm, play, tmp_path):  # noqa: F811
    home = tmp_path / "home"
    assert "changed=1" in await play("--check") and not list(home.glob("*.key"))
    assert "cannot keep a backup password" in await play(swarm_cluster_password_folder=str(tmp_path / "play.yml"))
    assert not swarm.store.view().all(Secret)
    files = [home / f"swarm-{kind}-{swarm.store.view().cluster().id[:12]}.key" for kind in ("backups", "state")]
    files[0].write_text("from an interrupted run\n")
    output, view = await play(), swarm.store.view()
    passwords = read_passwords(view)
    assert passwords == ["from an interrupted run", files[1].read_text().strip()] and len(passwords[1]) == 64
    assert files[1].stat().st_mode & 0o777 == 0o600 and view.get(DefaultBackups, DefaultBackups.ID).zone == "Asia/Tokyo"
    assert "Keep a copy" in output and all(f"is in {file}" in " ".join(output.split()) for file in files)
    assert not any(password in output for password in passwords)
    assert "changed=0" in await play()


async def test_own_passwords_leave_no_file(swarm, play, tmp_path):  # noqa: F811
    await play(swarm_default_backups={"password": "for the volumes"}, swarm_offsite={"password": "for the state"})
    assert read_passwords(swarm.store.view()) == ["for the volumes", "for the state"]
    assert not list((tmp_path / "home").glob("*.key"))
