"""Upgrades an old engine with swarm_engine and with playbooks/upgrade.yml.

The hosts have the oldest engine and the packages of the newest one. tests/engines checks that tasks survive an upgrade
without draining.
"""

from __future__ import annotations

import json

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.releases import NEWEST, OLDEST

from tests.support.clusterkit import cluster, running
from tests.support.labkit import Host, Lab, run
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(engine=OLDEST), pytest.mark.story, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def first(lab: Lab) -> Host:
    return cluster(lab)


def version(host: Host) -> str:
    """The version of the running engine."""
    return host.engine("version --format {{.Server.Version}}").out


def test_check_mode_reports_an_upgrade_and_an_unknown_version_is_refused(first: Host, lab: Lab) -> None:
    def engine(*arguments: str, wanted: str) -> tuple[int, str]:
        program = [".venv/bin/ansible", "-i", str(lab.home.inventory), "host1", "--diff", *arguments]
        done = run(
            [*program, "-m", "swarm.cluster.swarm_engine", "-a", json.dumps({"version": wanted})],
            check=False,
            timeout=300,
        )
        return done.code, done.out

    was = version(first)
    code, output = engine("--check", wanted=NEWEST)
    assert code == 0 and f"replaced docker.io {was}" in output and version(first) == was, output
    code, output = engine(wanted="27.5")
    assert code != 0 and "apt cannot find version 27.5 of docker.io" in output and NEWEST in output


def test_hosts_are_drained_upgraded_and_reactivated(first: Host, lab: Lab) -> None:
    first.docker("service create --detach --name web --replicas 3 --stop-grace-period 1s alpine sleep 1d")
    eventually(lambda: len(running(first, "web")) == 3)
    options = ("-e", "swarm_upgrade_drain=true", "-e", f"swarm_upgrade_engine_version={NEWEST}")
    done = play("playbooks/upgrade.yml", *options)
    assert all(version(host).startswith(NEWEST) for host in lab)
    assert all(host.exec("docker buildx version").out for host in lab)
    # Four changes per host: drain, upgrade the engine, install the buildx that the new CLI needs, activate.
    assert {name: done.changed[name] for name in lab.hosts} == dict.fromkeys(lab.hosts, 4), done.stdout
    states = [first.docker("node", "inspect", name).json[0]["Spec"] for name in lab.hosts]
    assert [(state["Availability"], state.get("Labels")) for state in states] == [("active", {})] * 3
    again = play("playbooks/upgrade.yml", *options)
    assert set(again.changed.values()) == {0}, again.stdout
