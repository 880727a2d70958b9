"""PostgreSQL, MariaDB, Redis, RabbitMQ and Postfix move from Compose, and then live through what a server meets.

A client of each writes all the time. After each step, each server must have every write that it has acknowledged and
would have kept under Compose. The project is in tests/lab/office.
"""

import json
import re
import secrets
import shutil
import threading
import urllib.error
import urllib.request
from http.client import HTTPException

import pytest
from ansible_collections.swarm.lab.plugins.module_utils import hosts

from tests.support import deploying, server_images, used_host
from tests.support.labkit import ROOT, run
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.story, pytest.mark.timeout(1500)]

SERVERS = ("postgres", "mariadb", "redis", "rabbitmq", "postfix")
IMAGES = {name.partition(":")[0]: name for name in server_images.RECIPES}
FOLDER = "/root/office"
DOCKERS_RANGE, CLUSTERS_RANGE = "172.16.0.0/12", "10.0.0.0/8"
IPV6 = {"host1": "fd00:25::1", "host2": "fd00:25::2"}
IPV6_AT_BOOT = """\
[Service]
ExecStartPre=sysctl -w net.ipv6.conf.all.disable_ipv6=0
ExecStartPre=ip address replace {address}/64 dev eth0 nodad
"""
GREET = "import smtplib, sys; print(smtplib.SMTP(local_hostname='test', timeout=5).connect(sys.argv[1], 25)[0])"
BACKED_UP = """
services:
  rabbitmq:
    deploy:
      labels:
        swarm.backup.repository: cluster
        swarm.backup.password: backup_password
        swarm.backup.verify_command: rabbitmqctl -q list_queues name messages | awk '$$2 >= {count}' | grep ^names
secrets:
  backup_password:
    environment: BACKUP_PASSWORD
"""
ONLY_RABBITMQ = """
services:
  rabbitmq:
    image: rabbitmq:3.10
    volumes: [rabbitmq:/var/lib/rabbitmq]
volumes: {rabbitmq: {}}
"""


class Client(threading.Thread):
    """Writes to one server twice a second. `acknowledged` has the names that the server has confirmed, in order."""

    def __init__(self, url):
        super().__init__(daemon=True)
        self.url, self.acknowledged, self.last_error = url, [], None
        self.leaving = threading.Event()

    def run(self):
        while not self.leaving.wait(0.5):
            name = secrets.token_hex(6)
            try:
                with urllib.request.urlopen(f"{self.url}/{name}", b"", timeout=15):
                    self.acknowledged.append(name)
            except urllib.error.HTTPError as error:
                self.last_error = error.read()
            except (OSError, HTTPException) as error:
                self.last_error = error

    def await_writes(self):
        count = len(self.acknowledged)

        def check_progress():
            assert len(self.acknowledged) > count + 2, f"{self.url} takes no writes: {self.last_error}"
            return True

        eventually(check_progress, timeout=180)


class Office(deploying.RemoteProject):
    """The project, with its owner's laptop and its clients."""

    def __init__(self, lab, home):
        first = lab.host("host1")
        folder = shutil.copytree(ROOT / "tests" / "lab" / "office", home / "office")
        super().__init__(first, folder, deploying.laptop(lab, home, first))
        self.lab = lab
        self.clients = {server: Client(f"http://{first.address}:8000/{server}") for server in SERVERS}
        self.saved_by_redis = 0  # how many of its writes are in its last snapshot

    def find_container(self, server):
        """Return the host and the id of the only container that runs a server, under Compose or in the stack."""
        search = f"ps -q --filter ancestor={IMAGES[server]} --filter volume=office_{server}"
        [found] = [(host, container) for host in self.lab for container in host.engine(search).lines]
        return found

    def run_in(self, server, command):
        host, container = self.find_container(server)
        return host.engine(f"exec {container} {command}", timeout=120)

    def list_stored(self, server):
        if server == "postfix":
            mails = map(json.loads, self.run_in(server, "postqueue -j").lines)
            return {recipient["address"].partition("@")[0] for mail in mails for recipient in mail["recipients"]}
        with urllib.request.urlopen(self.clients[server].url, timeout=60) as response:
            return set(json.load(response))

    def count_losses(self, server):
        self.clients[server].await_writes()
        missing = set(self.clients[server].acknowledged)
        for _ in range(2):  # a listing can miss a mail that changes its queue
            missing -= self.list_stored(server)
        return len(missing)

    def excuse_losses(self, server, since):
        """Forget the server's lost writes after the first `since`. Call it when the server is back."""
        acknowledged = self.clients[server].acknowledged
        for name in set(acknowledged[since:]) - self.list_stored(server):
            acknowledged.remove(name)

    def greet_over_ipv6(self, name):
        """Return Postfix's reply code to a connection from the other host."""
        [other] = [host for host in self.lab if host.name != name]
        return other.exec("python3", "-c", GREET, IPV6[name]).out


def turn_on_ipv6(host):
    """Give a host an IPv6 address. The engine looks for IPv6 only when it starts."""
    folder = "/etc/systemd/system/docker.service.d"
    host.exec(f"mkdir -p {folder} && cat > {folder}/ipv6.conf", stdin=IPV6_AT_BOOT.format(address=IPV6[host.name]))
    host.exec("systemctl daemon-reload && systemctl restart docker", timeout=180)


def reboot(lab, host):
    def read_start():  # `host.exec` would look for the process of the former boot
        command = ["systemctl", "show", "--property=UserspaceTimestampMonotonic"]
        return run(hosts.command_in(lab.home, host.name, command)).out

    former_start = read_start()
    host.exec("systemctl reboot", check=False)
    eventually(lambda: read_start() != former_start, timeout=240)
    host.start()


@pytest.fixture(scope="module")
def office(lab, tmp_path_factory):
    for host in lab:
        turn_on_ipv6(host)
        server_images.load(lab.home, host.name)
    office = Office(lab, tmp_path_factory.mktemp("laptop"))
    office.write(".env", f"TRUSTED_NETWORKS={DOCKERS_RANGE}\nBACKUP_PASSWORD=made-up-for-the-backups\n")
    office.type("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=postgres -keyout server.key -out server.crt")
    office.type("chmod 600 server.key")
    root = used_host.install_compose(lab.home, office.manager.name)
    shutil.copytree(office.folder, root / FOLDER.lstrip("/"))
    office.manager.exec(f"cd {FOLDER} && chown 999:999 server.key && docker compose up --wait", timeout=600)
    for client in office.clients.values():
        client.start()
    yield office
    for client in office.clients.values():
        client.leaving.set()


def check_servers(office):
    """Assert that each server takes writes and has lost none, and that the mail port answers over IPv6."""
    losses = {server: office.count_losses(server) for server in SERVERS}
    for server, client in office.clients.items():
        print(f"{server} has lost {losses[server]} of {len(client.acknowledged)} acknowledged writes")
    assert losses == dict.fromkeys(SERVERS, 0)
    for name in {"host1", office.find_container("postfix")[0].name}:
        eventually(lambda name=name: office.greet_over_ipv6(name) == "220", timeout=30)


def test_compose_keeps_all_writes_through_a_restart(office):
    check_servers(office)
    office.manager.exec(f"cd {FOLDER} && docker compose restart", timeout=300)
    check_servers(office)


def test_the_move_stops_at_the_range_that_postfix_trusts(office):
    deploying.project_cluster(office.lab)
    before = [office.find_container(server) for server in SERVERS]
    refusal = office.type("swarm deploy --allow move:office", code=1)
    assert re.search(r"--allow subnet:\S*postfix", refusal)
    assert "POSTFIX_mynetworks" in refusal and CLUSTERS_RANGE in refusal
    assert [office.find_container(server) for server in SERVERS] == before


def test_the_move_keeps_all_writes_and_the_private_key(office):
    office.type(f"sed -i 's|{DOCKERS_RANGE}|&,{CLUSTERS_RANGE}|' .env")
    office.type("swarm deploy --allow move:office --allow move-variable:postfix.POSTFIX_mynetworks")
    check_servers(office)
    assert office.run_in("postgres", "stat -c %u:%a /etc/server.key").out == "999:600"
    assert "no changes" in office.type("swarm deploy")


def test_a_restart_lets_redis_finish_its_last_save(office):
    office.saved_by_redis = len(office.clients["redis"].acknowledged)
    assert "killed" not in office.type("swarm restart 2>&1")
    check_servers(office)


def test_a_crash_loses_only_what_redis_has_not_saved(office):
    for server in SERVERS:
        host, container = office.find_container(server)
        host.exec("kill -9 " + host.engine("inspect", "-f", "{{.State.Pid}}", container).out)
    office.clients["redis"].await_writes()
    office.excuse_losses("redis", since=office.saved_by_redis)  # as under Compose
    check_servers(office)


def test_a_drain_keeps_all_writes(office):
    office.type(f"swarm cluster add office {office.lab.home.inventory}")
    assert "killed" not in office.type("swarm host drain --cluster office host1 2>&1")
    assert {office.find_container(server)[0].name for server in SERVERS} == {"host2"}
    check_servers(office)


def test_a_reboot_keeps_all_writes(office):
    reboot(office.lab, office.lab.host("host2"))
    check_servers(office)


def test_the_proof_of_a_backup_sees_the_messages(office):
    office.type("swarm host activate --cluster office host1")
    count = len(office.clients["rabbitmq"].acknowledged)
    office.write("compose.override.yaml", BACKED_UP.format(count=count))
    office.type("swarm deploy && swarm volume backup office_rabbitmq")
    assert "office_rabbitmq: checked" in office.type("swarm volume verify office_rabbitmq")


def test_a_restored_backup_has_the_messages(office):
    saved = len(office.clients["rabbitmq"].acknowledged)
    office.type("swarm volume backup office_rabbitmq")
    office.run_in("rabbitmq", "rabbitmqctl purge_queue names")
    office.type("swarm volume restore --yes office_rabbitmq")
    office.clients["rabbitmq"].await_writes()
    office.excuse_losses("rabbitmq", since=saved)
    check_servers(office)


def test_a_preview_has_the_seeds_host_name_and_messages(office):
    office.write("preview.yaml", ONLY_RABBITMQ)
    office.type("swarm preview set office --domain preview.test --seed office")
    office.type("swarm deploy -f preview.yaml --preview one")
    inside = "swarm exec -f preview.yaml --preview one rabbitmq"
    assert office.type(f"{inside} hostname") == office.run_in("rabbitmq", "hostname").out
    queues = eventually(lambda: office.type(f"{inside} rabbitmqctl -q list_queues name messages | grep ^names"), 120)
    assert int(queues.split()[1]) > 0
