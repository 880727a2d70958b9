"""The collection's pure functions: preflight findings, membership plans, service convergence and equality."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.swarm.cluster.plugins.filter.planning import (
    all_findings,
    cluster_text,
    containers_text,
    findings_text,
)
from ansible_collections.swarm.cluster.plugins.module_utils import agenthome, engineconfig, hostfacts, preflight
from ansible_collections.swarm.cluster.plugins.module_utils.membership import membership_plan
from ansible_collections.swarm.cluster.plugins.module_utils.preflight import containers_notice
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ApiError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources import rollout
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.fields import defaults
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service import Services, service_plan
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service_table import FIELDS
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service_values import (
    capabilities,
    constraints,
    health_test,
    image_name,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules import address_choice, values
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.hosts import check_manager_count
from hypothesis import given
from hypothesis import strategies as st

GOOD: dict[str, Any] = {
    "hostname": "host1",
    "machine_id": "a",
    "address": "10.0.0.1",
    "address_finding": None,
    "data_path_address": "",
    "root": True,
    "user": "root",
    "systemd": True,
    "init": "systemd",
    "python": "3.11.2",
    "kernel_features": {"bridge": True, "vxlan": True, "veth": True, "nat": True},
    "engine_in_swarm": False,
    "engine_path": "/usr/bin/dockerd",
    "engine_version": "28.5.2+dfsg4",
    "engine_firewall": "nftables",
    "engine_change": {"action": "", "live-restore": True, "iptables": None, "firewall-backend": None},
    "containers": [],
    "agent": True,
    "package_manager": "apt",
    "listening": {},
    "memory": 2**31,
    "disk_free": 2**33,
    "time": 1000.0,
    "asked_at": 999.0,
    "findings": [],
}
PORTS = [("tcp", 2377), ("tcp", 7946)]


@pytest.mark.parametrize(("enabled", "needed"), [("Y\n", True), ("N\n", False), (None, False)])
def test_a_kernel_that_enforces_apparmor_needs_its_parser(
    enabled: str | None, needed: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the parser, the engine starts no container. This happened after an install without recommends."""
    if enabled is not None:
        (tmp_path / "enabled").write_text(enabled)
    monkeypatch.setattr(hostfacts, "APPARMOR", (str(tmp_path), str(tmp_path / "enabled")))
    assert ("apparmor_parser" in hostfacts.needed_commands()) == needed


def test_the_owner_of_a_port_is_found_while_it_closes_other_files(monkeypatch: pytest.MonkeyPatch) -> None:
    """Agents open and close connections all the time. site.yml once attributed a busy agent's ports to the kernel."""
    vanished = []

    def readlink(path: str) -> str:
        if path.startswith(f"/proc/{os.getpid()}/fd/") and not vanished:
            vanished.append(path)
            raise FileNotFoundError(path)
        return real(path)

    real = os.readlink
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        port = listener.getsockname()[1]
        monkeypatch.setattr(hostfacts.os, "readlink", readlink)
        assert hostfacts.listening([("tcp", port)]) == {f"{port}/tcp": Path("/proc/self/comm").read_text().strip()}
    assert vanished


TUNNELS = """
import json, subprocess, sys
from ansible_collections.swarm.cluster.plugins.module_utils import hostfacts
hostfacts.AGENT = sys.argv[1]
for port in (4789, 4790):
    subprocess.run(f"ip link add t{port} type vxlan id {port} dstport {port}".split(), check=True)
    subprocess.run(f"ip link set t{port} up".split(), check=True)
print(json.dumps(hostfacts.listening([("udp", 4789), ("udp", 4790)])))
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
@pytest.mark.parametrize(("installed", "holder"), [(True, "swarm-agent"), (False, "the kernel")])
def test_kernel_tunnels_belong_to_the_agent_if_it_is_installed(installed: bool, holder: str, tmp_path: Path) -> None:
    command = ["unshare", "--net", sys.executable, "-c", TUNNELS, str(tmp_path if installed else tmp_path / "none")]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    listed = subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout
    assert json.loads(listed) == {"4789/udp": holder, "4790/udp": holder}


def test_a_good_host_has_no_findings() -> None:
    assert preflight.host_findings(GOOD, PORTS) == []


@pytest.mark.parametrize(
    ("change", "check", "found"),
    [
        ({"root": False, "user": "joe"}, "root", "user joe"),
        ({"systemd": False, "init": "sh"}, "systemd", "process 1 is sh"),
        ({"python": "3.10.12"}, "python", "Python 3.10.12"),
        ({"python": "3.16.0"}, "python", "Python 3.16.0"),
        ({"engine_version": "19.03.15"}, "engine", "Docker 19.03.15"),
        ({"engine_path": ""}, "engine", "snap"),
        ({"engine_change": {"iptables": False}}, "firewall", "iptables is false"),
        ({"engine_change": {"error": "daemon.json: bad"}}, "engine_options", "daemon.json: bad"),
        ({"kernel_features": {"bridge": False}}, "kernel", "no bridges"),
        ({"kernel_features": {"vxlan": False}}, "kernel", "no VXLAN"),
        ({"kernel_features": {"veth": False}}, "kernel", "no veth pairs"),
        ({"kernel_features": {"nat": False}}, "kernel", "nat table"),
        ({"engine_in_swarm": True}, "engine", "swarm mode"),
        ({"engine_path": "", "engine_version": "", "package_manager": ""}, "engine", "no dockerd"),
        ({"listening": {"7946/tcp": "nginx"}}, "port", "7946/tcp is in use by nginx"),
        ({"memory": 2**27}, "memory", "128 MiB"),
        ({"disk_free": 0}, "disk", "0 MiB free"),
    ],
)
def test_each_finding_names_the_problem_and_the_fix(change: dict[str, Any], check: str, found: str) -> None:
    [finding] = preflight.host_findings({**GOOD, **change}, PORTS)
    assert finding["check"] == check and found in finding["found"]
    assert finding["wanted"] and finding["fix"]


@pytest.mark.parametrize(
    ("action", "live", "agent", "fate"),
    [
        ("reload", True, False, "keep running; the engine does not restart"),
        ("restart", True, True, "keep running while the engine restarts for its new options, but published ports"),
        ("restart", False, True, "STOP"),
        ("", True, False, "keep running; the engine does not restart"),
    ],
)
def test_the_effect_on_running_containers_is_reported(action: str, live: bool, agent: bool, fate: str) -> None:
    names = [f"web{number:02}" for number in range(12)]
    facts = {**GOOD, "containers": names, "agent": agent, "engine_change": {"action": action, "live-restore": live}}
    [line] = containers_text({"host1": facts, "host2": GOOD})
    assert (
        line.startswith("host1: 12 running containers (web00, web01") and "web09 and 2 more)" in line and fate in line
    )


def test_containers_on_an_unchanged_host_are_not_reported() -> None:
    assert containers_text({"host1": {**GOOD, "containers": ["web"]}}) == []


def test_all_findings_are_reported_together() -> None:
    bad = {**GOOD, "root": False, "systemd": False, "memory": 0}
    assert [finding["check"] for finding in preflight.host_findings(bad, PORTS)] == ["root", "systemd", "memory"]


def test_a_port_used_by_our_agent_is_not_a_finding() -> None:
    assert preflight.host_findings({**GOOD, "listening": {"7946/tcp": "swarm-agent"}}, PORTS) == []


def test_one_server_under_two_names_points_to_the_inventory() -> None:
    twice = all_findings({"host1": GOOD, "typo": GOOD}, now=1001)
    assert all("ansible_host" in entry["fix"] for entry in twice["typo"])
    cloned = all_findings({"host1": GOOD, "clone": {**GOOD, "address": "10.0.0.2"}}, now=1001)
    assert cloned and "ansible_host" not in findings_text(cloned)


def test_hosts_that_share_an_identity_are_reported() -> None:
    found = all_findings({"host1": GOOD, "clone": GOOD}, now=1001)
    assert [entry["check"] for entry in found["host1"]] == ["hostname", "machine_id", "address"]
    text = findings_text(found)
    assert "hostname host1, as on clone" in text and "hostnamectl set-hostname" in text
    assert "machine id a, as on clone" in text and "address 10.0.0.1, as on host1" in text
    assert all_findings({"host1": GOOD, "clone": GOOD}, ["hostname", "machine_id", "address"], 1001) == {}


@pytest.mark.parametrize(
    ("asked", "told", "answered", "found"),
    [
        (1000.0, 1000.5, 1001.0, []),
        (1000.0, 1150.0, 1160.0, []),  # a busy machine answered late: no evidence of clock skew
        (1000.0, 1090.0, 1010.0, ["at least 80 s ahead of the controller"]),
        (1000.0, 910.0, 1500.0, ["at least 90 s behind the controller"]),
    ],
)
def test_clock_skew_is_reported_only_if_the_round_trip_cannot_explain_it(
    asked: float, told: float, answered: float, found: list[str]
) -> None:
    facts = {"host1": {**GOOD, "asked_at": asked, "time": told}}
    entries = all_findings(facts, now=answered).get("host1", [])
    assert [entry["found"] for entry in entries] == found
    assert all(entry["fix"] == "timedatectl set-ntp true" for entry in entries)


TWO = {"eth0": "10.0.0.1", "eth1": "192.168.1.1"}


@pytest.mark.parametrize(
    ("addresses", "explicit", "hint", "alone", "default", "chosen"),
    [
        (TWO, "eth1", "10.0.0.1", False, "", "192.168.1.1"),
        (TWO, "10.0.0.1", "", False, "", "10.0.0.1"),
        (TWO, "", "192.168.1.1", False, "", "192.168.1.1"),
        ({"eth0": "10.0.0.1"}, "", "name.example", False, "", "10.0.0.1"),
        (TWO, "", "localhost", True, "192.168.1.1", "192.168.1.1"),
        (TWO, "", "localhost", False, "192.168.1.1", ""),
        (TWO, "10.9.9.9", "10.0.0.1", False, "", ""),
        ({}, "", "", True, "", ""),
    ],
)
def test_address_choice(
    addresses: dict[str, str], explicit: str, hint: str, alone: bool, default: str, chosen: str
) -> None:
    address, finding = address_choice.choose_address(addresses, explicit, hint, alone, default)
    assert address == chosen and (finding is None) == bool(chosen)
    if finding and addresses:
        words = explicit or ", ".join(f"{address} on {name}" for name, address in addresses.items())
        assert words in finding["found"] and "set swarm_cluster_address" in finding["fix"]


@pytest.mark.parametrize(("count", "word"), [(0, "needs one"), (2, "1 or 3"), (4, "3 or 5")])
def test_zero_or_an_even_number_of_managers_gives_a_warning(count: int, word: str) -> None:
    assert word in check_manager_count(count)


def test_an_odd_number_of_managers_gives_no_warning() -> None:
    assert [check_manager_count(count) for count in (1, 3, 5)] == ["", "", ""]


def outside() -> dict[str, Any]:
    return {"local_state": "inactive", "control_available": False, "node_id": "", "cluster_id": "", "node_ids": []}


def worker(node_id: str) -> dict[str, Any]:
    return {**outside(), "local_state": "active", "node_id": node_id}


def manager(node_id: str, cluster: str, *nodes: str) -> dict[str, Any]:
    return {**worker(node_id), "control_available": True, "cluster_id": cluster, "node_ids": [node_id, *nodes]}


def test_the_first_manager_creates_the_cluster_if_none_exists() -> None:
    plan = membership_plan({"a": outside(), "b": outside()}, ["b", "a"])
    assert plan == {"seed": "b", "found": True, "newcomers": ["a"], "differing": [], "problem": ""}


def test_a_rebuilt_first_manager_joins_the_existing_cluster() -> None:
    plan = membership_plan({"a": outside(), "b": manager("2", "c", "3"), "w": worker("3")}, ["a", "b"])
    assert plan == {"seed": "b", "found": False, "newcomers": ["a"], "differing": [], "problem": ""}


def test_an_unreachable_manager_is_neither_a_newcomer_nor_the_seed() -> None:
    plan = membership_plan({"a": {"msg": "No route to host"}, "b": manager("2", "x"), "c": outside()}, ["a", "b", "c"])
    assert plan == {"seed": "b", "found": False, "newcomers": ["c"], "differing": [], "problem": ""}


@pytest.mark.parametrize(
    ("role", "availability", "labels", "differs"),
    [
        ("worker", "", {}, True),  # the role node names or removes the labels that are left over
        ("worker", "active", {"disk": "ssd", "rack": 1}, False),
        ("worker", "drain", {}, True),
        ("worker", "", {"disk": "hdd"}, True),
        ("worker", "", {"zone": "a"}, True),
        ("manager", "", {}, True),
    ],
)
def test_only_nodes_that_differ_from_the_inventory_change(
    role: str, availability: str, labels: dict[str, Any], differs: bool
) -> None:
    """`role` is the role in the inventory. The node is an active worker with two labels."""
    node = {"id": "3", "role": "worker", "availability": "active", "labels": {"disk": "ssd", "rack": "1"}}
    hosts = {"a": {**manager("1", "x", "3"), "nodes": [node]}, "w": worker("3"), "new": outside()}
    wanted = {"w": {"availability": availability, "labels": labels}, "new": {"availability": "", "labels": {}}}
    plan = membership_plan(hosts, ["a", "w"] if role == "manager" else ["a"], wanted)
    assert plan["differing"] == (["w", "new"] if differs else ["new"])


@pytest.mark.parametrize(
    ("hosts", "text"),
    [
        ({"a": outside(), "w": worker("3")}, "no manager of the cluster that these hosts are in: w"),
        ({"a": manager("1", "x"), "b": manager("2", "y")}, "different clusters: a in x; b in y"),
        ({"a": manager("1", "x"), "w": worker("9")}, "in a different cluster than a: w"),
        ({"a": {**outside(), "local_state": "locked"}}, "a (locked)"),
        (
            {"a": {"msg": "No route to host"}, "b": outside()},
            "do not answer, and no other manager is in a cluster: a (No r",
        ),
    ],
)
def test_no_second_cluster_is_created_if_one_may_exist(hosts: dict[str, Any], text: str) -> None:
    assert text in membership_plan(hosts, ["a", "b"])["problem"]


NODES = [{"ID": "n1", "Status": {"State": "ready"}}, {"ID": "n2", "Status": {"State": "down"}}]


def task(name: str, state: str, node: str = "n1", error: str = "", desired: str = "running") -> dict[str, Any]:
    return {"ID": name, "NodeID": node, "DesiredState": desired, "Status": {"State": state, "Err": error}}


def service(replicas: int, update: str = "", message: str = "") -> dict[str, Any]:
    status = {"UpdateStatus": {"State": update, "Message": message}} if update else {}
    return {"Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": replicas}}}, **status}


@pytest.mark.parametrize(
    ("found", "tasks", "kind"),
    [
        (service(2), [task("a", "running")], rollout.PROGRESS),
        (service(1), [task("a", "running")], rollout.STEADY),
        (service(0), [], rollout.DONE),
        (service(1), [task("a", "running", "n2")], rollout.PROGRESS),
        (service(1), [task("a", "running", desired="shutdown")], rollout.PROGRESS),
        (service(1), [task("a", "starting")], rollout.PROGRESS),
        (service(1, "updating"), [task("a", "running")], rollout.PROGRESS),
        (service(1, "completed"), [task("a", "running")], rollout.DONE),
        (service(1, "paused", "early"), [task("a", "running")], rollout.FAILED),
        (service(1, "rollback_started"), [task("a", "running")], rollout.PROGRESS),
        (service(1, "rollback_completed"), [task("a", "running")], rollout.FAILED),
    ],
)
def test_verdicts(found: dict[str, Any], tasks: list[dict[str, Any]], kind: str) -> None:
    assert rollout.evaluate(found, tasks, NODES).kind == kind


def test_a_global_service_without_tasks_is_not_done_at_once() -> None:
    """Right after its creation, it looks like a service that no node fits."""
    new = {"Spec": {"Name": "web", "Mode": {"Global": {}}, "UpdateConfig": {"Monitor": 1}}}
    verdict = rollout.evaluate(new, [], NODES)
    assert (verdict.kind, verdict.hold) == (rollout.STEADY, rollout.MONITOR)


def test_a_verdict_includes_task_errors() -> None:
    tasks = [task("a", "running"), task("b", "rejected", error="No such image: web:2")]
    text = rollout.evaluate(service(2, "paused", "task b failed"), tasks, NODES).text
    assert "1 of 2 tasks running; the update was paused (task b failed)" in text
    assert "task rejected on n1: No such image: web:2" in text


def test_a_job_is_done_when_it_reaches_its_total_completions() -> None:
    job = {"Spec": {"Name": "job", "Mode": {"ReplicatedJob": {"TotalCompletions": 2}}}, "JobStatus": {}}
    assert rollout.evaluate(job, [task("a", "complete"), task("b", "running")], NODES).kind == rollout.PROGRESS
    assert rollout.evaluate(job, [task("a", "complete"), task("b", "complete")], NODES).kind == rollout.DONE


@given(st.integers(min_value=0, max_value=10**16))
def test_durations_round_trip(nanoseconds: int) -> None:
    assert values.duration(values.format_duration(nanoseconds)) == nanoseconds


@given(st.integers(min_value=0, max_value=2**50))
def test_sizes_round_trip(count: int) -> None:
    assert values.size(values.format_size(count)) == count


@pytest.mark.parametrize("text", ["", "s", "10 parsecs", "-1s", "1h-2m"])
def test_invalid_durations_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="not a duration"):
        values.duration(text)


def test_equivalent_spellings_compare_equal() -> None:
    assert image_name("web") == image_name("web:latest") == image_name("web:latest@sha256:1")
    assert image_name("registry:5000/web") == "registry:5000/web:latest"
    assert image_name("web@sha256:1") == "web@sha256:1"
    assert capabilities(["net_admin", "ALL"]) == capabilities(["ALL", "CAP_NET_ADMIN"])
    assert constraints(["node.role==worker"]) == constraints([" node.role == worker"])
    assert health_test(["true"]) == ["CMD-SHELL", "true"] and health_test(["NONE"]) == ["NONE"]


def test_an_engine_is_restarted_only_when_a_reload_is_not_enough() -> None:
    keys = engineconfig.changed_keys({"debug": True, "mtu": 1500}, {"debug": False, "mtu": 1500})
    assert keys == ["debug"] and engineconfig.needed_action(keys) == "reload"
    assert engineconfig.needed_action(["debug", "mtu"]) == "restart"
    assert engineconfig.needed_action([]) == ""


def test_settings_round_trip_through_toml() -> None:
    import tomllib

    settings = {"log_level": 'de"b\\ug', "gossip_port": 7946, "fast": True}
    assert tomllib.loads(agenthome.toml(settings)) == settings
    with pytest.raises(ValueError, match="setting deep"):
        agenthome.toml({"deep": {}})


def test_the_summary_is_a_table() -> None:
    node = {"hostname": "host1", "address": "10.0.0.1", "role": "manager", "leader": True, "reachability": "reachable",
            "state": "ready", "availability": "active"}  # fmt: skip
    text = cluster_text({"nodes": [node], "cluster_id": "c"}, "host1")
    assert "  host1  10.0.0.1  leader  ready  active" in text and "cluster c: 1 nodes, 1 of them managers" in text


@pytest.mark.parametrize(("image", "changed"), [("app:1", []), ("app:2", ["image", "placement.platforms"])])
def test_platforms_from_the_docker_cli_are_kept_until_the_image_changes(image: str, changed: list[str]) -> None:
    platforms = {"Platforms": [{"Architecture": "amd64", "OS": "linux"}]}
    pinned = {"ContainerSpec": {"Image": "app:1@sha256:1"}, "Placement": platforms}
    spec = {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": pinned}
    change = service_plan("web", defaultdict(lambda: None, image=image), spec, whole=True)
    assert sorted(change.after) == changed


class Registry:
    """Fakes the agent's call that resolves an image name to a digest."""

    def __init__(self, digest: str) -> None:
        self.digest = digest

    def get(self, path: str) -> dict[str, dict[str, str]]:
        assert path in [f"/distribution/web:{tag}/json" for tag in ("1", "latest", "1@sha256:b")]
        if not self.digest:
            raise ApiError("GET", 404, "no such image")
        return {"Descriptor": {"digest": self.digest}}


@pytest.mark.parametrize(
    ("stored", "declared", "resolve", "registry", "wanted"),
    [
        (None, "web:1", "changed", "sha256:a", "web:1@sha256:a"),
        (None, "web", "changed", "sha256:a", "web:latest@sha256:a"),
        (None, "web:1", "changed", "", "web:1"),
        (None, "web:1", "never", "sha256:a", "web:1"),
        (None, "web:1@sha256:b", "always", "sha256:a", "web:1@sha256:b"),
        ("web:0@sha256:0", "web:1", "changed", "sha256:a", "web:1@sha256:a"),
        ("web:1@sha256:0", "web:1", "changed", "sha256:a", "web:1@sha256:0"),
        ("web:1@sha256:0", "web:1", "always", "sha256:a", "web:1@sha256:a"),
        ("web:1@sha256:0", "web:1@sha256:b", "changed", "sha256:a", "web:1@sha256:b"),
        ("web:1", "web:1@sha256:b", "never", "sha256:a", "web:1@sha256:b"),
        ("web:1@sha256:b", "web:1@sha256:b", "always", "sha256:a", "web:1@sha256:b"),
    ],
)
def test_a_service_is_pinned_to_the_digest_of_its_image(
    stored: str | None, declared: str, resolve: str, registry: str, wanted: str
) -> None:
    current = {"Mode": {"Replicated": {}}, "TaskTemplate": {"ContainerSpec": {"Image": stored}}} if stored else None
    change = service_plan("web", defaults(FIELDS, {"image": declared}), current)
    Services(Registry(registry)).pin(change, current, declared, resolve)
    assert change.wanted["TaskTemplate"]["ContainerSpec"]["Image"] == wanted
    assert change.changed == (wanted != stored)


def test_running_containers_are_reported_also_when_daemon_json_is_invalid() -> None:
    facts = {"containers": ["db"], "agent": "", "engine_change": {"error": "not JSON"}}
    assert "1 running container (db) will keep running" in containers_notice(facts)
