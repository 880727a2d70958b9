"""The filter that validates inventory variables. tests/unit/playbooks/test_variables.py runs it in playbooks."""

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
