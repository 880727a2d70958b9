"""The router beside Traefik and a minimal HAProxy on one lab cluster: requests, new TLS connections, memory, and the
time until a new route answers.

    python -m tests.bench.router [--rounds 5] [--seconds 8] [--routes 1000]

All proxies run on host1, present the same ECDSA certificate, and reach the same two tasks on host2 through an overlay
network. The tasks are HAProxy too and answer with 1 kB, so that they do not limit the result. The minimal HAProxy, the
*limit*, has no routes and no rules.

The proxies take turns of one second. Each figure is a median, and each ratio is the median of the turns' ratios, so a
change of the machine's speed cancels out. Compare the ratios to the limit to see what more routes cost.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import shutil
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPSConnection
from pathlib import Path

from tests.support import programs
from tests.support.clusterkit import cluster, outside, with_agents
from tests.support.labkit import Host, Lab, run
from tests.support.router_rig import unverified
from tests.support.routers import routers
from tests.support.waiting import eventually

PORTS = {"router": 443, "Traefik": 8443, "limit": 9443}
ROUTING = ("router", "Traefik")
PROCESSES = {
    "router": "-f '^/usr/sbin/haproxy.*swarm-router'",
    "Traefik": "-x traefik",
    "limit": "-f '^/usr/sbin/haproxy.*limit.cfg'",
}
CERTIFICATE = "/run/swarm-router/certificates/placeholder.pem"
LIMIT = f"""\
global
  maxconn 400
listen web
  mode http
  timeout connect 2s
  timeout client 1m
  timeout server 1m
  balance roundrobin
  bind :{PORTS["limit"]} ssl crt {CERTIFICATE} alpn h2,http/1.1
"""
TRAEFIK_TLS = "tls: {stores: {default: {defaultCertificate: {certFile: /site.pem, keyFile: /site.pem}}}}"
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
        first.docker("config create tls.yml -", stdin=TRAEFIK_TLS)
        eventually(lambda: first.exec(f"ls {CERTIFICATE}").out)
        first.docker(
            "service create --detach --name traefik --network front --constraint node.hostname==host1 "
            f"--publish mode=host,published={PORTS['Traefik']},target=443 --entrypoint /traefik "
            "--mount type=bind,src=/opt/traefik,dst=/traefik "
            "--mount type=bind,src=/run/docker.sock,dst=/var/run/docker.sock "
            f"--mount type=bind,src={CERTIFICATE},dst=/site.pem --config tls.yml "
            "whoami --providers.file.filename=/tls.yml --entrypoints.web.address=:443 "
            "--entrypoints.web.http.tls=true "
            "--providers.swarm.exposedbydefault=false --global.checknewversion=false"
        )
        yield
    finally:
        copy.unlink()


@contextlib.contextmanager
def limit(first: Host) -> Iterator[None]:
    def tasks() -> list[str]:
        found = re.findall(r"server \S+ \S+:80 source \S+", first.exec("cat /run/swarm-router/haproxy.cfg").out)
        return found if len(found) == 2 else []

    first.exec("cat > /run/limit.cfg", stdin=LIMIT + "".join(f"  {line}\n" for line in eventually(tasks)))
    first.exec("systemd-run --quiet --collect --unit=limit /usr/sbin/haproxy -f /run/limit.cfg")
    try:
        yield
    finally:
        first.exec("systemctl stop limit; rm /run/limit.cfg")


def answer(address: str, proxy: str, name: str) -> bytes:
    """The body for one request on a new connection, with a full handshake."""
    with contextlib.closing(HTTPSConnection(address, PORTS[proxy], timeout=5, context=unverified())) as connection:
        connection.request("GET", "/", headers={"Host": name})
        response = connection.getresponse()
        assert response.status == 200, response.status
        return response.read()


def first_answer(first: Host, proxy: str, name: str) -> tuple[float, bytes]:
    """When the proxy first answers for the name with status 200, and the body."""
    body = eventually(lambda: answer(first.address, proxy, name), timeout=180, every=0.03)
    return time.time(), body


def kept_alive(address: str, proxy: str) -> tuple[int, float]:
    """The number and the rate of requests in one turn."""
    wrk = str(programs.from_debian("wrk", "usr/bin/wrk", "bookworm"))
    told = run([wrk, "-t1", "-c32", "-d1", "-H", "Host: fast.test", f"https://{address}:{PORTS[proxy]}/"])
    assert "Non-2xx" not in told.out, told
    return int(re.findall(r"(\d+) requests in", told.out)[0]), float(re.findall(r"Requests/sec:\s*(\S+)", told.out)[0])


def new_connections(address: str, proxy: str, count: int = 400) -> tuple[int, float]:
    """The same for new connections. wrk would resume its TLS sessions."""
    start = time.monotonic()
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: answer(address, proxy, "fast.test"), range(count)))
    return count, count / (time.monotonic() - start)


def processes(first: Host, proxy: str) -> list[Path]:
    """The folders of the proxy's processes in the host's /proc."""
    return [Path(*first.socket().parts[:4], "proc", pid) for pid in first.exec(f"pgrep {PROCESSES[proxy]}").lines]


def processor_seconds(folders: list[Path]) -> float:
    fields = [(folder / "stat").read_text().rpartition(")")[2].split() for folder in folders]
    return sum(int(one[11]) + int(one[12]) for one in fields) / os.sysconf("SC_CLK_TCK")


def megabytes(folders: list[Path]) -> float:
    """The proportional set size."""
    return sum(int(re.findall(r"Pss:\s*(\d+)", (one / "smaps_rollup").read_text())[0]) for one in folders) / 1000


def show(title: str, values: dict[str, list[float]]) -> None:
    def ratio(peer: str) -> str:
        ratios = sorted(ours / theirs for ours, theirs in zip(values["router"], values[peer], strict=True))
        quarter = len(ratios) // 4
        middle_half = f" ({ratios[quarter]:.2f} to {ratios[-1 - quarter]:.2f})" if quarter else ""
        return f"{statistics.median(ratios):.2f}{middle_half}"

    cells = [f"{statistics.median(values[proxy]):,.1f}" if proxy in values else "" for proxy in PORTS]
    cells += [ratio(peer) if peer in values else "" for peer in ("Traefik", "limit")]
    print(f"| {title} | {' | '.join(cells)} |", flush=True)


def under_load(first: Host, routes: str, turns: int) -> None:
    folders = {proxy: processes(first, proxy) for proxy in PORTS}
    for unit, load, count in (("request", kept_alive, turns), ("new connection", new_connections, turns // 3 + 1)):
        rates: dict[str, list[float]] = {proxy: [] for proxy in PORTS}
        costs: dict[str, list[float]] = {proxy: [] for proxy in PORTS}
        for turn in range(count):
            for proxy in ("Traefik", "router", "limit")[:: -1 if turn % 2 else 1]:
                before = processor_seconds(folders[proxy])
                done, rate = load(first.address, proxy)
                rates[proxy].append(rate)
                costs[proxy].append(1e6 * (processor_seconds(folders[proxy]) - before) / done)
        show(f"{unit.capitalize()}s a second, {routes}", rates)
        show(f"Processor time for a {unit} in µs, {routes}", costs)
    show(f"Memory in MB, {routes}", {proxy: [megabytes(folders[proxy])] for proxy in PORTS})


def new_routes(first: Host, rounds: int) -> None:
    delays: dict[str, list[float]] = {proxy: [] for proxy in ROUTING}
    for number in range(rounds):
        name = f"new{number}"
        with ThreadPoolExecutor() as pool:
            answers = {proxy: pool.submit(first_answer, first, proxy, f"{name}.test") for proxy in ROUTING}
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
    for proxy in ROUTING:
        first_answer(first, proxy, names[-1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=8, help="of load in each round")
    parser.add_argument("--routes", type=int, default=1000)
    options = parser.parse_args()
    lab = with_agents(Lab.up())
    first = cluster(lab)
    try:
        first.docker("network create --driver overlay front")
        start_backend(first)
        with routers(first, [first]), traefik(first), limit(first):
            for proxy in PORTS:
                first_answer(first, proxy, "fast.test")
            print("| | Router | Traefik | Limit | To Traefik (middle half) | To the limit |\n" + "| --- " * 6 + "|")
            under_load(first, "1 route", options.rounds * options.seconds)
            new_routes(first, options.rounds)
            add_routes(first, options.routes)
            under_load(first, f"{options.routes:,} routes", options.rounds * options.seconds)
            print(f"\nLoad of the machine: {os.getloadavg()[1]:.1f}")
    finally:
        outside(lab)


if __name__ == "__main__":
    main()
