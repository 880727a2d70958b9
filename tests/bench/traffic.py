"""How fast packets travel: raw TCP, DNS queries, and requests to a web server.

The client is on the second host and the servers are on the third. Mesh traffic enters at the first host, which has no
server. Swarm has no VIPs and no mesh on a kernel without IPVS.

The speed of a shared machine changes by a third within minutes. So measurements are short and alternate, also between
two clusters.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from tests.support.labkit import Host, Result

from . import web
from .services import Record, drop_network, remove, runs, spec, tasks
from .systems import OURS, Stage

SPEED, DNS = ((Path(__file__).parent / name).read_text() for name in ("speed.py", "dns.py"))
PORT, HOST_PORT, PUBLISHED = 9000, 9001, 9100
TURNS = 15
SECONDS = "0.2"
MEASURES = {"stream": "throughput", "connect": "connects per second", "latency": "latency"}
NETWORK = "speed"

Run = Callable[..., Result]
"""Runs a program on a host or in a container."""

Probes = dict[str, Callable[[], dict[str, float]]]
"""Measurements by name. Each returns the figures of one or more rows."""


async def throughput(stage: Stage, record: Record) -> None:
    """Raw TCP and DNS of one cluster."""
    await in_turns(packet_probes, [(stage, record)], turns=7)


async def in_turns(
    prepare: Callable[[Stage], AsyncIterator[Probes]], clusters: Sequence[tuple[Stage, Record]], turns: int = TURNS
) -> None:
    """Run each probe on all clusters back to back, `turns` times."""
    async with contextlib.AsyncExitStack() as stack:
        ready = []
        for stage, record in clusters:
            await stack.enter_async_context(_network(stage))
            ready.append((await stack.enter_async_context(contextlib.asynccontextmanager(prepare)(stage)), record))
        names = dict.fromkeys(name for probes, _ in ready for name in probes)
        for _ in range(turns):
            for name in names:
                for probes, record in ready:
                    for case, value in (await asyncio.to_thread(probes.get(name, dict))).items():
                        record(case, value)
            ready.reverse()


async def packet_probes(stage: Stage) -> AsyncIterator[Probes]:
    """Throughput, connections and latency on each path, and queries for a service's name."""
    entry, here, there = stage.hosts
    serve = ["python3", "-c", SPEED, "serve"]
    inside = await _client(stage, here, "whoami:latest")
    await _service(stage, "server", there, "whoami:latest", [*serve, str(PORT)], ports=(PUBLISHED, PORT))
    paths = {
        "host to host": (here.exec, there.address, HOST_PORT),
        "task to task on another host": (inside, await _address(stage, "server"), PORT),
    }
    if _balances(stage):
        paths["task to VIP, on another host"] = (inside, await _vip(stage, "server"), PORT)
        paths["through the mesh, by a third host"] = (here.exec, entry.address, PUBLISHED)
    probes: Probes = {"names": partial(_names, inside)}
    for verb, what in MEASURES.items():
        probes |= {f"{what}, {path}": partial(_speed, f"{what}, {path}", verb, *how) for path, how in paths.items()}
    with _on_host(there, "whoami:latest", [*serve, str(HOST_PORT)]):
        yield probes


async def web_probes(stage: Stage) -> AsyncIterator[Probes]:
    """Requests to nginx on each path, with and without keep-alive."""
    entry, here, there = stage.hosts
    for host in (here, there):
        web.load_image(host)
    inside = await _client(stage, here, web.IMAGE)
    with _on_host(there, web.IMAGE, web.SERVE), _on_host(here, web.IMAGE, ["sleep", "1d"]) as outside:
        paths = {"host to host": (outside, f"{there.address}:{web.PORT}")}
        for count, label in ((1, "1 task"), (6, "6 tasks")) if _balances(stage) else ():
            name, port = f"web{count}", PUBLISHED + count
            await _service(stage, name, there, web.IMAGE, web.SERVE, replicas=count, ports=(port, web.PORT))
            paths[f"published port, {label}"] = (outside, f"{entry.address}:{port}")
            paths[f"VIP, {label}"] = (inside, f"{await _vip(stage, name)}:{web.PORT}")
        yield {
            f"{path} {keep_alive}": partial(web.measure, path, *how, keep_alive=keep_alive)
            for keep_alive in (True, False)
            for path, how in paths.items()
        }


async def create_network(stage: Stage) -> None:
    await stage.first.post("/networks/create", {"Name": NETWORK, "Driver": "overlay"})


def _speed(case: str, verb: str, run: Run, address: str, port: int) -> dict[str, float]:
    return {case: float(run("python3", "-c", SPEED, verb, address, str(port), SECONDS).out)}


def _names(run: Run) -> dict[str, float]:
    """Ask the first server in the container's resolv.conf, as the C library does."""
    server = next(line.split()[1] for line in run("cat", "/etc/resolv.conf").lines if line.startswith("nameserver"))
    found = json.loads(run("python3", "-c", DNS, "ask", "--json", "--seconds", SECONDS, server, "53", "server").out)
    return {"names per second": found["rate"], "latency of a name": 1e6 * found["median"]}


def _balances(stage: Stage) -> bool:
    return stage.system is OURS or stage.hosts[0].exec("test -e /proc/net/ip_vs", check=False).code == 0


@contextlib.asynccontextmanager
async def _network(stage: Stage) -> AsyncIterator[None]:
    await create_network(stage)
    yield
    for service in await stage.first.get("/services"):
        await remove(stage, service["Spec"]["Name"])
    await drop_network(stage, NETWORK)


@contextlib.contextmanager
def _on_host(host: Host, image: str, command: list[str]) -> Iterator[Run]:
    """A container on the host's own network."""
    container = host.engine("run", "--detach", "--network", "host", image, *command).out
    try:
        yield partial(host.engine, "exec", container)
    finally:
        host.engine("rm", "--force", container)


async def _service(
    stage: Stage,
    name: str,
    host: Host,
    image: str,
    command: list[str],
    *,
    replicas: int = 1,
    ports: tuple[int, int] | None = None,
) -> None:
    """Run a service on one host. `ports` is the published port and its target port."""
    wanted = spec(name, replicas, network=NETWORK)
    if ports and _balances(stage):
        wanted["EndpointSpec"] = {"Ports": [{"Protocol": "tcp", "PublishedPort": ports[0], "TargetPort": ports[1]}]}
    wanted["TaskTemplate"]["ContainerSpec"] = {"Image": image, "Command": command, "StopGracePeriod": 0}
    wanted["TaskTemplate"]["Placement"] = {"Constraints": [f"node.hostname=={host.name}"]}
    await stage.first.post("/services/create", wanted)
    await runs(stage, name, replicas, timeout=600, every=0.5)


async def _client(stage: Stage, host: Host, image: str) -> Run:
    await _service(stage, "client", host, image, ["sleep", "1d"])
    [task] = await tasks(stage, "client")
    return partial(host.engine, "exec", task["Status"]["ContainerStatus"]["ContainerID"])


async def _address(stage: Stage, service: str) -> str:
    [task] = await tasks(stage, service)
    [place] = [one for one in task["NetworksAttachments"] if one["Network"]["Spec"]["Name"] == NETWORK]
    return place["Addresses"][0].partition("/")[0]


async def _vip(stage: Stage, service: str) -> str:
    found = await stage.first.get(f"/services/{service}")
    [network] = found["Spec"]["TaskTemplate"]["Networks"]
    [vip] = [one["Addr"] for one in found["Endpoint"]["VirtualIPs"] if one["NetworkID"] == network["Target"]]
    return vip.partition("/")[0]
