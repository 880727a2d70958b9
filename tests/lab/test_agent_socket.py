"""The agent's socket and process under systemd, as a container that mounts the socket sees them."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.labkit import Host, Lab
from tests.support.playbooks import Played, play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]
SOCKET = "/run/swarm-agent/docker.sock"
CONFIG = "/etc/swarm-agent/agent.toml"


@pytest.fixture(scope="module")
def host(lab: Lab) -> Host:
    """A host in no cluster, with the container `tool`, which mounts the socket."""
    host = lab.host("host3")
    host.engine(f"run --detach --name tool --restart always --volume {SOCKET}:/api.sock alpine sleep 1d")
    return host


def ping(host: Host) -> str:
    """A command that asks the agent through the container's mount."""
    pid = host.engine("inspect --format {{.State.Pid}} tool").out
    return f"curl --fail --silent --show-error --unix-socket /proc/{pid}/root/api.sock http://agent/swarm-agent/metrics"


def process(host: Host) -> str:
    return host.exec("systemctl show --property MainPID --value swarm-agent").out


def install(host: Host, check: bool = True, **settings: str) -> Played:
    version = host.exec("basename $(readlink /opt/swarm-agent/current)").out
    extra = {"swarm_agent_archive": f".cache/{version}.tar.gz", "swarm_agent_settings": settings}
    return play("site.yml", "--limit", host.name, "--tags", "agent", "-e", json.dumps(extra), check=check)


def test_the_socket_belongs_to_the_group_docker(host):
    assert host.exec(f"stat --format '%U %G %a' {SOCKET}").out == "root docker 660"


def test_no_request_fails_during_restarts(host):
    loop = f"while [ -e /run/asking ]; do {ping(host)} > /dev/null && echo ok || echo failed; done"
    host.exec("touch /run/asking")
    with ThreadPoolExecutor() as pool:
        asking = pool.submit(host.exec, loop, timeout=300)
        try:
            host.exec("systemctl restart swarm-agent; systemctl restart swarm-agent", timeout=240)
        finally:
            host.exec("rm /run/asking")
    assert set(asking.result().lines) == {"ok"}, asking.result().err


def test_the_mount_works_after_a_crash(host):
    before = process(host)
    host.exec(f"kill -9 {before}")
    eventually(lambda: process(host) not in (before, "0"))
    host.exec(ping(host))


def test_a_request_starts_a_stopped_agent(host):
    host.exec("systemctl stop swarm-agent")
    assert process(host) == "0"
    host.exec(ping(host))


def test_clients_of_an_agent_that_cannot_start_get_an_error(host):
    host.exec(f"cp -p {CONFIG} /run/kept.toml; echo 'log_level = \"verbose\"' > {CONFIG}")
    try:
        assert "Job for swarm-agent.service failed" in host.exec("systemctl restart swarm-agent", check=False).err
        assert host.exec(ping(host), check=False).code != 0
        assert "log_level must be one of" in host.exec("journalctl --unit swarm-agent --lines 50").out
    finally:
        host.exec(f"mv /run/kept.toml {CONFIG}; systemctl restart swarm-agent")
    host.exec(ping(host))


def test_invalid_settings_never_reach_the_running_agent(host):
    before = process(host), host.exec(f"cat {CONFIG}").out
    refused = install(host, check=False, log_level="verbose")
    assert refused.returncode != 0 and f"{CONFIG}: log_level must be one of" in refused.stdout, refused.stdout
    assert (process(host), host.exec(f"cat {CONFIG}").out) == before


def test_a_playbook_keeps_the_socket_and_opens_the_sandbox_below_home(host):
    host.exec("mkdir -p /home/private")
    try:
        install(host, state_dir="/home/swarm state")
        host.exec(ping(host))
        host.docker("swarm", "init", "--advertise-addr", host.address)
        host.exec("test -s '/home/swarm state/state.json'")
        assert host.exec(f"ls /proc/{process(host)}/root/home").lines == ["swarm state"]
    finally:
        host.docker("swarm leave --force", check=False, timeout=120)
        install(host)
        host.exec("rm -rf /home/private '/home/swarm state'")


def test_a_container_that_starts_at_boot_finds_the_socket(host):
    host.kill()
    host.start()
    eventually(lambda: host.engine("inspect --format {{.State.Running}} tool", check=False).out == "true", timeout=120)
    host.exec(ping(host), timeout=120)


def test_stopping_the_socket_unit_keeps_the_agent_stopped(host):
    host.exec("systemctl stop swarm-agent.socket swarm-agent")
    assert host.docker("info", check=False).code != 0
    assert process(host) == "0"
