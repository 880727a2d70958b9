"""The playbooks answer the password prompt of sudo-rs, and leave other become methods alone."""

from __future__ import annotations

import json
from typing import Any

import yaml
from ansible.plugins.become import sudo as builtin
from ansible_collections.swarm.cluster.plugins.become import sudo as own

from tests.unit.playbooks.conftest import ROOT, Fleet, Run

# Called as `sudo -H -S -p PROMPT -u USER COMMAND…`. The prompts are those of sudo 1.9 and sudo-rs 0.2.
SUDO = """#!/bin/sh
printf '{prompt}' "$4" >&2
read -r password
[ "$password" = secret ] || exit 1
shift 6
exec "$@"
"""
PROMPTS = {"classic": "%s", "rust": "[sudo: %s] Password: "}


def play_after_the_check(fleet: Fleet, task: dict[str, Any], *options: str) -> Run:
    plays = [
        {"ansible.builtin.import_playbook": "playbooks/check_inventory.yml"},
        {"hosts": "managers:workers", "gather_facts": False, "tasks": [task]},
    ]
    (fleet.folder / "project" / "own.yml").write_text(json.dumps(plays))
    return fleet.play("own.yml", *options)


def test_a_password_reaches_both_programs_also_outside_of_the_limit(fleet: Fleet) -> None:
    for name, prompt in PROMPTS.items():
        program = fleet.folder / f"sudo-{name}"
        program.write_text(SUDO.format(prompt=prompt))
        program.chmod(0o755)
        variables = {"become": True, "become_exe": str(program), "become_user": "other", "become_password": "secret"}
        fleet.add(name, inventory={f"ansible_{key}": value for key, value in variables.items()})
    task = {"ansible.builtin.raw": "true", "delegate_to": "{{ item }}", "loop": list(PROMPTS)}
    done = play_after_the_check(fleet, task, "--limit", "classic")
    assert done.code == 0 and "changed: [classic -> rust]" in done.text, done.text


def test_another_method_stays(fleet: Fleet) -> None:
    fleet.add("node1")
    fleet.add("node2", inventory={"ansible_become_method": "su"})
    task = {"ansible.builtin.debug": {"msg": "{{ inventory_hostname }}={{ ansible_become_method | default('unset') }}"}}
    done = play_after_the_check(fleet, task, "--become-method", "su")
    assert "node1=unset" in done.text and "node2=su" in done.text, done.text
    assert "node2=su" in play_after_the_check(fleet, task).text


def test_the_plugin_has_the_settings_of_ansibles_own() -> None:
    def sources(plugin: Any) -> dict[str, list[Any]]:
        options = yaml.safe_load(plugin.DOCUMENTATION)["options"]
        keys = ("default", "keyword", "vars", "env", "ini")
        return {name: [option.get(key) for key in keys] for name, option in options.items()}

    assert sources(own) == sources(builtin)


def test_each_playbook_chooses_the_method_before_it_becomes_root() -> None:
    def chooses(name: str) -> bool:
        for play in yaml.safe_load((ROOT / "playbooks" / name).read_text()):
            imported = play.get("ansible.builtin.import_playbook")
            if imported and (imported == "choose_sudo.yml" or chooses(imported)):
                return True
            if play.get("become"):
                return False
        return False

    texts = {path.name: path.read_text() for path in (ROOT / "playbooks").glob("*.yml")}
    becoming = [name for name, text in texts.items() if "become: true" in text and "import this one" not in text]
    assert [name for name in becoming if not chooses(name)] == ["demo.yml"]  # only for the lab
