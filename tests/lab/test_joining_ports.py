"""A host meets a published port after the service: it joins later, or its ssh server moves."""

import socket

import pytest

from tests.support import deploying
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.timeout(500)]

INVENTORY = """
managers:
  hosts:
    host1:
      ansible_host: {}
      ansible_user: root
workers:
  hosts:
"""


def move_sshd(host, port):
    host.exec(f"echo Port {port} > /etc/ssh/sshd_config.d/port.conf; systemctl restart ssh")


def greeting(host, port):
    with socket.create_connection((host.address, port), 3) as connection:
        return connection.recv(3).decode()


def test_a_host_keeps_its_ssh_in_every_order_of_steps(lab, tmp_path):
    manager, new = lab.host("host1"), lab.host("host2")
    manager.docker("swarm", "init", "--advertise-addr", manager.address, "--dispatcher-heartbeat", "2m")
    serve = ("nc", "-ll", "-p", "22", "-e", "echo", "git")
    manager.docker("service", "create", "-d", "--name", "git", "-p", "2222:22", "-p", "2223:22", "alpine", *serve)
    move_sshd(new, 2222)
    eventually(lambda: greeting(manager, 2222) == "git" and greeting(new, 2222) == "SSH")

    me = deploying.RemoteProject(manager, tmp_path, deploying.laptop(lab, tmp_path, manager))
    del me.variables["DOCKER_HOST"]
    me.type(f"printf 'Host {new.address}\\nHostKeyAlias {new.address}\\n' >> ssh_config")
    me.write("hosts.yml", INVENTORY.format(manager.address))
    me.type("swarm cluster add lab hosts.yml")
    refusal = me.type(f"swarm --cluster lab host add root@{new.address}:2222", code=1)
    assert "service git publishes port 2222, at which you log in" in refusal
    assert "Swarm: inactive" in new.docker("info").out

    new.docker("swarm", "join", "--token", manager.docker("swarm join-token -q worker").out, f"{manager.address}:2377")
    eventually(lambda: greeting(new, 2223) == "git", 60)
    assert greeting(new, 2222) == "SSH"
    eventually(lambda: "port 2222 of the ssh server on host2" in manager.exec("swarmctl status").out, 60)

    move_sshd(new, 2223)
    eventually(lambda: (greeting(new, 2222), greeting(new, 2223)) == ("git", "SSH"), 60)
