"""The faults of tests/lab/test_story.py. Each returns the periods in which requests may fail.

A deployment, a renewal and an agent's restart have none.
"""

import itertools
import time
from contextlib import closing, contextmanager

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from tests.support import excuses, failures
from tests.support.alarms import MINUTE, Cause, of_checks, problems
from tests.support.records import SITE, Site
from tests.support.waiting import eventually

WAIT = 300  # seconds for the cluster to react
LINK_DOWN = 8  # seconds


def get(host, path, **query):
    try:
        return Client(str(host.socket()), 30).get(path, **query)
    except ClientError as error:
        raise OSError(str(error)) from None


def nodes(manager):
    return {node["Description"]["Hostname"]: node for node in get(manager, "/nodes")}


def serving(manager, service):
    """The host of each task that runs and should run."""
    names = {node["ID"]: name for name, node in nodes(manager).items()}
    tasks = get(manager, "/tasks", filters={"service": [f"notes_{service}"]})
    return [names[task["NodeID"]] for task in tasks if task["Status"]["State"] == task["DesiredState"] == "running"]


def is_whole(manager):
    """Whether all hosts are working managers and routers, and all tasks run."""
    states = [(it["Status"]["State"], it["ManagerStatus"]["Reachability"]) for it in nodes(manager).values()]
    assert states == [("ready", "reachable")] * 3, states
    routers = get(manager, "/swarm-agent/v1/routes")["Routers"]
    assert [router["State"] for router in routers] == ["ready"] * 3, routers
    volume = get(manager, "/swarm-agent/v1/volumes/notes_data")
    assert volume["State"] == "ready", volume
    return (len(serving(manager, "web")), len(serving(manager, "db"))) == (2, 1)


class Faults:
    """Faults on three managers that run the tutorial's application. `rng` chooses them and their victims."""

    def __init__(self, lab, reader, writers, alarms, root, rng):
        self.lab, self.reader, self.writers, self.root, self.rng = lab, reader, writers, root, rng
        self.alarms, self.causes = alarms, []
        self.first = lab.host("host1")
        self.versions = itertools.count(1)
        self.single = [self.deploy, self.renew, self.restart_agents, self.drain_database, self.drain_any]
        self.single += [self.kill_leader, self.cut_host, self.cut_link, self.hang_engine]
        self.double = [self.kill_leader_during_drain]

    def sequence(self):
        """Each single fault once. The later rounds also overlap two faults. Each round has a new order."""
        faults = self.single
        while True:
            yield from self.rng.sample(faults, len(faults))
            faults = [*self.single, *self.double]

    def settle(self):
        """Wait until the cluster is whole and every client has written again. Return the time."""
        eventually(lambda: is_whole(self.first), WAIT)
        whole = time.time()
        eventually(lambda: self.writers.all_saved_since(whole), WAIT)
        return time.time()

    def deploy(self):
        self.reader.type(f"echo '# version {next(self.versions)}' >> ~/notes/app/web.py && swarm deploy")
        return []

    def renew(self):
        before = {self._certificate(host) for host in self.lab}
        self.first.exec("swarmctl", "route", "renew", SITE, timeout=WAIT)
        eventually(lambda: len(now := {self._certificate(host) for host in self.lab}) == 1 and now != before, WAIT)
        return []

    def restart_agents(self):
        for host in self.rng.sample(list(self.lab), 3):
            host.exec("systemctl restart swarm-agent", timeout=WAIT)
            eventually(lambda host=host: is_whole(host), WAIT)
        return []

    def drain_database(self):
        return self._drain(self._database())

    def drain_any(self):
        return self._drain(self.rng.choice(list(self.lab.hosts)))

    def kill_leader(self):
        leader = self._leader()
        return self._lose("kill", leader.name, leader.kill, leader.start)

    def kill_leader_during_drain(self):
        """The leader loses its power just after the order to move the database."""
        leader, drained, begun = self._leader(), self._database(), time.time()
        witness = next(host for host in self.lab if host is not leader)
        print(f"  {leader.name}; the database leaves {drained}")
        self.first.docker(f"node update --availability drain {drained}")
        self.causes.append(Cause("node", (leader.name,), begun))
        leader.kill()
        eventually(lambda: nodes(witness)[leader.name]["Status"]["State"] == "down", WAIT)
        noticed = time.time()
        leader.start()
        eventually(lambda: is_whole(self.first) and serving(self.first, "db") != [drained], WAIT)
        self.first.docker(f"node update --availability active {drained}")
        hosts = list(self.lab.hosts)  # the tasks were on the move
        return excuses.for_lost_host("kill_during_drain", leader.name, hosts, hosts, begun, noticed, self.settle())

    def cut_host(self):
        name = self.rng.choice(list(self.lab.hosts))
        return self._lose("cut_host", name, lambda: self.lab.cut(name), self.lab.heal)

    def cut_link(self):
        """Two hosts lose each other, but both reach the third."""
        pair, database, begun = self.rng.sample(list(self.lab.hosts), 2), self._database(), time.time()
        print(f"  between {pair}; the database is on {database}")
        self.causes.append(Cause("link", tuple(pair), begun))
        self.lab.cut(*pair)
        time.sleep(LINK_DOWN)
        self.lab.heal()
        return excuses.for_cut_link(pair, database, begun, self.settle())

    def hang_engine(self):
        """An engine hangs, and a web task of its host dies unseen. The task must be replaced elsewhere."""
        host = self.lab.host(self.rng.choice(sorted(serving(self.first, "web"))))
        pid, witness = self._process_of(host, "web"), self._witness(host.name)
        with self.noticed("engine", [host.name], failures.hung(host)) as begun:
            host.exec(f"kill -KILL {pid}")
            eventually(lambda: len(now := serving(witness, "web")) == 2 and host.name not in now, WAIT)
        return excuses.for_hung_engine(begun, self.settle(), has_database=False)

    @contextmanager
    def noticed(self, kind, hosts, failure):
        """Run the block during a failure, and yield its start. A problem must name it, and end with it."""
        with failure:
            self.causes.append(cause := Cause(kind, tuple(hosts), time.time()))
            yield cause.begun - 1
            self.await_problem()
        repaired = time.time()
        eventually(lambda: not any(of_checks(problems(host)) for host in self.lab), WAIT, every=1)
        named, ended = self.alarms.named_at(cause) - cause.begun, time.time() - repaired
        print(f"  {kind} of {' and '.join(hosts)}: named after {named:.0f} s, ended {ended:.0f} s after the repair")
        assert named <= MINUTE

    def await_problem(self):
        """The problem that names the latest cause."""
        cause = self.causes[-1]
        eventually(lambda: self.alarms.named_at(cause), 2 * MINUTE)
        return next(problem for _, problem in reversed(self.alarms.seen) if cause.is_named_by(problem))

    def _process_of(self, host, service):
        container = host.engine(f"ps --quiet --filter name=notes_{service}").lines[0]
        return host.engine(f"inspect --format {{{{.State.Pid}}}} {container}").out

    def _witness(self, name):
        return next(host for host in self.lab if host.name != name)

    def _drain(self, name):
        moves, stopped = self._database() == name, time.time()
        print(f"  {name}{', with the database' if moves else ''}")
        self.first.docker(f"node update --availability drain {name}")

        def has_moved():
            nonlocal stopped
            asked, hosts = time.time(), serving(self.first, "db")
            stopped = asked if hosts == [name] else stopped
            return hosts and hosts != [name]

        eventually(has_moved, WAIT, every=0.1)
        started = time.time()
        eventually(lambda: len(web := serving(self.first, "web")) == 2 and name not in web, WAIT)
        self.first.docker(f"node update --availability active {name}")
        return excuses.for_move(stopped, started) if moves else []

    def _lose(self, kind, name, break_it, repair_it):
        witness = self._witness(name)
        database, web, begun = self._database(), serving(witness, "web"), time.time()
        print(f"  {name}; the database is on {database}, the web tasks are on {web}")
        self.causes.append(Cause("node", (name,), begun))
        break_it()
        eventually(lambda: nodes(witness)[name]["Status"]["State"] == "down", WAIT)
        noticed = time.time()
        if database != name:  # the others must serve without this host
            eventually(lambda: len(now := serving(witness, "web")) == 2 and name not in now, WAIT)
        repair_it()
        return excuses.for_lost_host(kind, name, [database], web, begun, noticed, self.settle())

    def _leader(self):
        [name] = [name for name, node in nodes(self.first).items() if node["ManagerStatus"].get("Leader")]
        return self.lab.host(name)

    def _database(self):
        [name] = serving(self.first, "db")
        return name

    def _certificate(self, host):
        with closing(Site(host, self.root)) as site:
            site.connect()
            return site.sock.getpeercert(binary_form=True)
