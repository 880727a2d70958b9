"""OpenLDAP, dnsmasq with Unbound, Prometheus with node_exporter, and SQLite move from Compose without an edit.

slapd listens on its host name. Unbound listens on its fixed address, to which dnsmasq forwards. Prometheus scrapes a
container's name, and node_exporter mounts /. SQLite has no volume. The project is in tests/lab/intranet.
"""

import json
import os
import shutil
import time
import urllib.request

import pytest
from dnslib import DNSRecord

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.objects import inspect_node
from swarm_client.operations.availability import check_drain
from tests.support import deploying, used_host
from tests.support.debian_files import archive_of
from tests.support.labkit import ROOT
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.story, pytest.mark.timeout(1500)]

RESTARTS = int(os.environ.get("RESTARTS", "1"))
PACKAGES = "slapd,ldap-utils,dnsmasq-base,unbound,prometheus,prometheus-node-exporter,sqlite3"
PROGRAMS = (
    *("usr/sbin/slapd", "usr/sbin/dnsmasq", "usr/sbin/unbound", "usr/lib/ldap/back_mdb.so"),
    *(f"usr/bin/{name}" for name in ("ldapsearch", "ldapadd", "prometheus", "prometheus-node-exporter", "sqlite3")),
)
ENTRY = "dn: dc=example,dc=test\nobjectClass: dcObject\nobjectClass: organization\no: Example\ndc: example\n"
SEARCH = "ldapsearch -x -LLL -o nettimeout=3 -b dc=example,dc=test -H ldap://{} dn"
MOVE = "swarm deploy --allow move:intranet"


class Intranet(deploying.RemoteProject):
    notes = 0

    def run_in(self, service, command, **options):
        """Run a command in the service's container on host1, under Compose or in the stack."""
        [container] = self.manager.engine(f"ps -q --filter name=intranet[-_]{service}[-.]1").lines
        return self.manager.engine("exec", "-i", container, "sh", "-c", command, **options).out

    def ask_programs(self):
        host = self.manager
        assert "dc=example" in self.run_in("notes", SEARCH.format("ldap.example.test"))
        assert (
            "dc=example" in host.engine(f"run --rm --net host intranet:1 {SEARCH.format(f'{host.address}:18389')}").out
        )
        answer = DNSRecord.question("printer.intranet.test").send(host.address, 18053, timeout=3)
        assert str(DNSRecord.parse(answer).a.rdata) == "192.0.2.7"
        with urllib.request.urlopen(f"http://{host.address}:19090/api/v1/targets", timeout=10) as response:
            assert [it["health"] for it in json.load(response)["data"]["activeTargets"]] == ["up"]
        assert "node_filesystem_size_bytes" in self.run_in("notes", "wget -q -O - http://exporter:9100/metrics")
        return True

    def check(self):
        """Each program answers, and SQLite has all notes. Then it gets another."""
        eventually(self.ask_programs, timeout=240, every=1)
        script = "insert into notes values (1); select count(*) from notes"
        self.notes += 1
        assert self.run_in("notes", f"sqlite3 /srv/app/store '{script}'") == str(self.notes)

    def start_directory(self):
        """Under Compose, slapd takes either of its networks. The stack always gives it the first."""
        self.manager.engine("restart intranet-ldap-1")
        time.sleep(1)
        add = "ldapadd -x -D cn=admin,dc=example,dc=test -w made-up -H ldap://$(hostname)"
        self.run_in("ldap", f"{add} || [ $? = 68 ]", stdin=ENTRY)
        return self.run_in("notes", SEARCH.format("ldap.example.test"))

    def list_tasks(self):
        return set(self.manager.engine("ps --format {{.Names}} --filter name=intranet_").lines)

    def await_new_tasks(self, former):
        eventually(lambda: len(self.list_tasks() - former) == len(former), timeout=240, every=1)


@pytest.fixture(scope="module")
def intranet(lab, tmp_path_factory):
    home, first = tmp_path_factory.mktemp("laptop"), lab.host("host1")
    root, context = used_host.install_compose(lab.home, first.name), home / "image"
    context.mkdir()
    shutil.copy(archive_of("intranet", PACKAGES, PROGRAMS, ["etc/ldap/schema/core.schema"]), context / "programs.tar")
    (context / "Dockerfile").write_text("FROM alpine\nADD programs.tar /\nENV PATH=/usr/sbin:/usr/bin:/bin\n")
    first.engine("build", "--force-rm", "--tag", "intranet:1", str(context), timeout=600)
    folder = shutil.copytree(ROOT / "tests" / "lab" / "intranet", home / "intranet")
    shutil.copytree(folder, root / "root" / "intranet")
    first.exec("cd /root/intranet && docker compose up --detach", timeout=600)
    intranet = Intranet(first, folder, deploying.laptop(lab, home, first))
    eventually(intranet.start_directory, timeout=120)
    intranet.check()
    first.docker("swarm", "init", "--advertise-addr", first.address, "--dispatcher-heartbeat", "2m")
    return intranet


def test_a_move_that_loses_an_answer_goes_back_to_compose(intranet):
    whole = (intranet.folder / "compose.yaml").read_text()
    intranet.write("compose.yaml", whole.replace("{dns: {ipv4_address: 172.29.20.53}}", "[dns]"))
    intranet.write(
        "unbound.conf", (intranet.folder / "unbound.conf").read_text().replace("172.29.20.53\n", "0.0.0.0\n")
    )
    said = intranet.type(f"{MOVE} --allow move-file:unbound:/unbound.conf --timeout 60 2>&1", code=1)
    assert ":18053/udp of dnsmasq answered the server under Compose, and now does not answer" in said
    assert "--allow move-answer:dnsmasq:18053" in said and "The Compose project runs as before." in said
    assert "outside of mounts is NOT in intranet-notes-1." in said
    shutil.copytree(ROOT / "tests" / "lab" / "intranet", intranet.folder, dirs_exist_ok=True)


def test_the_project_moves_without_an_edit(intranet):
    eventually(intranet.start_directory, timeout=120)
    intranet.run_in("dnsmasq", "mkdir -p /srv/leases && echo printer > /srv/leases/list")
    said = intranet.type(f"{MOVE} 2>&1")
    assert "intranet-notes-1 has /srv/app/store outside its mounts" in said and "answers as Compose did" in said
    intranet.check()
    assert [it.split()[1] for it in intranet.run_in("ldap", "grep /settings /proc/mounts").splitlines()] == [
        "/settings"
    ]
    assert intranet.run_in("dnsmasq", "cat /srv/leases/list") == "printer" and "has /srv/leases/list outside" in said
    assert intranet.run_in("prometheus", "ls /settings/inner") == "slapd.conf"
    assert "Read-only" in intranet.run_in("ldap", "touch /settings/new 2>&1 || true")
    assert intranet.run_in("dnsmasq", "ls /sys/class/net").split() == ["eth0", "lo"]
    assert "overlaps" not in (status := intranet.type("swarm status || true")) and "covers" not in status


@pytest.mark.parametrize("command", ["restart", "kill --signal HUP", "start"])
def test_a_command_on_an_old_name_fails(intranet, command):
    eventually(lambda: intranet.manager.engine("inspect intranet-ldap-1"))
    assert intranet.manager.engine(f"{command} intranet-ldap-1", check=False).code == 1


def test_a_tool_under_a_profile_runs(intranet):
    assert intranet.type("swarm run -T dump </dev/null").split("\n") == ["made-up ticket", "dn: dc=example,dc=test"]
    assert "dump" not in intranet.type("swarm ps --services")


@pytest.mark.parametrize("_round", range(RESTARTS))
def test_the_programs_work_after_a_restart(intranet, _round):
    intranet.type("swarm restart")
    intranet.check()


def test_the_programs_work_after_a_crash_and_each_task_has_its_own_log(intranet):
    former = intranet.list_tasks()
    with intranet.started("timeout 20 swarm logs --follow --timestamps --no-log-prefix notes") as follower:
        followed = [follower.stdout.readline()]
        intranet.manager.engine("kill", *former)
        intranet.await_new_tasks(former)
        intranet.check()
        followed += follower.stdout.readlines()
    assert len(set(followed)) == len(followed) == min(RESTARTS + 1, 5) + 1
    starts = ["started"] * (RESTARTS + 2)
    assert intranet.type("swarm logs --no-log-prefix notes").split()[-len(starts) :] == starts
    lines = intranet.manager.docker("service logs intranet_notes").lines
    assert len({line.split()[0] for line in lines}) == len(lines) == min(len(starts), 5)


def test_the_programs_work_after_a_stop_and_a_loss_of_power(intranet):
    intranet.type("swarm stop && swarm start")
    intranet.check()
    intranet.manager.kill()
    intranet.manager.start()
    intranet.check()


def test_a_drain_asks_before_it_drops_the_database(lab, intranet):
    second, first = lab.host("host2"), intranet.manager
    second.docker("swarm", "join", "--token", first.docker("swarm join-token -q worker").out, f"{first.address}:2377")
    intranet.type("swarm deploy")
    client = Client(str(first.socket()))
    with pytest.raises(ClientError, match="intranet_notes starts on another host without /srv/app/store, which only"):
        check_drain(client, inspect_node(client, "host1"), False, ["service"], [])
    intranet.type("swarm stop notes")
    with pytest.raises(ClientError, match="intranet_notes would start on another host without /srv/app/store"):
        check_drain(client, inspect_node(client, "host1"), False, ["service"], [])
    intranet.type("swarm start notes")
    intranet.check()


def test_the_database_waits_for_its_host_through_a_reboot_and_a_loss_of_power(lab, intranet):
    """A new container has yet to be searched for data, so the shutdown must do that."""
    first, second = intranet.manager, lab.host("host2")
    intranet.type("swarm image push intranet:1")
    first.docker("node update --availability pause host1")
    intranet.type("swarm restart --fresh notes")
    first.docker("node update --availability active host1")
    count = "swarm exec -T notes sqlite3 /srv/app/store 'insert into notes values (1); select count(*) from notes'"
    assert intranet.type(count) == "1" and second.engine("ps -q --filter name=intranet_notes").lines
    former = intranet.type("swarm ps -q notes")
    second.exec("systemctl reboot --no-block")
    eventually(lambda: intranet.type("swarm ps -q --status running notes") not in ("", former), timeout=120)
    assert intranet.type(count) == "2"
    first.docker("swarm update --dispatcher-heartbeat 2s")
    time.sleep(5)
    second.kill()
    eventually(lambda: "its container on host2 has /srv/app/store" in intranet.type("swarm ps notes"), timeout=120)
    second.start()
    assert eventually(lambda: intranet.type(count), timeout=120) == "3"


def test_a_fresh_container_lacks_the_files(intranet):
    intranet.type("swarm restart --fresh notes")
    assert intranet.type("swarm exec -T notes sqlite3 /srv/app/store 'select count(*) from notes'") == "0"
