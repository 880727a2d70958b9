"""The decisions of reboot.yml. sim/test_reboot.py covers the tasks, and operations/test_reboot.py real hosts."""

import asyncio
import re
import socket
from pathlib import Path

import pytest
from ansible.errors import AnsibleFilterError
from ansible_collections.swarm.cluster.plugins.filter.reboots import reboot_notes, reboot_turns
from ansible_collections.swarm.cluster.plugins.module_utils import reboot
from ansible_collections.swarm.cluster.plugins.modules.swarm_reboot import rejoin

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.operations.absence import LABEL, explain_refusal, find_lost_folders, format_reboot_state


def node(name, role="worker", **fields):
    usual = {"leader": False, "labels": {}, "feature_level": 5, "state": "ready", "reboot": ""}
    return {"id": f"{name}-id", "hostname": name, "role": role, **usual, **fields}


def host(name, **fields):
    return {"node_id": f"{name}-id", "hostname": name, "boot": "now", "needed": "", **fields}


def test_a_host_that_cannot_tell_is_not_shown_as_needing_no_reboot():
    nodes = [node("a"), node("c", state="down"), node("d", reboot="updated: libc6")]
    assert list(map(format_reboot_state, nodes)) == ["no", "-", "needed (updated: libc6)"]
    assert reboot_notes(nodes) == ["d: reboot needed (updated: libc6)"]


def test_an_interrupted_reboot_comes_first_and_the_leader_last():
    nodes = [node("a", "manager", leader=True), node("b", "manager"), node("c"), node("d", labels={LABEL: "before"})]
    hosts = {name: host(name) for name in "abc"} | {"d": host("d", node_id="")}
    turns = reboot_turns(nodes, hosts, False)
    assert [(turn["host"], turn["is_done"]) for turn in turns] == [("d", True), *((it, False) for it in "cba")]
    hosts["a"]["needed"] = "updated: libc6"
    assert [turn["host"] for turn in reboot_turns(nodes, hosts, True)] == ["d", "a"]


def test_a_host_of_another_cluster_is_refused_even_with_a_known_name():
    with pytest.raises(AnsibleFilterError, match=r"^a .*locked.*add_nodes.yml"):
        reboot_turns([node("a")], {"a": host("a", node_id="other")}, False)


def test_each_cost_needs_its_own_consent():
    kinds = {"volume": "bad", "manager": "bad", "router": "warning"}
    findings = [{"Kind": kind, "Severity": severity, "Text": kind, "Remedy": ""} for kind, severity in kinds.items()]
    assert explain_refusal("a", findings, ["volume"]).splitlines()[1:] == [
        "- manager",
        "To accept that, add -e swarm_reboot_accept=volume,manager",
    ]
    assert explain_refusal("a", findings, ["volume", "manager"]) == ""


@pytest.mark.parametrize(
    ("controller", "is_container", "is_refused"),
    [
        ("kernel.4", False, True),
        ("kernel.900", False, True),  # Ansible runs in a container on the host
        ("kernel.4", True, True),
        ("kernel.", True, True),  # hidepid
        ("kernel.900", True, False),  # the host is a container on the controller
        ("other.4", False, False),
        (reboot.boot_of("", ""), False, False),  # macOS
    ],
)
def test_the_machine_that_runs_ansible_is_recognized(controller, is_container, is_refused):
    assert reboot.runs_controller("kernel.4", controller, is_container=is_container) == is_refused


def test_a_boot_is_read_past_the_name_of_the_first_process():
    assert reboot.boot_of("id\n", f"1 (a b) c) S {'0 ' * 18}77 5\n") == "id.77"


def test_connections_of_the_router_are_found_in_the_kernels_table():
    with socket.create_server(("127.0.0.77", 0)) as server, socket.create_connection(server.getsockname()):
        table = Path("/proc/net/tcp").read_text()
        as_router = table.replace(f":{server.getsockname()[1]:04X} ", ":01BB ")
    assert reboot.has_connections(as_router, "127.0.0.77")
    assert not reboot.has_connections(table, "127.0.0.77")


class Cluster:
    """Answers for one running task, whose image has the VOLUME /data."""

    def __init__(self, labels=None, mode="Replicated", engine_error=None):
        self.spec, self.engine_error = {"Name": "db", "Labels": labels, "Mode": {mode: {}}}, engine_error

    def get(self, path, **query):
        if path == "/containers/t/json" and self.engine_error:
            raise self.engine_error
        named = {"Mounts": [{"Type": "volume", "Source": "b" * 64, "Target": "/named/"}]}
        mounts = [{"Name": "a" * 64, "Destination": "/data"}, {"Name": "b" * 64, "Destination": "/named"}]
        return {
            "/services": [{"ID": "s", "Spec": self.spec}],
            "/tasks": [{"ID": "t", "ServiceID": "s", "Status": {"State": "running"}, "Spec": {"ContainerSpec": named}}],
            "/containers/t/json": {"Mounts": mounts},
        }[path]


def test_an_anonymous_volume_is_a_cost_of_its_own():
    findings = list(find_lost_folders(Cluster(), "n"))
    assert re.search(r"db loses .* /data,", explain_refusal("a", findings, ["volume"]))
    assert explain_refusal("a", findings, ["data"]) == ""


@pytest.mark.parametrize(
    "cluster",
    [
        Cluster({"swarm.volumes.scratch": "/run, /data/"}),
        Cluster({"swarm.volumes": "local"}),
        Cluster(mode="ReplicatedJob"),
    ],
)
def test_data_that_need_not_last_costs_nothing(cluster):
    assert not list(find_lost_folders(cluster, "n"))


def test_a_silent_engine_does_not_prevent_its_reboot():
    [finding] = find_lost_folders(Cluster(engine_error=ClientError("timed out")), "n")
    assert finding["Severity"] == "warning" and "timed out" in finding["Text"]


async def test_a_rebooted_host_must_be_back_in_its_cluster(door, tmp_path):
    params = {"boot": "earlier", "wait_timeout": 0}
    for path, problem in ((tmp_path / "none", "nothing listens"), (door.path, "it is inactive")):
        with pytest.raises(ClientError, match=f"not in the cluster after 0 s: .*{problem}"):
            await asyncio.to_thread(rejoin, Client(path), params)
    await door.call("POST", "/swarm/init", {})
    await asyncio.to_thread(rejoin, Client(door.path), params)


@pytest.mark.parametrize("is_busy", [False, True])
def test_the_address_is_released_even_if_a_client_stays(monkeypatch, is_busy):
    monkeypatch.setattr(reboot, "FINISH", 0.1)
    monkeypatch.setattr(reboot, "has_connections", lambda *_: is_busy)
    monkeypatch.setattr(reboot.signal, "signal", lambda *_: None)
    programs = []
    reboot.release_address("192.0.2.9", lambda command: programs.append(command[0]) or (0, "", ""))
    assert programs == ["iptables", "systemctl", "iptables"]
