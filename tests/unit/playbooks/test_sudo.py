"""The playbooks answer the password prompt of sudo-rs, and leave other become methods alone."""

from __future__ import annotations

import json
from typing import Any

import pytest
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
# Called as `su USER -c COMMAND`. It refuses the options of sudo.
SU = '#!/bin/sh\n[ "$1" = other ] && exec sh -c "$3"\n'
METHOD = "{{ lookup('swarm.cluster.become_method') }}"


def play_like_ours(fleet: Fleet, task: dict[str, Any], *options: str, method: str = METHOD) -> Run:
    plays = [
        {"ansible.builtin.import_playbook": "playbooks/check_inventory.yml"},
        {"hosts": "managers:workers", "gather_facts": False, "become_method": method, "tasks": [task]},
    ]
    (fleet.folder / "project" / "own.yml").write_text(json.dumps(plays))
    return fleet.play("own.yml", *options)


def add_host(fleet: Fleet, name: str, script: str, **more: str) -> None:
    program = fleet.folder / f"become-{name}"
    program.write_text(script)
    program.chmod(0o755)
    variables = {"become": True, "become_exe": str(program), "become_user": "other", **more}
    fleet.add(name, inventory={f"ansible_{key}": value for key, value in variables.items()})


def test_a_password_reaches_both_programs_also_outside_of_the_limit(fleet: Fleet) -> None:
    for name, prompt in PROMPTS.items():
        add_host(fleet, name, SUDO.format(prompt=prompt), become_password="secret")
    task = {"ansible.builtin.raw": "true", "delegate_to": "{{ item }}", "loop": list(PROMPTS)}
    done = play_like_ours(fleet, task, "--limit", "classic")
    assert done.code == 0 and "changed: [classic -> rust]" in done.text, done.text


@pytest.mark.parametrize("where", ["option", "inventory", "later play"])
def test_another_method_stays(fleet: Fleet, where: str) -> None:
    add_host(fleet, "node1", SU, **({"become_method": "su"} if where == "inventory" else {}))
    options = ["--become-method", "su"] if where == "option" else []
    done = play_like_ours(fleet, {"ansible.builtin.raw": "true"}, *options, method="su" if "play" in where else METHOD)
    assert done.code == 0, done.text


def test_the_plugin_has_the_settings_of_ansibles_own() -> None:
    def sources(plugin: Any) -> dict[str, list[Any]]:
        options = yaml.safe_load(plugin.DOCUMENTATION)["options"]
        keys = ("default", "keyword", "vars", "env", "ini")
        return {name: [option.get(key) for key in keys] for name, option in options.items()}

    assert sources(own) == sources(builtin)


def test_each_play_that_becomes_root_chooses_the_method() -> None:
    for path in (ROOT / "playbooks").glob("*.yml"):
        for play in yaml.safe_load(path.read_text()):
            assert not play.get("become") or play.get("become_method") == METHOD, f"{path.name}: {play['name']}"
