"""Secrets and configs on hosts that confine them: /run without exec, and an engine with `userns-remap`."""

from __future__ import annotations

import json

import pytest

from tests.support.clusterkit import cluster
from tests.support.labkit import Host, Lab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def first(lab: Lab) -> Host:
    return cluster(lab)


def output_of(first: Host, name: str, *arguments: str) -> str:
    """Run a job on the manager and return what it printed."""
    job = ("--name", name, "--mode", "replicated-job", "--constraint", "node.role==manager")
    first.docker("service", "create", *job, *arguments, timeout=90)
    printed = first.docker("service", "logs", "--raw", name).out
    first.docker("service", "rm", name)
    return printed


def test_configs_and_secrets_with_an_executable_mode_run(first: Host) -> None:
    assert "noexec" in first.exec("findmnt --noheadings --output OPTIONS --target /run/swarm-agent").out
    first.docker("config create start -", stdin="#!/bin/sh\nexec /run/secrets/then\n")
    first.docker("secret create then -", stdin="#!/bin/sh\necho ran\n")
    files = ("--config", "source=start,target=/start,mode=0555", "--secret", "source=then,mode=0500")
    assert output_of(first, "script", *files, "alpine", "/start") == "ran"


@pytest.fixture
def remapped(first: Host, lab: Lab) -> None:
    before = first.exec("cat /etc/docker/daemon.json").json
    restart = "cat > /etc/docker/daemon.json && systemctl reset-failed docker && systemctl restart docker"
    first.exec("useradd --system remapped && usermod --add-subuids 700000-765535 --add-subgids 800000-865535 remapped")
    first.exec(restart, stdin=json.dumps(before | {"userns-remap": "remapped"}), timeout=120)
    lab.images("alpine", on=[first.name])


@pytest.mark.ends_lab
def test_a_secret_belongs_to_its_owner_in_a_user_namespace(first: Host, remapped: None) -> None:
    first.docker("secret create key -", stdin="hidden")
    secret = ("--secret", "source=key,uid=1000,gid=50,mode=0400", "--user", "1000")
    script = "stat -c '%u %g' /run/secrets/key; cat /run/secrets/key"
    assert output_of(first, "owner", *secret, "alpine", "sh", "-c", script) == "1000 50\nhidden"
