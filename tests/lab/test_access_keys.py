"""The login of access keys with the real sshd: the system user, each manager's file, and the variables of `swarm`."""

import contextlib
import json

import pytest

from swarm_client.api.client import UnixConnection
from swarm_client.transport.tunnel import KeyTunnel
from tests.support import deploying
from tests.support.clusterkit import nodes
from tests.support.labkit import run
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

FILE = "/var/lib/swarm-access/.ssh/authorized_keys"
OWN_SETTINGS = "/etc/ssh/sshd_config.d/00-test.conf"
ADD = "swarm access add ci --key ci.pub --role deploy --stack shop"
READ = "swarm history -p shop"


@pytest.fixture(scope="module")
def admin(lab, tmp_path_factory):
    """An administrator of three managers, who has made the key `ci`."""
    home = tmp_path_factory.mktemp("admin")
    first = deploying.project_cluster(lab)
    first.docker("node promote host2 host3")
    eventually(lambda: all(node["ManagerStatus"] in ("Leader", "Reachable") for node in nodes(first)), timeout=90)
    admin = deploying.RemoteProject(first, home / "shop", deploying.laptop(lab, home, first))
    admin.type("ssh-keygen -q -t ed25519 -N '' -f ci")
    return admin


@pytest.fixture
def ci(lab, admin, tmp_path):
    """A pipeline that has only the three variables."""
    assert admin.type(f"{ADD} --replace").count("sshd's settings allow them") == 3
    printed = json.loads(admin.type("swarm access hosts --json"))
    variables = deploying.laptop(lab, tmp_path, admin.manager) | {
        "SWARM_HOST": printed["Host"],
        "SWARM_KNOWN_HOSTS": printed["KnownHosts"],
        "SWARM_SSH_KEY": (admin.folder / "ci").read_text().strip(),
    }
    (tmp_path / "ssh_config").write_text("")
    return deploying.RemoteProject(admin.manager, tmp_path / "shop", variables)


def options_of(lab, admin):
    return ["-F/dev/null", f"-i{admin.folder}/ci", f"-oUserKnownHostsFile={lab.home.known_hosts}", "-oBatchMode=yes"]


@contextlib.contextmanager
def sshd_with(host, settings):
    host.exec(f"cat >{OWN_SETTINGS} && systemctl restart ssh", stdin=settings)
    try:
        yield
    finally:
        host.exec(f"rm {OWN_SETTINGS} && systemctl reset-failed ssh && systemctl restart ssh")


def test_a_key_gets_no_shell_no_forwarding_and_no_other_group(lab, admin, ci):
    host = admin.manager
    ssh = ["ssh", *options_of(lab, admin), f"swarm-access@{host.address}"]
    request = "GET /_ping HTTP/1.1\r\nHost: agent\r\nConnection: close\r\n\r\n"
    assert run([*ssh, "id"], stdin=request).out.startswith("HTTP/1.1 200")
    assert "administratively prohibited" in run([*ssh, "-W", "127.0.0.1:22"], stdin="", check=False).err
    assert host.exec("id -Gn swarm-access").out == "swarm-access"
    assert not host.exec("find /var/lib/swarm-access /usr/local/sbin -user swarm-access").out


def test_many_connections_share_few_logins_without_pam(lab, admin, ci):
    host = admin.manager
    with sshd_with(host, "UsePAM no\nMaxSessions 10\n"), contextlib.ExitStack() as stack:
        tunnel = stack.enter_context(KeyTunnel(f"ssh://swarm-access@{host.address}", options_of(lab, admin)).open(60))
        connections = [stack.enter_context(contextlib.closing(UnixConnection(tunnel.path, 60))) for _ in range(20)]
        for connection in connections:
            connection.request("GET", "/_ping")
        assert {connection.getresponse().status for connection in connections} == {200}
        log = host.exec("journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show ssh -P InvocationID)").out
        assert log.count("Accepted publickey for swarm-access") == 3


def test_a_manager_that_refuses_the_user_is_named_and_passed_over(lab, admin, ci):
    with sshd_with(admin.manager, "AllowUsers root\n"):
        assert "host1: keys cannot log in: sshd has AllowUsers without swarm-access" in admin.type(ADD)
        assert "Permission denied" in ci.type(f"{READ} 2>&1")


def test_only_the_pinned_host_keys_count(admin, ci):
    other = " ".join((admin.folder / "ci.pub").read_text().split()[:2])
    assert "Host key verification failed" in ci.type(f"SWARM_KNOWN_HOSTS='* {other}' {READ}", code=1)


def test_an_expired_key_and_a_removed_one_are_told_so(lab, admin, ci):
    admin.type(f"{ADD} --replace --expires 5s")
    eventually(lambda: "expired" in admin.type("swarm access ls"), timeout=30)
    assert "expired" in ci.type(READ, code=1)
    admin.type("swarm access rm ci")
    eventually(lambda: not any(host.exec(f"cat {FILE}").out for host in lab))
    assert "the key was removed" in ci.type(READ, code=1)


def test_the_file_follows_a_restart_a_demotion_and_a_promotion(lab, admin, ci):
    third = lab.host("host3")
    line = third.exec(f"cat {FILE}").out
    third.exec(f"systemctl stop swarm-agent && rm {FILE} && systemctl start swarm-agent")
    eventually(lambda: third.exec(f"cat {FILE}", check=False).out == line, timeout=60)
    admin.manager.docker("node demote host3")
    eventually(lambda: not third.exec(f"cat {FILE}").out, timeout=60)
    admin.manager.docker("node promote host3")
    eventually(lambda: third.exec(f"cat {FILE}").out == line, timeout=60)
    ci.type(f"{READ} --host ssh://swarm-access@{third.address}")


@pytest.mark.ends_lab
def test_reset_removes_the_user_but_not_another_of_that_name(lab, admin):
    third = lab.host("host3")
    third.exec("userdel --force swarm-access && useradd swarm-access")
    play("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes")
    traces = "getent passwd swarm-access; getent group swarm-access; ls -d /var/lib/swarm-a* /usr/local/sbin/swarm*"
    assert not admin.manager.exec(traces, check=False).out
    assert ":/home/swarm-access:" in third.exec("getent passwd swarm-access").out
