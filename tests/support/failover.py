"""examples/notes-ha behind a floating address, set up as docs/how-to/database-failover.md does it."""

import json
import shutil
import time
from contextlib import closing, contextmanager
from typing import NamedTuple

from tests.support import debian_stand_in
from tests.support.deploying import RemoteProject, laptop
from tests.support.faults import WAIT, get, nodes
from tests.support.records import SAVED, WRONG, Site, Writers
from tests.support.waiting import eventually

STACK = "notes-ha"
RANK = "cat /run/swarm-address/rank"


class Entrance(NamedTuple):
    """Where clients connect."""

    name: str
    address: str


def floating(lab):
    return Entrance("the floating address", str(lab.home.load().network[200]))


def holders(hosts, address):
    """The names of the hosts whose kernel has the address."""
    return [host.name for host in hosts if host.exec(f"ip -4 -o address show to {address}").out]


def initialized(lab, folder):
    """Return a user who has run `swarm init` on three hosts, in a copy of the example."""
    first = lab.host("host1")
    variables = laptop(lab, folder, first) | {"SWARM_CLUSTER": "lab"}
    del variables["DOCKER_HOST"]
    user = RemoteProject(first, shutil.copytree(debian_stand_in.EXAMPLE, folder / STACK), variables)
    servers = " ".join(f"root@{host.address}" for host in lab)
    user.type(f"swarm init --router-address {floating(lab).address} {servers}")
    return user


@contextmanager
def deployed(lab, folder):
    """Yield the running example, while a client writes to it."""
    user = initialized(lab, folder)
    debian_stand_in.load(user.manager)
    user.write(".env", "DB_PASSWORD=one\nBACKUP_PASSWORD=two\n")
    user.type("swarm deploy --timeout 900")
    notes = Notes(lab, user)
    with notes.writers:
        notes.settle()
        yield notes


class Notes:
    """The example on three managers. `hosts` are its present ones."""

    def __init__(self, lab, user):
        self.lab, self.user, self.hosts, self.entrance = lab, user, list(lab), floating(lab)
        self.root = self.hosts[0].exec("swarmctl route ca").out
        self.writers = Writers([self.entrance], self.root, timeout=5)

    def others(self, host):
        return [other for other in self.hosts if other is not host]

    def container(self, host, service="db"):
        [found] = host.engine(f"ps -q -f label=com.docker.swarm.service.name={STACK}_{service}").lines
        return found

    def patroni(self, host, path):
        return json.loads(host.engine(f"exec {self.container(host)} curl -sS http://127.0.0.1:8008{path}").out)

    def primary(self):
        [found] = [host for host in self.hosts if self.patroni(host, "/patroni")["role"] == "primary"]
        return found

    def is_whole(self):
        """Whether all tasks run, both standbys count for commits, and one host has the address."""
        first = self.hosts[0]
        assert [node["Status"]["State"] for node in nodes(first).values()] == ["ready"] * 3
        running = {it["Spec"]["Name"]: it["ServiceStatus"]["RunningTasks"] for it in get(first, "/services", status=1)}
        assert [running[f"{STACK}_{name}"] for name in ("web", "db", "etcd")] == [3] * 3, running
        members = sorted((it["role"], it["state"]) for it in self.patroni(first, "/cluster")["members"])
        assert members == [("leader", "running"), *[("quorum_standby", "streaming")] * 2], members
        return len(holders(self.hosts, self.entrance.address)) == 1

    def writes(self, count=10):
        """Wait until the client has saved so many new records in a row. Return the time."""
        begun = time.time()
        eventually(lambda: self.writers.saved_in_a_row(count, begun), WAIT)
        return time.time()

    def settle(self):
        eventually(self.is_whole, WAIT, every=0.5)
        return self.writes()

    def wait_until_down(self, host):
        eventually(lambda: nodes(self.others(host)[0])[host.name]["Status"]["State"] == "down", WAIT)

    def stored(self):
        with closing(Site(self.entrance, self.root)) as site:
            status, text = site.ask("GET")
        assert status == 200, text
        return [line.removeprefix("- ") for line in text.splitlines()[1:]]

    def check_records(self):
        """No acknowledged record is lost or doubled, and no answer was wrong."""
        requests = list(self.writers.requests)
        stored = eventually(self.stored)
        assert {it.record for it in requests if it.outcome == SAVED} - set(stored) == set()
        assert len(stored) == len(set(stored))
        assert [it for it in requests if it.outcome == WRONG] == []

    def give_address_to(self, host):
        for other in self.others(host):
            other.exec("systemctl stop swarm-address")
        eventually(lambda: holders([host], self.entrance.address), WAIT)
        for other in self.others(host):
            other.exec("systemctl start swarm-address")
            eventually(lambda other=other: other.exec(RANK).out == host.exec(RANK).out, WAIT)
