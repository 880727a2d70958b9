"""A reload makes Docker 28.0 to 29.2 forget host-gateway and its address pools. swarm_engine must repair that."""

import json

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.engineconfig import list_reload_losses

from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab(count=1, engine="28.5")

POOL = "172.28.0.0/16"


def test_host_gateway_works_after_the_module_and_no_container_stops_or_starts(lab, tmp_path):
    def has_gateway():
        return host.engine("run --rm --add-host gate:host-gateway alpine ping -c1 gate", check=False).code == 0

    host = lab.host("host1")
    options = json.loads(host.exec("cat /etc/docker/daemon.json").out) | {"live-restore": False}
    options["default-address-pools"] = [{"base": POOL, "size": 24}]
    host.exec("cat > /etc/docker/daemon.json && systemctl restart docker", stdin=json.dumps(options))
    host.engine("run --detach --name own --publish 8099:80 whoami")
    host.engine("run --detach --name off --restart always whoami")
    host.engine("stop off")
    process = host.engine("inspect", "--format={{.State.Pid}}", "own").out
    (tmp_path / "engine.yml").write_text(
        "- {hosts: host1, gather_facts: false, tasks: [swarm.cluster.swarm_engine: {}]}"
    )

    play(str(tmp_path / "engine.yml"))
    assert has_gateway() and host.engine("inspect", "--format={{.State.Pid}}", "own").out == process
    eventually(lambda: host.http(8099))
    assert POOL in host.exec("docker info").out
    state = host.engine("inspect", "--format={{.State.Status}} {{.HostConfig.RestartPolicy.Name}}", "off").out
    assert state == "exited always"

    losses = list_reload_losses(host.engine("info", "--format={{json .}}").json)
    host.exec("systemctl reload docker")  # shows that this engine has the faults that the module expects
    if "default-address-pools" in losses:
        eventually(lambda: POOL not in host.exec("docker info", check=False).out)
    eventually(lambda: has_gateway() != ("host-gateway" in losses))
