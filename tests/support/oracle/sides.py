"""The oracle's project on a lab host, under real Compose or in a cluster. Both get the same events, and yield facts.

A fact's key is a service and a subject. Its value has no address or id that was chosen by chance, and no time.
"""

import itertools
import json
import os
import re
import shutil
import statistics
import subprocess
import time
from collections import defaultdict, namedtuple
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support import deploying, used_host
from tests.support.waiting import eventually

HERE = Path(__file__).parent
FOLDER = "/root/oracle"
PORTS = "8080/tcp 8080/udp 8081/tcp 8082/tcp 8083/tcp 8090/tcp"
STEADY = ("web", "db", "slow", "limited", "pair", "pair", "patient", "inner", "edge", "built", "included")
"""The containers that return after each event, on both sides."""
PRIVATE = {"own": (0o600, 1000, 1000), "key": (0o400, 1000, 1000), "group": (0o640, 0, 2000), "root": (0o400, 0, 0)}
GRACE, INTERVAL, RETRIES = 6, 10, 3  # as in compose.yaml
RESTART_DELAY = 5  # the cluster's
ADDRESS = re.compile(r"\b(?:10|172|192\.168)(?:\.\d+){2,3}\b(?!/)|\bfd[0-9a-f]{2}:[0-9a-f:]+")
CONSTANT = ("10.0.0.2", "10.0.1.10", "192.168.77.254")
ALLOWED = ("--allow", "difference:web.ipv6-only")
Entry = namedtuple("Entry", "time service run what")


def write_project(folder):
    """Copy the project, and add what git cannot hold: owners, modes and an empty folder."""
    shutil.copytree(HERE / "project", folder, ignore=shutil.ignore_patterns("__pycache__"))
    (folder / ".env").write_text("TOKEN=of-the-environment\n")
    for name in ("private", "data"):
        (folder / name).mkdir()
    for path in (folder, *folder.rglob("*")):
        path.chmod(0o755 if path.is_dir() else 0o644)
    os.chown(folder / "data", 1000, 1000)
    for name, (mode, *owner) in {**PRIVATE, "secret": PRIVATE["own"]}.items():
        (path := folder / "private" / name).write_text(name)
        path.chmod(mode)
        os.chown(path, *owner)
    return folder


def list_own_labels(labels):
    return " ".join(sorted(f"{name}={value}" for name, value in (labels or {}).items() if name.startswith("oracle.")))


def time_checks(entries):
    """Yield when the health checks of one run of a program have come."""
    checks = [it.time for it in entries if it.what.startswith("check")]
    if checks and entries[0].what == "start":
        yield "first check", "early" if checks[0] - entries[0].time < INTERVAL / 2 else "after the interval"


def time_stop(entries):
    """Yield what one run of a program has noticed of its end."""
    if signals := [it for it in entries if it.what.startswith("SIG")]:
        yield "signals", " ".join(it.what for it in signals)
    if last_signs := [it.time for it in entries if it.what == "lingers"]:
        seconds = last_signs[-1] - signals[0].time
        yield "grace period", "shorter" if seconds < GRACE * 0.75 else "longer" if seconds > GRACE * 1.5 else "whole"
        late = {it.what for it in entries if it.time > signals[0].time + 1}
        yield from ((f"{kind} connections after the signal", f"serves-{kind}" in late) for kind in ("old", "new"))


class Side:
    """Each event's method returns the facts after it."""

    def __init__(self, host):
        self.host = host
        self._visits = itertools.count()
        self._journal_length = 0
        self._names = {}

    def prepare(self):
        shutil.copy(HERE / "visitor.py", self.root / "root")
        shutil.copy(HERE / "visitor.service", self.root / "etc/systemd/system")
        self.host.exec("systemctl enable --now visitor && systemctl restart docker swarm-agent", timeout=300)

    @property
    def root(self):
        return Path(*self.host.socket().parts[:4])  # /proc/PID/root

    def list_containers(self):
        """Return each running probe's service, and what the engine knows of its container."""
        ids = self.host.engine("ps --quiet").lines
        inspected = self.host.engine("inspect", *ids).json if ids else []
        found = [(dict(it.partition("=")[::2] for it in one["Config"]["Env"] or ()), one) for one in inspected]
        return [(variables["PROBE"], one) for variables, one in found if "PROBE" in variables]

    def tell(self, container, line):
        inside = ("nsenter", "--net", f"--target={container['State']['Pid']}")
        return self.host.exec(*inside, "busybox", "nc", "127.0.0.1", "7000", stdin=f"{line}\n").out

    def knock(self, ports):
        outside = f"ip netns exec visitor python3 /root/visitor.py knock 198.51.100.1,2001:db8::1 {ports}"
        inside = f"python3 /root/visitor.py knock 127.0.0.1,::1 {ports}"
        local = {key: "closed" if it == "closed" else "open" for key, it in self.host.exec(inside).json.items()}
        return self.host.exec(outside).json | local

    def read_journal(self):
        """Return the entries since the last event's facts were taken."""
        lines = (self.root / "var/log/oracle").read_text().splitlines()[self._journal_length :]
        return [Entry(float(when), *rest) for when, *rest in map(str.split, lines)]

    def is_steady(self):
        containers = [(name, it) for name, it in self.list_containers() if name in STEADY]
        states = {it["State"].get("Health", {}).get("Status", "healthy") for _name, it in containers}
        return sorted(name for name, _it in containers) == sorted(STEADY) and states == {"healthy"}

    def name_addresses(self, containers):
        """Return a name for each address that belongs to something."""
        names = {}
        for service, container in containers:
            for endpoint in container["NetworkSettings"]["Networks"].values():
                names |= dict.fromkeys((endpoint["IPAddress"], endpoint["GlobalIPv6Address"]), service)
                names[endpoint["Gateway"]] = "gateway"
        return names

    def describe_container(self, container):
        """Yield what a program with the engine's socket can read, such as a proxy or a collector of logs."""
        yield "labels", list_own_labels(container["Config"]["Labels"])
        yield "has the labels of Compose", "com.docker.compose.service" in container["Config"]["Labels"]
        log = container["HostConfig"]["LogConfig"]
        yield "logging", " ".join([log["Type"], *sorted(map("=".join, log["Config"].items()))])

    def describe_objects(self):
        [volume] = self.api("volume inspect oracle-empty").json
        yield "labels of volume oracle-empty", list_own_labels(volume["Labels"])
        [network] = self.api("network inspect oracle-fixed").json
        yield "labels of network oracle-fixed", list_own_labels(network["Labels"])
        yield "tags", " ".join(sorted(self.host.engine("images oracle-built --format {{.Tag}}").lines))
        guest = self.api("run --rm --network oracle-fixed alpine nc -w 3 edge 7000", check=False, stdin="")
        yield "guest reaches edge", guest.code == 0

    def look(self, visit):
        """Return the present values of each fact, one for each container."""
        containers, facts = self.list_containers(), defaultdict(list)
        addresses = self.name_addresses(containers) | {it: it for it in CONSTANT}
        with ThreadPoolExecutor(4) as pool:
            answers = list(pool.map(lambda it: json.loads(self.tell(it[1], f"facts {visit}")), containers))
        for (service, container), seen in zip(containers, answers, strict=True):
            own_name = seen["host name"]
            facts[service, "raw host name"].append(own_name)
            seen["host name is the container's id"] = container["Id"].startswith(own_name)
            for subject, value in (seen | dict(self.describe_container(container))).items():
                text = re.sub(r"\b[0-9a-f]{12}\b", "ID", re.sub(r"\b[0-9a-z]{25}\b", "TASK", str(value)))
                if ADDRESS.fullmatch(text.partition(" ")[0]):
                    text = " ".join(sorted(addresses.get(it, "another") for it in text.split()))
                facts[service, subject].append(text)
        for subject, value in self.knock(PORTS).items():
            facts["outside", subject].append(addresses.get(value, "another") if ADDRESS.fullmatch(value) else value)
        return {key: sorted(values) for key, values in facts.items()}

    def settle(self, visit):
        """Return the first look that the next one confirms."""
        looks = [None]

        def is_confirmed():
            assert self.is_steady()
            looks.append(self.look(visit))
            return looks[-1] == looks[-2]

        eventually(is_confirmed, timeout=300, every=0.5)
        return looks[-1]

    def recall(self, entries):
        """Yield the facts of the journal."""
        runs = defaultdict(list)
        for entry in (it for it in entries if it.service in STEADY):
            runs[entry.service, entry.run].append(entry)
        for (service, _run), own in runs.items():
            timed = (*time_stop(own), *(time_checks(own) if service != "patient" else ()))
            yield from (((service, subject), value) for subject, value in timed)
        starts = [it for it in entries if it.what == "start"]
        for service in (*STEADY, "migrate", "unset", "retry", "debug"):
            yield (service, "starts"), sum(it.service == service for it in starts)
        if web := [it.time for it in starts if it.service == "web"]:
            new = {it.run for it in starts if it.service == "db"}
            passed = [it.time for it in entries if it.run in new and it.what == "check-passes"]
            yield ("web", "waits for db"), bool(passed) and passed[0] < web[0]

    def observe(self):
        seen = self.settle(next(self._visits))
        names = {service: seen.pop((service, subject)) for service, subject in list(seen) if subject == "raw host name"}
        facts = {key: " | ".join(dict.fromkeys(values)) for key, values in seen.items()}
        for service in {*STEADY, "migrate", "unset", "retry", "debug"}:
            facts[service, "containers"] = len(names.get(service, ()))
        facts |= {(it, "keeps its host name"): names[it] == self._names.get(it) for it in STEADY}
        entries = self.read_journal()
        self._names, self._journal_length = names, self._journal_length + len(entries)
        return {key: str(value) for key, value in (facts | dict(self.recall(entries))).items()}

    def find(self, service):
        return dict(self.list_containers())[service]

    def count(self, service, what):
        return sum((it.service, it.what) == (service, what) for it in self.read_journal())

    def start(self):
        self.up()
        facts = self.observe() | {("outside", subject): str(value) for subject, value in self.describe_objects()}
        self.host.engine("kill --signal HUP front", check=False)
        time.sleep(1)  # for an entry that may never come
        return facts | {("web", "gets a signal for its container_name"): str(self.count("web", "reload"))}

    def crash(self):
        self.tell(self.find("retry"), "crash")
        eventually(lambda: self.count("retry", "start") and self.tell(self.find("retry"), "peer"), timeout=300)
        crashed, started = (it.time for it in self.read_journal() if it.service == "retry")
        for _service, container in self.list_containers():
            self.tell(container, "crash")
        heard = set(STEADY) - {"inner"}  # its network does not reach the journal
        eventually(lambda: all(self.count(it, "start") for it in heard), timeout=300)
        return self.observe() | {("retry", "returns at once"): str(started - crashed < RESTART_DELAY)}

    def sicken(self):
        self.tell(self.find("patient"), "sicken")
        eventually(lambda: self.count("patient", "start") or self.count("patient", "check-fails") > 4 * RETRIES, 120)
        failed = [it.time for it in self.read_journal() if it.what == "check-fails"]
        pause = statistics.median(later - earlier for earlier, later in itertools.pairwise(failed))
        self.tell(self.find("patient"), "cure")
        checks = {"gets all retries": len(failed) >= RETRIES, "is checked at its interval": 1 <= pause < INTERVAL / 2}
        return self.observe() | {("patient", subject): str(value) for subject, value in checks.items()}

    def restart(self):
        self.replace()
        return self.observe()

    def reboot(self):
        self.host.kill()
        self.host.start()
        return self.observe()


class Compose(Side):
    def __init__(self, host, home):
        super().__init__(host)
        self._home = home

    def api(self, *words, **options):
        return self.host.engine(*words, **options)

    def compose(self, words):
        self.host.exec(f"cd {FOLDER} && docker compose {words}", timeout=600)

    def up(self):
        used_host.install_compose(self._home, self.host.name)
        write_project(self.root / FOLDER.lstrip("/"))
        self.compose("up --detach")

    def replace(self):
        self.compose("restart")


class Cluster(Side):
    """A cluster of one host. `folder` is the project on its user's machine."""

    def __init__(self, host, folder):
        super().__init__(host)
        self.project = deploying.Project(host, folder)

    def api(self, *words, **options):
        return self.host.docker(*words, **options)

    def init(self):
        eventually(lambda: self.api("info"))
        self.api("swarm", "init", "--advertise-addr", self.host.address, "--dispatcher-heartbeat", "2m")

    def up(self):
        self.init()
        self.project.deploy(*ALLOWED)

    def replace(self):
        command = [*deploying.COMMAND[:-1], "restart", "--timeout=900"]
        subprocess.run(command, cwd=self.project.folder, env=self.project.variables, check=True)

    def move_from(self, compose):
        """Take over the project that Compose runs on this host."""
        compose.compose("start unset retry")
        compose.observe()
        self._visits, self._journal_length, self._names = compose._visits, compose._journal_length, compose._names
        self.init()
        self.project.deploy("--allow", "move:oracle", *ALLOWED)
        return self.observe()

    def is_steady(self):
        rows = map(str.split, self.api("service", "ls", "--format", "{{.Name}} {{.Replicas}}").lines)
        replicas = [row[1].split("/") for row in rows if row[0] not in ("oracle_migrate", "oracle_retry")]
        return all(running == wanted for running, wanted in replicas) and super().is_steady()

    def name_addresses(self, containers):
        names = super().name_addresses(containers)
        for service in self.api("service", "inspect", *self.api("service ls --quiet").lines).json:
            for virtual in service["Endpoint"].get("VirtualIPs") or ():
                names[virtual["Addr"].partition("/")[0]] = service["Spec"]["Name"].replace("oracle_", "virtual-")
        return names
