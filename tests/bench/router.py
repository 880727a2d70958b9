"""The router beside Traefik on one lab cluster: throughput with TLS, memory, and the time until a new route answers.

    python -m tests.bench.router [--rounds 5] [--seconds 10] [--routes 1000]

Both proxies run on host1 and reach the same two tasks on host2 through an overlay network. The tasks are HAProxy too
and answer with 1 kB, so that they do not limit the result. The proxies take turns, and each figure is a median.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import shutil
import ssl
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPSConnection
from pathlib import Path

from tests.support import programs
from tests.support.clusterkit import cluster, outside, with_agents
from tests.support.labkit import Host, Lab, run
from tests.support.routers import routers
from tests.support.waiting import eventually

PORTS = {"router": 443, "Traefik": 8443}
PROCESSES = {"router": "haproxy", "Traefik": "traefik"}
NAMES_PER_SERVICE = 100
BACKEND = f"""\
global
  maxconn 1000
frontend answers
  mode http
  timeout client 1m
  bind :80
  http-request return status 200 content-type text/plain string {"x" * 1024}
"""


def create(first: Host, name: str, hosts: list[str], *options: str, command: tuple[str, ...] = ()) -> None:
    """Create a service with the same routes in both proxies."""
    labels = [f"swarm.http.host={','.join(hosts)}", "traefik.enable=true"]
    labels.append(f"traefik.http.services.{name}.loadbalancer.server.port=80")
    labels += [f"traefik.http.routers.{name}-{index}.rule=Host(`{host}`)" for index, host in enumerate(hosts)]
    placed = ["--network", "front", "--constraint", "node.hostname==host2", *(f"--label={one}" for one in labels)]
    first.docker("service", "create", "--detach", "--name", name, *placed, *options, "whoami", *command)


def start_backend(first: Host) -> None:
    first.docker("config create backend -", stdin=BACKEND)
    libraries = f"/host/lib/{os.uname().machine}-linux-gnu"
    loader = Path(first.exec("ls /usr/lib/*-linux-gnu/ld-linux*").out).name
    options = ["--replicas=2", "--config=backend", "--mount=type=bind,src=/usr,dst=/host,readonly"]
    command = ("--library-path", libraries, "/host/sbin/haproxy", "-f", "/backend")
    create(first, "fast", ["fast.test"], *options, f"--entrypoint={libraries}/{loader}", command=command)


@contextlib.contextmanager
def traefik(first: Host) -> Iterator[None]:
    """Traefik with its default settings, as a service with a port in host mode."""
    copy = Path(*first.socket().parts[:4]) / "opt/traefik"
    shutil.copy(programs.traefik(), copy)
    try:
        first.docker(
            "service create --detach --name traefik --network front --constraint node.hostname==host1 "
            f"--publish mode=host,published={PORTS['Traefik']},target=443 --entrypoint /traefik "
            "--mount type=bind,src=/opt/traefik,dst=/traefik "
            "--mount type=bind,src=/run/docker.sock,dst=/var/run/docker.sock "
            "whoami --entrypoints.web.address=:443 --entrypoints.web.http.tls=true "
            "--providers.swarm.exposedbydefault=false --global.checknewversion=false"
        )
        yield
    finally:
        copy.unlink()


def first_answer(first: Host, proxy: str, name: str) -> tuple[float, bytes]:
    """When the proxy first answers for the name with status 200, and the body."""
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE

    def answer() -> bytes:
        with contextlib.closing(HTTPSConnection(first.address, PORTS[proxy], timeout=5, context=trust)) as connection:
            connection.request("GET", "/", headers={"Host": name})
            response = connection.getresponse()
            assert response.status == 200, response.status
            return response.read()

    body = eventually(answer, timeout=180, every=0.03)
    return time.time(), body


def rate(first: Host, proxy: str, seconds: int) -> float:
    wrk = str(programs.from_debian("wrk", "usr/bin/wrk", "bookworm"))
    told = run(
        [wrk, "-t1", "-c32", f"-d{seconds}", "-H", "Host: fast.test", f"https://{first.address}:{PORTS[proxy]}/"]
    )
    assert "Non-2xx" not in told.out, told
    return float(re.findall(r"Requests/sec:\s*(\S+)", told.out)[0])


def megabytes(first: Host, proxy: str) -> float:
    """The proportional set size of the proxy's processes."""
    sizes = first.exec(f"for pid in $(pgrep -x {PROCESSES[proxy]}); do grep ^Pss: /proc/$pid/smaps_rollup; done").lines
    return sum(int(line.split()[1]) for line in sizes) / 1000


def show(title: str, values: dict[str, list[float]]) -> None:
    medians = {proxy: statistics.median(found) for proxy, found in values.items()}
    cells = [f"{medians[proxy]:,.1f} ({min(found):,.1f} to {max(found):,.1f})" for proxy, found in values.items()]
    print(f"| {title} | {' | '.join(cells)} | {medians['router'] / medians['Traefik']:.2f} |", flush=True)


def under_load(first: Host, routes: str, rounds: int, seconds: int) -> None:
    rates: dict[str, list[float]] = {proxy: [] for proxy in PORTS}
    for _ in range(rounds):
        for proxy, found in rates.items():
            found.append(rate(first, proxy, seconds))
    show(f"Requests a second, {routes}", rates)
    show(f"Memory in MB, {routes}", {proxy: [megabytes(first, proxy)] for proxy in PORTS})


def new_routes(first: Host, rounds: int) -> None:
    delays: dict[str, list[float]] = {proxy: [] for proxy in PORTS}
    for number in range(rounds):
        name = f"new{number}"
        with ThreadPoolExecutor() as pool:
            answers = {proxy: pool.submit(first_answer, first, proxy, f"{name}.test") for proxy in PORTS}
            create(first, name, [f"{name}.test"])
        for proxy, answer in answers.items():
            when, body = answer.result()
            delays[proxy].append(1000 * (when - json.loads(body)["started"]))
        first.docker("service", "rm", name)
        time.sleep(15 * (number + 1) / (rounds + 1))  # meet Traefik's polling at different moments
    show("Milliseconds from a new task's start to its first answer", delays)


def add_routes(first: Host, count: int) -> None:
    """Add routes, and wait until the router has their certificates and both proxies answer for them."""
    names = [f"site{number}.test" for number in range(1, count)]
    for start in range(0, len(names), NAMES_PER_SERVICE):
        create(first, f"many{start}", names[start : start + NAMES_PER_SERVICE])
    eventually(lambda: int(first.exec("wc -l < /run/swarm-router/certificates/list").out) > count, 300, every=2)
    for proxy in PORTS:
        first_answer(first, proxy, names[-1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=10, help="of load in each round")
    parser.add_argument("--routes", type=int, default=1000)
    options = parser.parse_args()
    lab = with_agents(Lab.up())
    first = cluster(lab)
    try:
        first.docker("network create --driver overlay front")
        with routers(first, [first]), traefik(first):
            start_backend(first)
            for proxy in PORTS:
                first_answer(first, proxy, "fast.test")
            print("| | Router | Traefik | Ratio |\n| --- | --- | --- | --- |")
            under_load(first, "1 route", options.rounds, options.seconds)
            new_routes(first, options.rounds)
            add_routes(first, options.routes)
            under_load(first, f"{options.routes:,} routes", options.rounds, options.seconds)
            print(f"\nLoad of the machine: {os.getloadavg()[1]:.1f}")
    finally:
        outside(lab)


if __name__ == "__main__":
    main()
