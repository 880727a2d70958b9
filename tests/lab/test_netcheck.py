"""netcheck on real hosts: it passes before the installation, and reports each fault with a remedy."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.support.labkit import Host, Lab
from tests.support.playbooks import play

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.timeout(900)]

PLAYBOOK = "playbooks/netcheck.yml"
# Hosts start within moments of each other, on a busy machine within seconds.
QUICK = ("-e", "swarm_netcheck_timeout=12")


@pytest.fixture(autouse=True)
def _whole(lab: Lab) -> Iterator[None]:
    yield
    for host in lab:
        host.exec(
            "nft delete table inet netchecktest 2>/dev/null; nft delete table ip netchecknat 2>/dev/null;"
            f"ip address del {masked(host)}/32 dev eth0 2>/dev/null; ip link set dev eth0 mtu 1500"
        )
    lab.restore()


def refuse(host: Host, *rules: str) -> None:
    """Add a packet filter to the host that drops incoming packets that match the rules."""
    chain = "add chain inet netchecktest in { type filter hook input priority -10; }"
    added = "\n".join(f"add rule inet netchecktest in {rule} drop" for rule in rules)
    host.exec("nft -f -", stdin=f"add table inet netchecktest\n{chain}\n{added}\n")


def masked(host: Host) -> str:
    """An address of the lab's network that no host has."""
    network, number = host.address.rsplit(".", 1)
    return f"{network}.{int(number) + 200}"


def translate(host: Host, target: Host) -> str:
    """Apply source NAT to packets from the host to the target, as a router would. Return the new source address."""
    chain = "add chain ip netchecknat out { type nat hook postrouting priority 100; }"
    rule = f"add rule ip netchecknat out ip daddr {target.address} snat to {masked(host)}"
    host.exec(f"ip address add {masked(host)}/32 dev eth0")
    host.exec("nft -f -", stdin=f"add table ip netchecknat\n{chain}\n{rule}\n")
    return masked(host)


def told(*arguments: str, well: bool) -> str:
    done = play(PLAYBOOK, *arguments, check=False)
    assert (done.returncode == 0) == well, done.stdout
    assert set(re.findall(r"changed=(\d+)", done.stdout)) == {"0"}
    return " ".join(done.stdout.split())  # Ansible wraps long lines at arbitrary points


def test_a_healthy_network_passes_without_the_agent(lab: Lab) -> None:
    text = told(well=True)
    assert text.count("ok, mtu 1500") == len(lab.hosts) * (len(lab.hosts) - 1)
    assert "note:" not in text


def test_a_blocked_wireguard_port_is_a_note_not_a_failure(lab: Lab) -> None:
    refuse(lab.host("host2"), "udp dport 4790")
    text = told(well=True)
    assert (
        "note: 4790/udp does not arrive from host1 to host2, from host3 to host2: only encrypted networks need it"
        in text
    )


def test_one_way_filters_are_reported_per_port(lab: Lab) -> None:
    first, second, third, *_ = lab
    refuse(third, f"ip saddr {first.address} udp dport 4789", f"ip saddr {second.address} udp dport 7946")
    refuse(first, f"ip saddr {second.address} tcp dport 2377")
    text = told(*QUICK, well=False)
    assert "from host1 to host3: 4789/udp (nothing arrives)" in text
    assert "from host2 to host3: 7946/udp (nothing arrives)" in text
    assert "from host2 to host1: 2377/tcp (no answer)" in text
    assert f"allow 4789/udp from {first.address}" in text
    assert "from host3 to" not in text


def test_a_cut_link_and_a_path_that_drops_large_packets_are_reported(lab: Lab) -> None:
    _, second, third, *_ = lab
    lab.cut("host1", "host2", one_way=True)
    refuse(third, f"ip saddr {second.address} ip length > 1420")
    text = told(*QUICK, well=False)
    assert "packets of 1420 bytes get from host2 to host3" in text and "driver.mtu=1370" in text
    assert "from host1 to host2: 7946/tcp" in text and "4789/udp (nothing arrives)" in text


def test_nat_is_reported_only_for_the_affected_direction(lab: Lab) -> None:
    first, _, third, *_ = lab
    other = translate(first, third)
    # The translated address is the host's own, so a host that may choose would take that one.
    text = told(*QUICK, "-e", "swarm_cluster_address=eth0", well=False)
    assert f"host3 sees host1 as {other}, not as {first.address}" in text
    assert "sees host3 as" not in text and "host2 sees host1" not in text
