"""Runs preflight on real hosts. It must report each problem with its fix, and change nothing."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

import pytest

from tests.support.labkit import Host, Lab
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


def told(*arguments: str, well: bool = False, **env: str) -> str:
    """Run preflight and return its output as one line, because Ansible wraps long lines at arbitrary places."""
    done = play("site.yml", "--tags", "preflight", *arguments, check=False, env=env)
    assert (done.returncode == 0) == well, done.stdout
    assert set(re.findall(r"changed=(\d+)", done.stdout)) == {"0"}
    return " ".join(done.stdout.split())


@pytest.fixture
def twins(lab: Lab) -> Iterator[tuple[Host, Host]]:
    """host3 with the hostname and machine id of host2, as after cloning a disk."""
    _, second, third, *_ = lab
    name, identity = third.exec("hostname").out, third.exec("cat /etc/machine-id").out
    third.exec("cat > /etc/machine-id && hostname host2", stdin=second.exec("cat /etc/machine-id").out + "\n")
    yield second, third
    third.exec(f"cat > /etc/machine-id && hostname {name}", stdin=identity + "\n")


@pytest.fixture
def squatter(lab: Lab) -> Iterator[Host]:
    """host1, with another program listening on the managers' port."""
    first, *_ = lab
    first.exec("systemd-run --quiet --unit=squatter python3 -m http.server 2377")
    eventually(lambda: "2377" in first.exec("ss -ltn").out)
    yield first
    first.exec("systemctl stop squatter")


def test_one_run_reports_all_findings_of_all_hosts(twins: tuple[Host, Host], squatter: Host) -> None:
    text = told()
    assert "found 2377/tcp is in use by python3 wanted a free port fix stop python3" in text
    assert "hostname host2, as on host3" in text and "hostname host2, as on host2" in text
    assert "machine id" in text and "systemd-machine-id-setup" in text


def test_one_address_for_two_hosts(lab: Lab) -> None:
    """Two names of the inventory for one host."""
    text = told("--limit", "host1:host2", "-e", f"ansible_host={lab.host('host1').address}")
    assert (
        f"address {lab.host('host1').address}, as on host2" in text
        and "set swarm_cluster_address for each host" in text
    )


def test_without_root_the_finding_names_the_user(lab: Lab) -> None:
    become = {"ansible_become_user": "nobody", "ansible_become_method": "su", "ansible_become_flags": "-s /bin/sh"}
    assert "found user nobody wanted root fix add --become" in told("-e", json.dumps(become))


def test_accepted_findings_do_not_fail_preflight(twins: tuple[Host, Host]) -> None:
    told("-e", '{"swarm_preflight_accept": ["hostname", "machine_id"]}', well=True)


@pytest.mark.parametrize("zone", ["Asia/Tokyo", "America/Los_Angeles"])
def test_the_controllers_time_zone_is_not_reported_as_clock_skew(lab: Lab, zone: str) -> None:
    told(well=True, TZ=zone)


def test_a_host_without_python_gets_its_other_findings_too(lab: Lab) -> None:
    first, *_ = lab
    first.exec("mv /usr/sbin/haproxy /usr/sbin/haproxy.kept")
    try:
        first.exec("printf '#!/bin/sh\\necho HAProxy version 2.4.22' >/usr/sbin/haproxy && chmod +x /usr/sbin/haproxy")
        text = told(
            "--limit", "host1", "-e", "ansible_python_interpreter=/usr/bin/python3.0", "-e", "swarm_router=true"
        )
    finally:
        first.exec("mv /usr/sbin/haproxy.kept /usr/sbin/haproxy")
    assert "found no /usr/bin/python3.0" in text and "set ansible_python_interpreter to /usr/bin/python3" in text
    assert "found HAProxy 2.4.22 wanted HAProxy 2.6 or newer" in text
