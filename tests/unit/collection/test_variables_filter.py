"""The filter that validates inventory variables. tests/unit/playbooks/test_variables.py runs it in playbooks."""

import pytest
from ansible_collections.swarm.cluster.plugins.plugin_utils.variables import variable_findings

TABLE = {"swarm_labels": {"type": "dict"}, "swarm_ports": {"type": "list", "elements": "int"}}


class Lazy:
    """Like Ansible's lazy containers. A deep copy of one also copies all variables of all hosts."""

    def __deepcopy__(self, memo):
        raise AssertionError("copied all variables")


class LazyDict(Lazy, dict):
    pass


class LazyList(Lazy, list):
    pass


def test_the_check_does_not_copy_lazy_containers():
    hostvars = {"web1": {"swarm_labels": LazyDict(zone=LazyList(["a"])), "swarm_ports": LazyList([80])}}
    assert variable_findings(["web1"], hostvars, TABLE)["problems"] == []


def test_wrong_containers_and_wrong_elements_are_reported():
    hostvars = {"web1": {"swarm_labels": LazyList(["a"])}, "web2": {"swarm_ports": LazyList([80, LazyDict()])}}
    first, second = variable_findings(["web1", "web2"], hostvars, TABLE)["problems"]
    assert first.startswith("web1: ") and "swarm_labels" in first
    assert second.startswith("web2: ") and "swarm_ports" in second


SETTINGS = {
    "swarm_cluster_settings": {
        "type": "dict",
        "allowed_keys": ["autolock", "labels"],
        "keys_elsewhere": {"advertise_addr": "swarm_cluster_address"},
    },
    "swarm_availability": {"type": "str", "choices": ["active", "drain"]},
}


@pytest.mark.parametrize(
    ("variables", "problem"),
    [
        ({"swarm_cluster_settings": {"label": {}}}, "swarm_cluster_settings has no key label (did you mean labels?)"),
        ({"swarm_cluster_settings": {"x": 1}}, "swarm_cluster_settings has no key x (use autolock, labels)"),
        ({"swarm_cluster_settings": {"advertise_addr": "eth0"}}, "swarm_cluster_address"),
        ({"swarm_cluster_settings": '{"autolock": true}'}, "dictionary"),
    ],
)
def test_keys_that_no_role_would_use_are_refused(variables, problem):
    [found] = variable_findings(["web1"], {"web1": variables}, SETTINGS)["problems"]
    assert problem in found


@pytest.mark.parametrize(("old", "given"), [("cluster_settings", {"autolock": True}), ("availability", "active")])
def test_a_former_name_is_refused_with_the_new_one(old, given):
    [found] = variable_findings(["web1"], {"web1": {old: given}, "other": {old: given}}, SETTINGS)["problems"]
    assert found.startswith(f"web1: {old} is now swarm_{old}:")


def test_former_names_that_belong_to_another_role_are_accepted():
    variables = {"availability": "high", "node": 22, "cluster_settings": {"shards": 3}, "swarm_cluster_settings": {}}
    assert variable_findings(["web1"], {"web1": variables}, SETTINGS)["problems"] == []


@pytest.mark.parametrize(
    ("names", "stops"),
    [
        (["swarm_cluster_encrytion"], True),
        (["swarm_ofsite"], True),
        (["swarm_offsites", "swarm_offsite"], False),
        (["swarm_offsite_password"], False),
        (["swarm_lables"], False),
    ],
)
def test_a_misspelt_protection_stops_the_run(names, stops):
    table = {**TABLE, "swarm_cluster_encryption": {"type": "raw"}, "swarm_offsite": {"type": "raw"}}
    found = variable_findings(["web1"], {"web1": dict.fromkeys(names, "x")}, table)
    assert [names[0] in problem for problem in found["problems"]] == [True] * stops
