"""The playbooks validate the variables of roles/swarm before they change anything."""

from __future__ import annotations

import json
import re
import subprocess
import sys

import pytest
import yaml
from ansible_collections.swarm.cluster.plugins.plugin_utils.variables import FORMER_NAMES

from tests.unit.playbooks.conftest import ROOT, Fleet

ROLE_VARIABLES = yaml.safe_load((ROOT / "roles/swarm/vars/main.yml").read_text())
TABLE = ROLE_VARIABLES["swarm_variables"]


def own_playbook(fleet: Fleet, **play: object) -> str:
    """Write a user's playbook with one play on all hosts."""
    (fleet.folder / "project" / "own.yml").write_text(json.dumps([{"hosts": "all", "gather_facts": False, **play}]))
    return "own.yml"


def test_a_value_of_a_wrong_type_ends_the_run_before_any_change(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    done = fleet.play("playbooks/drain.yml", "-e", "swarm_node=node1", "-e", "swarm_drain_timeout=soon")
    assert done.code != 0 and "drain_timeout" in done.text and "unable to convert to int" in done.text, done.text
    assert "swarm_adopt_from" not in done.text
    assert not [call for call in fleet.calls("swarm_node") if "availability" in call["arguments"]]


def drained(fleet: Fleet) -> tuple[str, str, int]:
    [call] = [call["arguments"] for call in fleet.calls("swarm_node") if "availability" in call["arguments"]]
    return call["name"], call["availability"], int(call["wait_timeout"])


def test_each_former_name_has_a_new_one() -> None:
    assert {f"swarm_{name}" for name in FORMER_NAMES} <= set(TABLE)


READERS = "site upgrade add_nodes adopt backup drain netcheck reboot recover remove_node replace_node reset restore"
READERS += " rotate_ca rotate_tokens services"


@pytest.mark.parametrize("playbook", READERS.split())
def test_a_former_name_on_any_host_ends_the_run_before_any_change(fleet: Fleet, playbook: str) -> None:
    fleet.add("node1", member=True)
    fleet.add("node2", "workers", member=True, inventory={"agent_home": "/srv/agent"})
    done = fleet.play(f"playbooks/{playbook}.yml", "--limit", "node1", "-e", "swarm_node=node1")
    assert done.code != 0 and "node2: agent_home is now swarm_agent_home" in done.text, done.text
    assert fleet.list_modules() <= {"swarm_info"}


def test_a_former_name_among_the_variables_of_an_import_ends_the_run(fleet: Fleet) -> None:
    fleet.add("node1")
    imports = [{"import_playbook": "site.yml", "vars": {"certificates_state_dir": "/srv/keys"}}]
    (fleet.folder / "project" / "own.yml").write_text(json.dumps(imports))
    done = fleet.play("own.yml", "--tags", "agent")
    assert done.code != 0 and "is now swarm_certificates_state_dir" in done.text, done.text
    assert not fleet.list_modules()


ACTIVATION = {"import_playbook": "playbooks/drain.yml", "vars": {"swarm_node": "node1", "swarm_availability": "active"}}


@pytest.mark.parametrize("earlier", [[], [ACTIVATION]])
@pytest.mark.parametrize("inventory", [{}, {"availability": "high"}])
def test_the_former_availability_of_an_import_drains_no_node(fleet: Fleet, earlier: list, inventory: dict) -> None:
    for host in ("node1", "node2"):
        fleet.add(host, member=True, inventory=inventory)
    drain = {"import_playbook": "playbooks/drain.yml", "vars": {"swarm_node": "node2", "availability": "active"}}
    (fleet.folder / "project" / "own.yml").write_text(json.dumps([*earlier, drain]))
    done = fleet.play("own.yml")
    assert done.code != 0 and "availability is now swarm_availability" in done.text, done.text
    assert "drain" not in [call["arguments"].get("availability") for call in fleet.calls("swarm_node")]


def test_a_node_can_be_named_with_an_inventory_of_the_plugin(fleet: Fleet) -> None:
    for host in ("node1", "node2"):
        fleet.add(host, member=True, inventory={"swarm_node": {"id": f"id-{host}", "hostname": host}})
    done = fleet.play("playbooks/drain.yml", "-e", "swarm_node=node2")
    assert done.code == 0, done.text
    assert drained(fleet) == ("id-node2", "drain", 300)


def test_a_playbook_of_the_roles_forms_a_cluster(fleet: Fleet) -> None:
    keys = fleet.folder / "keys"
    fleet.add("node1", inventory={"swarm_agent_settings": {"log_level": "debug"}})
    fleet.add("node2", "workers", inventory={"swarm_cluster_node_labels": {"disk": "ssd"}})
    roles = ["preflight", "engine", "certificates", "agent", "cluster"]
    done = fleet.play(own_playbook(fleet, roles=roles), "-e", f"swarm_certificates_state_dir={keys}")
    assert done.code == 0, done.text
    assert fleet.host("node2")["node"] and keys.stat().st_mode & 0o777 == 0o700
    assert [call["arguments"].get("labels") for call in fleet.calls("swarm_node")].count({"disk": "ssd"}) == 1
    settings = {call["host"]: call["arguments"]["settings"] for call in fleet.calls("swarm_agent")}
    assert settings == {"node1": {"log_level": "debug"}, "node2": {}}


def test_the_tag_certificates_protects_the_folder_and_does_nothing_else(fleet: Fleet) -> None:
    keys = fleet.folder / "keys"
    fleet.add("node1", inventory={"swarm_certificates_state_dir": str(keys)})
    done = fleet.play("site.yml", "--tags", "certificates")
    assert done.code == 0, done.text
    assert keys.stat().st_mode & 0o777 == 0o700 and not fleet.calls("swarm_agent")


def test_rotation_finds_the_root_in_the_working_directory(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    for name in ("root.pem", "root.key"):
        (fleet.folder / "project" / name).write_text(f"text of {name}")
    done = fleet.play("playbooks/rotate_ca.yml", "-e", "swarm_rotate_cert=root.pem swarm_rotate_key=root.key")
    assert done.code == 0, done.text
    [call] = [call["arguments"] for call in fleet.calls("swarm_cluster")]
    assert (call["signing_ca_cert"], call["signing_ca_key"]) == ("text of root.pem", "text of root.key")


def test_every_cluster_setting_reaches_the_module(fleet: Fleet) -> None:
    settings = {key: f"value of {key}" for key in TABLE["swarm_cluster_settings"]["allowed_keys"]}
    settings |= {"default_addr_pool": ["172.30.0.0/16"], "subnet_size": "25"}  # preflight reads these
    fleet.add("node1", member=True, inventory={"swarm_cluster_settings": settings})
    done = fleet.play("site.yml", "--tags", "cluster")
    assert done.code == 0, done.text
    assert fleet.calls("swarm_cluster")[0]["arguments"].items() >= settings.items()


def test_every_option_of_the_module_is_a_cluster_setting_or_an_action() -> None:
    source = (ROOT / "collections/swarm/cluster/plugins/modules/swarm_cluster.py").read_text()
    options = yaml.safe_load(source.split('DOCUMENTATION = r"""')[1].split('"""')[0])["options"]
    fragment = (ROOT / "collections/swarm/cluster/plugins/doc_fragments/connection.py").read_text()
    options |= yaml.safe_load(fragment.split('CLUSTER_ID = r"""')[1].split('"""')[0])["options"]
    actions = {"state", "force", "join_token", "remote_addrs", "reconnect", "rotate_root", "published_ports", "allow"}
    variable = TABLE["swarm_cluster_settings"]
    assert set(options) - actions == {*variable["allowed_keys"], *variable["keys_elsewhere"]}


def test_an_unknown_key_ends_the_run_and_a_misspelt_name_is_reported(fleet: Fleet) -> None:
    fleet.add("node1", inventory={"swarm_cluster_settings": {"auto_lock": True}})
    done = fleet.play("site.yml")
    assert done.code != 0 and re.search(r"auto_lock [^.]* autolock\?", done.text), done.text
    assert not fleet.calls("swarm_engine")
    fleet.groups["managers"]["node1"] = {"swarm_cluster_setings": {}}
    done = fleet.play("site.yml", "--tags", "preflight")
    assert re.search(r"swarm_cluster_setings [^.]* swarm_cluster_settings\?", done.text), done.text


def test_playbooks_and_roles_use_no_variable_that_is_not_in_the_table() -> None:
    own = {"swarm_acting", "swarm_answering", "swarm_target", "swarm_host", "swarm_checked", *ROLE_VARIABLES}
    files = [*(ROOT / "playbooks").rglob("*.yml"), *ROOT.glob("roles/[!l]*/**/*.yml")]
    used = {name for path in files for name in re.findall(r"\bswarm_\w+", path.read_text())}
    modules = {path.stem for path in (ROOT / "collections/swarm/cluster/plugins/modules").glob("*.py")}
    assert used - set(TABLE) - own - modules == set()


def test_defaults_reference_and_sample_are_current() -> None:
    done = subprocess.run([sys.executable, str(ROOT / "docs" / "variables.py"), "--check"], check=False)
    assert done.returncode == 0, "write them anew: make reference"
