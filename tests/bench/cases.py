"""The benchmark cases. Each runs once per turn and system, and records named results that the report compares.

A time starts just before the request or the fault. It ends when the API shows the result (for removals: when the
engines do). Both systems are polled every 20 ms.
"""

from __future__ import annotations

import asyncio
import statistics
from collections.abc import Callable, Coroutine
from typing import Any

from tests.support.apiclient import Api, ApiError, Unanswered

from . import rate
from .accidents import agent_start, crash, cut_link, lost_host, lost_leader
from .report import ENGINES_ALONE
from .rest import comes_to_rest
from .services import IMAGE, Record, change, drop_network, now, remove, runs, spec, tasks
from .systems import OURS, Stage, until
from .updates import updates

Case = Callable[[Stage, Record], Coroutine[Any, Any, None]]
CLIENTS = ((1, 300), (8, 1000), (64, 1000))  # (clients at once, services created)
MANY = 100
PAUSE = 1.0  # seconds in which the previous host sets up or removes its networks, on the same cores
SELDOM = 0.2  # seconds between polls of long lists; faster polling would take a core from the measured system


async def worker_joins(stage: Stage, record: Record) -> None:
    """Form a new cluster with one manager."""
    record("swarm init", await new_cluster(stage))
    await join_others(stage, record, "Worker")


async def manager_joins(stage: Stage, record: Record) -> None:
    """Form a new cluster with three managers."""
    await new_cluster(stage)
    await join_others(stage, record, "Manager")


async def new_cluster(stage: Stage) -> float:
    """Replace the hosts' cluster with one of the first host alone. Returns the seconds of its creation."""
    await stage.dissolve()
    await asyncio.sleep(PAUSE)
    started = now()
    await stage.init()
    return now() - started


async def join_others(stage: Stage, record: Record, role: str) -> None:
    token = (await stage.tokens())[role]
    for host in stage.hosts[1:]:
        await asyncio.sleep(PAUSE)
        started = now()
        await stage.join(host, token)
        record(f"join, {role.lower()}", now() - started)
    await stage.settle()


async def attempt(stage: Stage, record: Record, case: Case) -> bool:
    """Run a case and return whether it succeeded. Remove all services, so that they do not affect the next case."""
    succeeded = True
    try:
        await case(stage, record)
    except (ApiError, Unanswered, TimeoutError, AssertionError, RuntimeError, OSError) as error:
        print(f"    {stage.system.name}: {case.__name__} failed: {error!r}", flush=True)
        succeeded = False
    for service in await stage.first.get("/services"):
        await remove(stage, service["Spec"]["Name"])
    return succeeded


async def idle(stage: Stage, record: Record) -> None:
    """Measure the control plane's CPU and memory on a manager and a worker, with one small idle service."""
    await at_rest(stage, record, {"manager": stage.hosts[0].name, "worker": stage.hosts[1].name})


async def idle_leader(stage: Stage, record: Record) -> None:
    """Measure the same as `idle` on the leader of three managers."""
    await at_rest(stage, record, {"leader of three": stage.hosts[0].name})


async def at_rest(stage: Stage, record: Record, roles: dict[str, str]) -> None:
    await stage.first.post("/services/create", spec("rest", 3))
    await runs(stage, "rest", 3)
    await asyncio.sleep(5)
    seconds = 20.0
    before = {name: usage(stage, name) for name in roles.values()}
    await asyncio.sleep(seconds)
    for role, name in roles.items():
        (cpu, _), (later, memory) = before[name], usage(stage, name)
        what = "agent" if stage.system is OURS else "dockerd"
        record(f"idle processor, {role} ({what})", 100 * (later - cpu) / seconds)
        record(f"idle memory, {role} ({what})", memory)
    await remove(stage, "rest")


def usage(stage: Stage, name: str) -> tuple[float, float]:
    """The CPU seconds used so far and the resident MiB of the control plane's process on a host."""
    script = (
        f"pid=$(systemctl show --property MainPID --value {stage.system.unit}); "
        "cut -d')' -f2 /proc/$pid/stat; grep VmRSS /proc/$pid/status; getconf CLK_TCK"
    )
    stat, rss, tick = stage.lab.host(name).exec(script).lines
    fields = stat.split()
    return (int(fields[11]) + int(fields[12])) / int(tick), int(rss.split()[1]) / 1024


async def creates(stage: Stage, record: Record) -> None:
    for count in (1, 3, 10, 30):
        started = now()
        await stage.first.post("/services/create", spec("web", count))
        await runs(stage, "web", count)
        record(f"create {count}, all RUNNING", now() - started)
        started = now()
        await remove(stage, "web")
        if count in (1, 30):
            record(f"remove {count}, containers gone", now() - started)
    await engines_alone(stage, record, 30)


async def engines_alone(stage: Stage, record: Record, count: int) -> None:
    """Start and remove the same containers on the same hosts, concurrently and directly through the engines' API.

    No control plane can be faster than this.
    """

    async def run(engine: Api, number: int) -> None:
        made = await engine.post(f"/containers/create?name=alone{number}", {"Image": IMAGE})
        await engine.post(f"/containers/{made['Id']}/start")

    async def end(engine: Api, number: int) -> None:
        await engine.post(f"/containers/alone{number}/stop")
        await engine.delete(f"/containers/alone{number}?v=1")  # with its volume, like a task

    engines = list(stage.engines.values())
    await comes_to_rest()  # a system still works after the containers of its tasks are gone
    started = now()
    await asyncio.gather(*(run(engines[number % len(engines)], number) for number in range(count)))
    record(f"{count} containers by the {ENGINES_ALONE}, running", now() - started)
    started = now()
    await asyncio.gather(*(end(engines[number % len(engines)], number) for number in range(count)))
    record(f"{count} containers by the {ENGINES_ALONE}, gone", now() - started)


async def scaling(stage: Stage, record: Record) -> None:
    await stage.first.post("/services/create", spec("web", 3))
    await runs(stage, "web", 3)
    started = now()
    await change(stage, "web", lambda wanted: wanted["Mode"]["Replicated"].update(Replicas=10))
    await runs(stage, "web", 10)
    record("scale 3 → 10 RUNNING", now() - started)
    started = now()
    await change(stage, "web", lambda wanted: wanted["Mode"]["Replicated"].update(Replicas=3))

    async def three_left() -> bool:
        return len(await containers_running(stage, "web")) == 3

    await until(three_left)
    record("scale 10 → 3, containers stopped", now() - started)


async def containers_running(stage: Stage, name: str) -> list[str]:
    found = []
    for engine in stage.engines.values():
        for each_one in await engine.get("/containers/json"):
            if each_one["Labels"].get("com.docker.swarm.service.name") == name:
                found.append(each_one["Id"])
    return found


async def overlay(stage: Stage, record: Record) -> None:
    await stage.first.post("/networks/create", {"Name": "net", "Driver": "overlay"})
    for count in (1, 10, 30):
        started = now()
        await stage.first.post("/services/create", spec("web", count, network="net"))
        await runs(stage, "web", count)
        record(f"create {count} on an overlay, all RUNNING", now() - started)
        started = now()
        await remove(stage, "web")
        if count in (1, 30):
            record(f"remove {count} on an overlay, containers gone", now() - started)
    await drop_network(stage, "net")


async def name_on_another_host(stage: Stage, record: Record) -> None:
    """Measure the time from creating a service on one host until a container on another host resolves its name."""
    await stage.first.post("/networks/create", {"Name": "names", "Driver": "overlay"})
    asking, asked = stage.hosts[1].name, stage.hosts[2].name
    client = spec("asker", 1, network="names")
    client["TaskTemplate"]["ContainerSpec"] = {
        "Image": "alpine:latest",
        "Command": ["sleep", "1d"],
        "StopGracePeriod": 0,
    }
    client["TaskTemplate"]["Placement"] = {"Constraints": [f"node.hostname=={asking}"]}
    await stage.first.post("/services/create", client)
    await runs(stage, "asker", 1)
    container = (await tasks(stage, "asker"))[0]["Status"]["ContainerStatus"]["ContainerID"]
    for number in range(3):
        wanted = spec(f"named{number}", 1, network="names")
        wanted["TaskTemplate"]["Placement"] = {"Constraints": [f"node.hostname=={asked}"]}
        # An unanswered query must not delay the next one. busybox's `timeout` supports only whole seconds.
        ask = f"nslookup named{number} 127.0.0.11 >/dev/null 2>&1 & asked=$!"
        loop = f"while :; do {ask}; (sleep 0.2; kill $asked) 2>/dev/null & wait $asked && exit 0; sleep 0.02; done"
        started = now()
        await stage.first.post("/services/create", wanted)
        answer = await asyncio.to_thread(
            stage.lab.host(asking).engine, "exec", container, "timeout", "60", "sh", "-c", loop, check=False, timeout=90
        )
        assert answer.code == 0, answer.err
        record("service created → its name answers on another host", now() - started)
    for name in ("asker", "named0", "named1", "named2"):
        await remove(stage, name)
    await drop_network(stage, "names")


async def hundred_services(stage: Stage, record: Record) -> None:
    names = [f"many{number}" for number in range(MANY)]
    started = now()
    for name in names:
        await stage.first.post("/services/create", spec(name, 1))

    async def all_run() -> bool:
        found = await stage.first.get("/tasks")
        return sum(t["Status"]["State"] == "running" and t["DesiredState"] == "running" for t in found) >= MANY

    await until(all_run, every=SELDOM)
    record(f"{MANY} services of 1, all RUNNING", now() - started)
    await asyncio.sleep(1)
    ids = [service["ID"] for service in await stage.first.get("/services")]
    for label, path in (
        ("GET /services", "/services"),
        ("GET /services?status=true", "/services?status=true"),
        ("GET /tasks", "/tasks"),
        ("GET /nodes", "/nodes"),
        ("GET /services/ID", f"/services/{ids[0]}"),
        ("GET /info", "/info"),
    ):
        record(f"{label} at {MANY} services", await latency(stage, path))
    started = now()
    for name in names:
        await stage.first.delete(f"/services/{name}")

    async def none_left() -> bool:
        return not await any_containers(stage)

    await until(none_left, every=SELDOM)
    record(f"{MANY} services of 1 removed, containers gone", now() - started)
    await engines_alone(stage, record, MANY)


async def thousand_services(stage: Stage, record: Record) -> None:
    """Measure reads with 1,000 services and 1,000 tasks. The tasks stay pending because no host matches."""
    names = [f"waits{number}" for number in range(1000)]
    nowhere = {"Constraints": ["node.labels.nowhere==true"]}
    for name in names:
        wanted = spec(name, 1)
        wanted["TaskTemplate"]["Placement"] = nowhere
        await stage.first.post("/services/create", wanted)

    async def all_wait() -> bool:
        found = await stage.first.get("/tasks")
        return sum(task["Status"]["State"] == "pending" for task in found) == len(names)

    await until(all_wait)
    await asyncio.sleep(1)
    socket = stage.hosts[0].socket(stage.system.socket)
    for path in ("/services", "/services?status=true", "/tasks", "/nodes", "/info"):
        record(f"GET {path} at 1000 services", await rate.latency(socket, path))
    await rate.remove_all(socket, names)


async def any_containers(stage: Stage) -> bool:
    return any([await engine.get("/containers/json?all=1") for engine in stage.engines.values()])


async def latency(stage: Stage, path: str, host: str = "", samples: int = 50) -> float:
    """The median latency of sequential requests from one client, in milliseconds."""
    api = stage.apis[host] if host else stage.first
    taken = []
    for _ in range(samples):
        started = now()
        await api.get(path)
        taken.append(1000 * (now() - started))
    return statistics.median(taken)


async def rates_of_one(stage: Stage, record: Record) -> None:
    await rates(stage, record, "1 manager")


async def rates_of_three(stage: Stage, record: Record) -> None:
    await rates(stage, record, "3 managers")


async def rates(stage: Stage, record: Record, managers: str) -> None:
    socket = stage.hosts[0].socket(stage.system.socket)
    for clients, total in CLIENTS:
        figure, names = await rate.creates_per_second(socket, f"rate{clients}", clients, total)
        record(f"creates per second, {managers}, {clients} at once", figure)
        figure = await rate.remove_all(socket, names)
    record(f"removals per second, {managers}, 8 at once", figure)


async def follower_reads(stage: Stage, record: Record) -> None:
    for number in range(MANY):
        await stage.first.post("/services/create", spec(f"many{number}", 0))
    record(f"GET /services at {MANY} services, of a follower", await latency(stage, "/services", stage.hosts[1].name))


ONE_MANAGER: tuple[Case, ...] = (
    worker_joins,
    idle,
    creates,
    scaling,
    crash,
    updates,
    overlay,
    name_on_another_host,
    hundred_services,
    thousand_services,
    rates_of_one,
    lost_host,
    cut_link,
    agent_start,
)
THREE_MANAGERS: tuple[Case, ...] = (manager_joins, idle_leader, follower_reads, rates_of_three, lost_leader)
