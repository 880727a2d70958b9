"""The lab's decisions: names, addresses, which hosts to recreate, and which frames to drop."""

from __future__ import annotations

import ipaddress
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest
from ansible_collections.swarm.lab.plugins.module_utils import hosts, identity, links
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError
from ansible_collections.swarm.lab.plugins.module_utils.state import Home, State

ROOT = Path(__file__).resolve().parents[3]
NETWORK = ipaddress.IPv4Network


def there(**machines: str) -> dict[str, hosts.Machine]:
    """Build machines by name from `state` or `state:config`. The default configuration is `new`."""
    found = {}
    for name, text in machines.items():
        state, _, config = text.partition(":")
        found[name] = hosts.Machine(name, state, pid=1, mac="", config=config or "new")
    return found


def wanted(*names: str) -> dict[str, str]:
    return dict.fromkeys(names, "new")


def test_hosts_are_removed_one_at_a_time(tmp_path, monkeypatch):
    """Engine 20.10.24 can deadlock when two containers leave a network at once."""
    steps = []

    def remove(_home, name):
        steps.append(f"begin {name}")
        time.sleep(0.02)
        steps.append(f"end {name}")

    monkeypatch.setattr(hosts, "machines", lambda _home: there(host1="running", host2="running"))
    monkeypatch.setattr(hosts, "_remove", remove)
    monkeypatch.setattr(hosts, "docker", lambda *_arguments: "")
    assert hosts.remove_all(Home(tmp_path))
    assert steps == ["begin host1", "end host1", "begin host2", "end host2"]


# --- addresses -------------------------------------------------------------------------------------------------------


def test_two_checkouts_have_separate_labs(tmp_path: Path) -> None:
    assert identity.lab_id(tmp_path / "a") != identity.lab_id(tmp_path / "b")
    assert identity.lab_id(tmp_path / "a") == identity.lab_id(tmp_path / "x" / ".." / "a")


def test_a_taken_subnet_is_skipped() -> None:
    first = identity.choose_subnet("0000a107", [])
    assert first == NETWORK("10.71.161.0/24")
    assert identity.choose_subnet("0000a107", [NETWORK("10.71.0.0/16")]) == NETWORK("10.72.161.0/24")


def test_choosing_a_subnet_fails_when_all_are_taken() -> None:
    with pytest.raises(LabError, match="--subnet"):
        identity.choose_subnet("0000a107", [NETWORK("10.64.0.0/10")])


def test_host_addresses_start_at_eleven_and_never_collide() -> None:
    network = NETWORK("10.77.0.0/24")
    addresses = [identity.host_address(network, name) for name in identity.host_names(identity.MAX_HOSTS)]
    assert addresses[0] == "10.77.0.11"
    others = {identity.registry_address(network), identity.machine_address(network)}
    assert len(set(addresses)) == identity.MAX_HOSTS and not others & set(addresses)


@pytest.mark.parametrize("count", [0, -1, identity.MAX_HOSTS + 1])
def test_a_count_out_of_range_is_refused(count: int) -> None:
    with pytest.raises(LabError, match="1 to 100"):
        identity.host_names(count)


# --- planning --------------------------------------------------------------------------------------------------------


def test_an_up_to_date_lab_is_not_changed() -> None:
    plan = hosts.decide(wanted("host1", "host2"), there(host1="running", host2="running"), new_network=False)
    assert plan.empty


def test_stopped_or_frozen_hosts_are_started_not_recreated() -> None:
    plan = hosts.decide(wanted("host1", "host2"), there(host1="exited", host2="paused"), new_network=False)
    assert plan == hosts.Plan(create=(), start=("host1", "host2"), remove=(), network=False)


def test_outdated_or_dead_hosts_are_recreated() -> None:
    plan = hosts.decide(wanted("host1", "host2"), there(host1="running:old", host2="dead"), new_network=False)
    assert plan == hosts.Plan(create=("host1", "host2"), start=(), remove=("host1", "host2"), network=False)


def test_surplus_hosts_are_removed_and_the_registry_is_kept() -> None:
    present = there(host1="running", host2="running", registry="running:other")
    plan = hosts.decide(wanted("host1"), present, new_network=False)
    assert plan == hosts.Plan(create=(), start=(), remove=("host2",), network=False)


def test_a_new_network_removes_all_containers() -> None:
    plan = hosts.decide(wanted("host1"), there(host1="running", registry="running"), new_network=True)
    assert plan == hosts.Plan(create=("host1",), start=(), remove=("host1", "registry"), network=True)


# --- links -----------------------------------------------------------------------------------------------------------

MACS = {"host1": "02:00:00:00:00:01", "host2": "02:00:00:00:00:02"}


def test_a_cut_blocks_both_directions_by_default() -> None:
    assert links.between("host1", "host2") == {("host1", "host2"), ("host2", "host1")}
    assert links.between("host1", "host2", one_way=True) == {("host1", "host2")}


def test_isolating_a_host_cuts_only_its_own_links() -> None:
    cut = links.around("host1", ["host1", "host2", "host3"])
    assert cut == links.between("host1", "host2") | links.between("host1", "host3")
    assert links.around("host1", ["host1"]) == frozenset()


def test_the_receiver_drops_the_senders_frames() -> None:
    script = links.ruleset("host2", links.between("host1", "host2", one_way=True), MACS)
    assert "ether saddr { 02:00:00:00:00:01 } counter drop" in script
    assert "drop" not in links.ruleset("host1", links.between("host1", "host2", one_way=True), MACS)


def test_there_are_no_rules_without_cuts_or_for_a_stopped_sender() -> None:
    healed = "add table netdev swarmlab\ndelete table netdev swarmlab\n"
    assert links.ruleset("host1", frozenset(), MACS) == healed
    assert links.ruleset("host1", links.between("host1", "host3"), MACS) == healed


# --- stored state ----------------------------------------------------------------------------------------------------


def test_the_state_is_read_as_written(tmp_path: Path) -> None:
    home = Home(tmp_path)
    state = State("10.77.0.0/24", "image:1", {"host1": "10.77.0.11"}, frozenset({("host1", "host2")}))
    home.save(state)
    assert home.load() == state
    assert home.update(cuts=frozenset()).hosts == state.hosts


@pytest.mark.parametrize("left_behind", ["", "{", "[]", '{"subnet": "10.77.0.0/24"}'])
def test_an_unreadable_state_counts_as_empty(tmp_path: Path, left_behind: str) -> None:
    (tmp_path / ".lab").mkdir()
    (tmp_path / ".lab" / "state.json").write_text(left_behind)
    assert Home(tmp_path).load() == State()


def test_forget_removes_all_files_except_those_with_the_prefix(tmp_path: Path) -> None:
    home = Home(tmp_path)
    home.save(State("10.77.0.0/24"))
    home.socket("host1", "docker.sock").parent.mkdir()
    home.socket("host1", "docker.sock").symlink_to("/proc/1/root/nowhere")
    (home.directory / "engine.pid").write_text("1")
    home.forget(keep="engine.")
    assert [path.name for path in home.directory.iterdir()] == ["engine.pid"]
    home.forget(keep="")
    assert not home.directory.exists()


# --- the machine's firewall ------------------------------------------------------------------------------------------


FORWARDING = """
import subprocess, sys
from pathlib import Path
from ansible_collections.swarm.lab.plugins.module_utils import engine
from ansible_collections.swarm.lab.plugins.module_utils.state import Home

home = Home(Path(sys.argv[1]))
home.directory.mkdir()
engine._remember_forwarding(home)
subprocess.run(["iptables", "-P", "FORWARD", "DROP"], check=True)  # as a starting engine does
engine._restore_forwarding(home)
print(subprocess.run(["iptables", "-S", "FORWARD"], check=True, capture_output=True, text=True).stdout.strip())
"""


@pytest.mark.parametrize("before", ["ACCEPT", "DROP"])
def test_the_forward_policy_is_restored_after_the_engine_stops(tmp_path: Path, before: str) -> None:
    if subprocess.run(["unshare", "--net", "iptables", "-S"], capture_output=True, check=False).returncode != 0:
        pytest.skip("needs root and iptables")
    script = f'iptables -P FORWARD {before} && exec "$0" -c "$1" "$2"'
    command = ["unshare", "--net", "sh", "-c", script, sys.executable, FORWARDING, str(tmp_path)]
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "collections"), "PYTHONDONTWRITEBYTECODE": "1"}
    told = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    assert told.stdout.strip() == f"-P FORWARD {before}"
