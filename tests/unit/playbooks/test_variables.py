"""The playbooks validate the variables of roles/swarm before they change anything."""

from __future__ import annotations

import re
import subprocess
import sys

import yaml

from tests.unit.playbooks.conftest import ROOT, Fleet


def test_a_value_of_a_wrong_type_ends_the_run_before_any_change(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    done = fleet.play("playbooks/drain.yml", "-e", "swarm_node=node1", "-e", "swarm_drain_timeout=soon")
    assert done.code != 0 and "drain_timeout" in done.text and "unable to convert to int" in done.text, done.text
    assert "swarm_adopt_from" not in done.text
    assert not [call for call in fleet.calls("swarm_node") if "availability" in call["arguments"]]


def test_old_names_have_no_effect_and_cause_a_warning(fleet: Fleet) -> None:
    fleet.add("node1", member=True, inventory={"drain_timeout": 7})
    done = fleet.play("playbooks/drain.yml", "-e", "swarm_node=node1", "-e", "availability=pause")
    assert done.code == 0, done.text
    [call] = [call["arguments"] for call in fleet.calls("swarm_node") if "availability" in call["arguments"]]
    assert (call["name"], call["availability"], int(call["wait_timeout"])) == ("id-node1", "drain", 300)
    told = re.search(r"put `swarm_` in front of their names: ([a-z_, ]+)\.", done.text)
    assert told and set(told[1].split(", ")) == {"availability", "drain_timeout"}, done.text


def test_new_names_cause_no_warning(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    done = fleet.play("playbooks/drain.yml", "-e", "swarm_node=node1")
    assert done.code == 0 and "in front of their names" not in done.text, done.text


def test_playbooks_and_roles_use_no_variable_that_is_not_in_the_table() -> None:
    known = yaml.safe_load((ROOT / "roles/swarm/vars/main.yml").read_text())["swarm_variables"]
    own = {"swarm_answering", "swarm_target", "swarm_host", "swarm_variables", "swarm_checked", "swarm_findings"}
    files = [*(ROOT / "playbooks").rglob("*.yml"), *ROOT.glob("roles/[!l]*/**/*.yml")]
    used = {name for path in files for name in re.findall(r"\bswarm_\w+", path.read_text())}
    modules = {path.stem for path in (ROOT / "collections/swarm/cluster/plugins/modules").glob("*.py")}
    assert used - set(known) - own - modules == set()


def test_defaults_reference_and_sample_are_current() -> None:
    done = subprocess.run([sys.executable, str(ROOT / "docs" / "variables.py"), "--check"], check=False)
    assert done.returncode == 0, "write them anew: make reference"
