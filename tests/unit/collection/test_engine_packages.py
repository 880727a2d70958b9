"""The advice when the engine's package lacks the wanted version."""

from types import SimpleNamespace

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.packages import engine_plan

DEBIAN = {"docker.io": ["26.1.5+dfsg1-9"], "docker-cli": ["26.1.5+dfsg1-9"]}
DOCKER = {
    "docker-ce": ["5:29.7.2-1~debian.13"],
    "docker-ce-cli": ["5:29.7.2-1~debian.13"],
    "containerd.io": ["2.1.9-1"],
}
REPLACEMENT = ["docker-ce", "docker-ce-cli", "containerd.io"]


def plan_upgrade(offers, version, names=None, owner="docker.io"):
    host = SimpleNamespace(
        manager="apt",
        owner=lambda path: owner,
        installed=lambda name: offers[name][0] if name == owner else "",
        available=lambda name: offers.get(name, []),
    )
    return engine_plan(host, version, names, "/usr/sbin/dockerd", "/usr/bin/docker")


def test_the_advice_names_the_package_that_has_the_version_and_following_it_works():
    with pytest.raises(LookupError, match=rf"swarm_upgrade_engine_packages: \[{', '.join(REPLACEMENT)}\]") as raised:
        plan_upgrade(DEBIAN | DOCKER, "29")
    assert "repository" not in str(raised.value)
    assert list(plan_upgrade(DEBIAN | DOCKER, "29", REPLACEMENT)) == REPLACEMENT


def test_without_dockers_repository_the_advice_has_both_steps():
    with pytest.raises(LookupError, match=r"add Docker's repository.*swarm_upgrade_engine_packages"):
        plan_upgrade(DEBIAN, "29")


@pytest.mark.parametrize("owner", ["docker.io", "docker-ce"])
def test_a_version_that_nobody_has_gets_only_the_choice(owner):
    with pytest.raises(LookupError, match=r"Choose one of these\.$"):
        plan_upgrade(DEBIAN | DOCKER, "92", owner=owner)
