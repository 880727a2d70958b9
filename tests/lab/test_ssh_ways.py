"""`swarm` and the inventory reach a manager with one login, however its sshd and the user's ssh are set up."""

import json
import os
import signal
import sys
import urllib.request

import pytest

from tests.support import deploying
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

FORCED = 'restrict,command="docker -H unix:///run/swarm-agent/docker.sock system dial-stdio"'


@pytest.fixture(scope="module")
def manager(lab):
    return deploying.project_cluster(lab)


@pytest.fixture
def user(lab, manager, tmp_path):
    """`user(key options, groups)` has a laptop and an account on the manager."""

    def create(options="", groups="docker"):
        manager.exec(f"useradd -m -p '*' -G {groups} ways; mkdir /home/ways/.ssh")
        key = (lab.home.directory / "id_ed25519.pub").read_text().strip()
        manager.exec(f"echo '{options} {key}' > /home/ways/.ssh/authorized_keys; chown -R ways /home/ways")
        found = deploying.RemoteProject(manager, tmp_path, deploying.laptop(lab, tmp_path, manager, "ways"))
        found.type("printf 'PermitLocalCommand yes\\nLocalCommand echo $PPID >> %s/logins\\n' $PWD >> ssh_config")
        return found

    yield create
    manager.exec("userdel -rf ways; rm -f /etc/sudoers.d/ways")


@pytest.mark.parametrize("options", ["", "no-port-forwarding", FORCED], ids=["plain", "no forwarding", "forced"])
def test_many_requests_share_one_login_and_leave_nothing(user, options):
    me = user(options)
    me.type(
        "printf 'RequestTTY force\\nRemoteCommand top\\nControlMaster auto\\nControlPath /%0200d\\n' 0 >> ssh_config"
    )
    assert "host3" in me.type(f"mkdir {'t' * 99}; TMPDIR=$PWD/{'t' * 99} swarm status")
    [login] = me.type("cat logins").split()
    assert not os.path.exists(f"/proc/{login}")


def test_a_login_that_the_user_shares_is_used(user):
    me = user()
    me.type("echo 'ControlPath shared' >> ssh_config; ssh -Mf $DOCKER_HOST sleep 600 > /dev/null 2>&1")
    assert "host3" in me.type("trap 'ssh -O exit $DOCKER_HOST' EXIT; swarm status")
    assert len(me.type("cat logins").split()) == 1


def test_a_user_outside_the_group_needs_sudo(user, manager):
    me = user(groups="users")
    assert "add it to the host's group docker" in me.type("swarm status", code=1)
    manager.exec("echo 'ways ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/ways")
    assert "host3" in me.type("swarm status")
    me.write("a.swarm.yml", f"plugin: swarm.cluster.nodes\nbecome: true\nmanagers: [{me.variables['DOCKER_HOST']}]")
    listed = me.type(f"{os.path.dirname(sys.executable)}/ansible-inventory -i a.swarm.yml --list")
    assert json.loads(listed)["workers"]["hosts"] == ["host2", "host3"]


def test_the_next_manager_is_taken_and_the_page_outlasts_its_login(user, lab, manager):
    me = user()
    good = me.variables.pop("DOCKER_HOST")
    me.write("swarm/current", "mine")
    me.write("swarm/clusters/mine/managers", f"{good}:1 ssh://root@{lab.host('host2').address} {good}")
    said = me.type("swarm limits tasks 9999 2>&1")
    assert "Connection refused" in said and "not a manager" in said and f"On cluster mine ({good})" in said
    assert "warning" not in me.type("swarm volume ls 2>&1")
    with me.started("BROWSER=echo exec swarm ui --port 0") as page:
        _advice, printed, opened = (page.stdout.readline().strip() for _ in range(3))
        assert printed == opened
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
        browser.open(opened).close()
        os.kill(int(me.type("tail -1 logins")), signal.SIGKILL)
        eventually(lambda: b"host3" in browser.open(opened.partition("?")[0] + "api/swarm-agent/v1/ui/state").read())
        page.kill()
    eventually(lambda: manager.exec("pgrep -u ways cat", check=False).code == 1)
