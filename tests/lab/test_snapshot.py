"""Hosts from the snapshot are what site.yml would have installed, and share nothing that names a machine."""

import pytest

from tests.support.playbooks import play

pytestmark = pytest.mark.lab


def test_the_hosts_have_distinct_identities(lab):
    for fact in ("cat /etc/machine-id", "cat /etc/ssh/ssh_host_ed25519_key", "docker info --format {{.ID}}"):
        assert len({host.exec(fact).out for host in lab} - {""}) == len(lab.hosts), fact


def test_the_installation_finds_nothing_to_change(lab):
    assert play("site.yml", "--skip-tags", "cluster", "--limit", "host2").changed == {"host2": 0}
