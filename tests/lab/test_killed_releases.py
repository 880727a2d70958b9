"""No release is left half done when its client, the leader's agent or both are killed at a random instant.

In each round, several stacks get a good or a bad release while a customer writes to each. They start at different
times, so one instant finds them in different phases. An instant counts only if its command was still running.

`KILL_INSTANTS=100` sets their number, and `SEED` the random choices.
"""

import contextlib
import itertools
import json
import os
import random
import signal
import statistics
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPException

import pytest

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.resources import releases
from tests.support import deploying, story
from tests.support.clusterkit import promote_workers
from tests.support.routers import Connection, routers
from tests.support.waiting import eventually

INSTANTS = int(os.environ.get("KILL_INSTANTS") or 6)

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600 + 60 * INSTANTS)]

FAULTS = ("", "", "", "", "migration", "worker", "pages", "smoke")
VICTIMS = (("client",), ("leader",), ("client", "leader"))
REPLICAS = {"db": 1, "web": 2, "worker": 1}

DATABASE = """#!/bin/sh
if [ -z "$QUERY_STRING" ]; then printf 'Status: 200\\r\\n\\r\\n'; exec cat /data/records; fi
echo "$QUERY_STRING" >> /data/records && printf 'Status: 200\\r\\n\\r\\nsaved'
"""
PAGES = """#!/bin/sh
if [ "$FAULT" = pages ]; then printf 'Status: 500\\r\\n\\r\\n'
elif [ -z "$QUERY_STRING" ]; then printf 'Status: 200\\r\\n\\r\\n'; echo $VERSION $(cat /built) $(cat /setting)
elif answer=$(wget -q -T 5 -O - "http://db/?$QUERY_STRING"); then printf 'Status: 200\\r\\n\\r\\n%s' "$answer"
else printf 'Status: 503\\r\\n\\r\\n'
fi
"""
# A run notes itself under its own id, so it may repeat a request whose answer it has missed.
MIGRATION = """run=$(cat /proc/sys/kernel/random/uuid)
until wget -q -T 5 -O /dev/null "http://db/?migration-$VERSION-$run"; do sleep 0.2; done
sleep 1
test "$FAULT" != migration
"""
DOCKERFILE = "FROM alpine\nCOPY . /\n"
SERVE = "httpd -f -p 80 -h /www"


def make_compose_file(name, version, db_version, fault):
    def describe(short, command, needs=None, **more):
        service = {"build": "app", "command": command, "environment": {"VERSION": version, "FAULT": fault}}
        service["depends_on"] = {other: {"condition": f"service_{state}"} for other, state in (needs or {}).items()}
        if short not in REPLICAS:
            return service | {"restart": "no"}
        brief = {"update_config": {"monitor": "2s"}, "rollback_config": {"monitor": "1s"}}
        return service | {"restart": "always", "deploy": {"replicas": REPLICAS[short], **brief}, **more}

    migrated = {"migrate": "completed_successfully"}
    route = {"swarm.http.host": f"{name}.test", "swarm.http.port": "80"}
    script = {"source": "database", "target": "/www/cgi-bin/index.cgi", "mode": 0o755}
    db = describe("db", SERVE, image="alpine", volumes=["data:/data"], configs=[script])
    del db["build"]
    services = {
        "db": db | {"environment": {"VERSION": db_version}},
        "migrate": describe("migrate", "sh /migration", {"db": "started"}),
        "web": describe("web", SERVE, migrated, labels=route, configs=["setting"]),
        "worker": describe("worker", "sh -c 'test \"$$FAULT\" != worker && exec sleep 1d'", migrated),
        "smoke": describe("smoke", "sh -c 'test \"$$FAULT\" != smoke'", {"web": "started", "worker": "started"}),
    }
    configs = {"database": {"file": "database"}, "setting": {"content": version}}
    return json.dumps({"services": services, "volumes": {"data": None}, "configs": configs})


@dataclass
class Attempt:
    """One command. `code` is its exit code, and negative if it was killed."""

    version: str
    db_version: str
    fault: str = ""
    lead: float = 0  # seconds from its start to the instant
    victims: tuple = ()
    phase: str = ""  # at the instant; "" if the command had ended
    code: int = 0
    seconds: float = 0
    output: str = ""


class Shop:
    """A stack, its customer, and what must be true of it. It always uses the same manager and router."""

    def __init__(self, host, folder, trust):
        self.name, self._host, self._trust = folder.name, host, trust
        self._project = deploying.RemoteProject(host, folder, deploying.Project(host, folder).variables)
        self._client, self._filter = Client(host.socket()), {"label": {f"com.docker.stack.namespace={self.name}": True}}
        self.live, self.results, self.process = Attempt("", ""), [], None
        self.acknowledged, self.migrated, self.submitted = [], set(), set()
        self._project.write("database", DATABASE)
        self._project.write("app/Dockerfile", DOCKERFILE)
        self._project.write("app/migration", MIGRATION)
        self._project.write("app/www/cgi-bin/index.cgi", PAGES).chmod(0o755)

    def deploy(self, attempt, delay=0):
        self.process = None
        self._project.write(
            "compose.yaml", make_compose_file(self.name, attempt.version, attempt.db_version, attempt.fault)
        )
        self._project.write("app/built", attempt.version)
        time.sleep(delay)
        begun = time.monotonic()
        with self._project.started(f"exec {' '.join(deploying.COMMAND)} 2>&1") as self.process:
            attempt.output = self.process.communicate()[0]
        attempt.code, attempt.seconds = self.process.returncode, time.monotonic() - begun

    def read_phase(self):
        if self.process and self.process.poll() is not None:
            return ""
        release = releases.find_open(self._client, self.name)
        return release["Phase"] if release else "client"

    def kill_client(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(eventually(lambda: self.process).pid, signal.SIGKILL)

    def ask(self, query=""):
        with contextlib.closing(Connection(self._host, f"{self.name}.test", self._trust, timeout=10)) as connection:
            connection.request("POST" if query else "GET", f"/?{query}")
            return connection.getresponse().read().decode().strip()

    def write_until(self, over):
        for number in itertools.count():
            with contextlib.suppress(OSError, HTTPException):
                if self.ask(f"order-{number}") == "saved":
                    self.acknowledged.append(f"order-{number}")
            if over.wait(0.2):
                return

    def check(self, attempt):
        """Wait for the end of the release, and check the stack. Nothing here changes it."""
        eventually(lambda: not releases.find_open(self._client, self.name), 240)
        result = self._check_history(attempt)
        self.live = attempt if result == "succeeded" else self.live
        self.migrated |= (
            {attempt.version} if result == "succeeded" or (attempt.fault == "migration" and result) else set()
        )
        self.submitted |= {attempt.version} if result else set()
        eventually(self._check_version, 30)
        assert result != "succeeded" or len(self._client.get("/configs", filters=self._filter)) == 2
        self._check_data()
        return result or "not submitted"

    def _check_history(self, attempt):
        history = self._client.get("/swarm-agent/v1/deployments", stack=self.name)
        new = [entry for entry in history if entry["Number"] > len(self.results)]
        self.results += [entry["Result"] for entry in new]
        assert [entry["Result"] for entry in history] == self.results[-len(history) :]
        if not new:
            assert attempt.victims and attempt.code != 0
            return ""
        assert [entry["Result"] for entry in new] == ["failed" if attempt.fault else "succeeded"], new
        assert attempt.code in (-signal.SIGKILL, 1 if attempt.fault else 0)
        culprit = {"migration": "migrate", "pages": "500"}.get(attempt.fault, attempt.fault)
        assert culprit in new[0].get("Reason", "") and new[0]["Kept"] != bool(attempt.fault), new
        return new[0]["Result"]

    def _check_version(self):
        def read_version(template):
            return dict(pair.split("=") for pair in template["ContainerSpec"]["Env"])["VERSION"]

        services = {it["Spec"]["Name"]: it for it in self._client.get("/services", filters=self._filter)}
        running = [it for it in self._client.get("/tasks", filters=self._filter) if it["Status"]["State"] == "running"]
        for short, count in REPLICAS.items():
            service = services[f"{self.name}_{short}"]
            version = self.live.db_version if short == "db" else self.live.version
            assert read_version(service["Spec"]["TaskTemplate"]) == version, short
            assert [read_version(it["Spec"]) for it in running if it["ServiceID"] == service["ID"]] == [version] * count
        assert len(running) == sum(REPLICAS.values())
        assert self.ask().split() == [self.live.version] * 3
        return True

    def _check_data(self):
        count = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) > count)
        acknowledged = set(self.acknowledged)
        records = set(self._host.docker(f"exec {self.name}_db.1 cat /data/records").lines)
        assert not acknowledged - records, "acknowledged writes are lost"
        runs = Counter(record.split("-")[1] for record in records if record.startswith("migration"))
        assert set(runs.values()) == {1} and self.migrated <= set(runs) <= self.submitted, runs


def find_leader(lab):
    with contextlib.suppress(ClientError):
        nodes = Client(lab.host("host1").socket()).get("/nodes")
        if all(it["ManagerStatus"]["Reachability"] == "reachable" and it["Status"]["State"] == "ready" for it in nodes):
            return next((it["Description"]["Hostname"] for it in nodes if it["ManagerStatus"].get("Leader")), None)
    return None


def play_round(lab, pool, attempts):
    """Deploy each shop's attempt, and kill its victims at one instant. systemd starts the agent again."""
    leader, wait = lab.host(eventually(lambda: find_leader(lab))), max(it.lead for it in attempts.values())
    commands = [pool.submit(shop.deploy, attempt, wait - attempt.lead) for shop, attempt in attempts.items()]
    time.sleep(wait)
    for shop, attempt in attempts.items():
        attempt.phase = shop.read_phase()
        if "client" in attempt.victims:
            shop.kill_client()
    if any("leader" in attempt.victims for attempt in attempts.values()):
        leader.exec("systemctl kill --kill-whom=main --signal=KILL swarm-agent.service")
    for command in commands:
        command.result()
    eventually(lambda: find_leader(lab))


def check_round(attempts):
    results = []
    for shop, attempt in attempts.items():
        try:
            results.append(shop.check(attempt))
        except AssertionError as error:
            raise AssertionError(f"{shop.name}, SEED={story.seed()}: {attempt}\n{attempt.output}") from error
        print(shop.name, attempt.version, attempt.fault or "good", *attempt.victims, attempt.phase, results[-1])
    return results


def test_each_stack_ends_on_one_version_with_all_writes_and_a_true_history(lab, tmp_path):
    manager, rng, over = deploying.project_cluster(lab), random.Random(story.seed()), threading.Event()
    promote_workers(manager)
    with routers(manager, lab) as trust, ThreadPoolExecutor(2 * len(lab.hosts)) as pool, contextlib.ExitStack() as ends:
        ends.callback(over.set)
        shops = [Shop(host, tmp_path / f"shop{number}", trust) for number, host in enumerate(lab, 1)]
        customers = [pool.submit(shop.write_until, over) for shop in shops]
        first = {shop: Attempt("0", "0") for shop in shops}
        play_round(lab, pool, first)
        check_round(first)

        lengths, hits = [it.seconds for it in first.values()], []
        for number, victims in enumerate(itertools.cycle(rng.sample(VICTIMS, len(VICTIMS))), 1):
            attempts, version = {}, str(number)
            for shop in shops:
                db_version, lead = (
                    rng.choice([version, shop.live.db_version]),
                    rng.random() * statistics.median(lengths),
                )
                attempts[shop] = Attempt(version, db_version, rng.choice(FAULTS), lead, victims)
            play_round(lab, pool, attempts)
            results = zip(attempts.values(), check_round(attempts), strict=True)
            hits += [("+".join(victims), attempt.phase, result) for attempt, result in results if attempt.phase]
            lengths += [it.seconds for it in attempts.values() if it.code >= 0]
            if len(hits) >= INSTANTS and number >= len(VICTIMS):
                break
        assert not any(customer.done() for customer in customers)
    print(f"{len(hits)} instants in {number} rounds, {sum(len(shop.acknowledged) for shop in shops)} writes")
    print(*(dict(Counter(column)) for column in zip(*hits, strict=True)), sep="\n")
