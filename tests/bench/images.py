"""Measures how long a new image takes to run on many hosts, with image sharing, a registry and a plain copy.

    python -m tests.bench.images [--megabytes 1000] [--hosts 2 5 10] [--mbit 100]

One host builds the image. Then a service with one task per host is created. This runs twice for each number of hosts:
with host-to-host sharing, and with a push to Debian's docker-registry. The plain copy sends the same bytes once to a
file on another host.

All lab hosts share one machine's CPUs and disk, so ten hosts cause ten times the work. Only ratios within one run are
meaningful. With `--mbit`, the links are the bottleneck, as they are between separate machines.
"""

from __future__ import annotations

import argparse
import subprocess
import time
from collections.abc import Callable

from tests.support import labkit
from tests.support.clusterkit import cluster, running, with_agents
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

COPY_PORT = 5999
PATIENCE = 1800
REGISTRY = "registry.lab:5000"
_SEND = f"""import socket, sys
s = socket.create_connection((sys.argv[1], {COPY_PORT}))
s.sendfile(open("/tmp/build/blob", "rb")); s.shutdown(socket.SHUT_WR); s.recv(1)"""
_RECEIVE = f"""import socket
l = socket.create_server(("", {COPY_PORT})); print("ready", flush=True); c, _ = l.accept()
with open("/tmp/copy", "wb") as f:
    while d := c.recv(1 << 20): f.write(d)
c.close()"""


def seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def processor(lab: Lab, unit: str) -> float:
    """The CPU seconds that this unit's main process and its finished children have used on all hosts."""
    script = f"cut -d')' -f2 /proc/$(systemctl show --property MainPID --value {unit})/stat; getconf CLK_TCK"
    found = [host.exec(script).lines for host in lab]
    return sum(sum(map(int, fields.split()[11:15])) / int(tick) for fields, tick in found)


def cost(lab: Lab, work: Callable[[], object]) -> tuple[float, float, float]:
    """Seconds until the work is done, and the processor seconds that all agents and all engines use for it."""
    agents, engines = processor(lab, "swarm-agent"), processor(lab, "docker")
    took = seconds(work)
    return took, processor(lab, "swarm-agent") - agents, processor(lab, "docker") - engines


def slow_links(lab: Lab, mbit: int) -> None:
    """Limit the send rate of each host and of the registry, as if each had its own network card."""
    shape = f"tc qdisc replace dev eth0 root tbf rate {mbit}mbit burst 256kb latency 50ms"
    for name in (*lab.hosts, "registry"):
        process = labkit.hosts.machine(lab.home, name).pid
        subprocess.run(["nsenter", f"--net=/proc/{process}/ns/net", *shape.split()], check=True)


def build(host: Host, tag: str, megabytes: int, more: int = 0) -> None:
    """Build an image with one layer of random bytes. With `more`, reuse that layer and add `more` MB on top."""
    steps = [f"head -c {megabytes}000000 /dev/urandom > blob"] if not more else []
    steps += [f"head -c {more}000000 /dev/urandom > change" if more else "echo > change"]
    lines = r"FROM alpine\nCOPY blob /blob\nCOPY change /change\nCMD [\"sleep\", \"1d\"]\n"
    steps += [f'printf "{lines}" > Dockerfile', f"docker build -q -t {tag} ."]
    host.exec(f"mkdir -p /tmp/build && cd /tmp/build && {' && '.join(steps)}", timeout=PATIENCE)


def copy(source: Host, target: Host) -> None:
    """Send the layer's bytes to a file on another host, without encryption."""
    target.exec("nohup python3 -c '" + _RECEIVE + "' > /tmp/receiver 2>&1 &")
    eventually(lambda: "ready" in target.exec("cat /tmp/receiver").out)
    source.exec("python3", "-c", _SEND, target.address, timeout=PATIENCE)


def deploy(first: Host, image: str, hosts: int) -> None:
    """Create a service with one task on each of `hosts` hosts, and wait until all run."""
    first.docker(
        f"service create --detach --name bench --replicas {hosts} --replicas-max-per-node 1 "
        f"--constraint node.labels.bench==yes --stop-signal KILL {image}",
        timeout=PATIENCE,
    )
    eventually(lambda: len(running(first, "bench")) == hosts, timeout=PATIENCE)


def forget(lab: Lab, first: Host) -> None:
    """Remove the service and its images everywhere."""
    first.docker("service rm bench")
    for host in lab:
        eventually(lambda host=host: not host.engine("ps -aq --filter label=com.docker.swarm.service.name=bench").out)
        host.exec(f"(docker images -q bench; docker images -q {REGISTRY}/bench) | sort -u | xargs -r docker rmi -f")
        host.exec("docker image prune -f; rm -rf /tmp/copy /var/lib/swarm-agent/images/layers/*")


def measure(lab: Lab, first: Host, hosts: int, megabytes: int) -> dict[str, float]:
    """Measure all times, in seconds, for one number of hosts."""
    for number, host in enumerate(lab):
        first.docker(f"node update --label-add bench={'yes' if number < hosts else 'no'} {host.name}")
    build(first, "bench:1", megabytes)
    found = {"copy": seconds(lambda: copy(first, lab.host("host2")))}
    found["shared"], found["agents"], found["engines"] = cost(lab, lambda: deploy(first, "bench:1", hosts))
    build(first, "bench:2", megabytes, more=10)

    def change() -> None:
        first.docker("service update --detach --update-parallelism 0 --image bench:2 bench")
        eventually(lambda: sum("bench:2" in task["image"] for task in running(first, "bench")) == hosts, PATIENCE)

    found["change"] = seconds(change)
    forget(lab, first)
    build(first, f"{REGISTRY}/bench:3", megabytes)

    def by_registry() -> None:
        first.engine("push", "-q", f"{REGISTRY}/bench:3", timeout=PATIENCE)
        deploy(first, f"{REGISTRY}/bench:3", hosts)

    found["registry"], _, found["pulls"] = cost(lab, by_registry)
    forget(lab, first)
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--hosts", type=int, nargs="+", default=[2, 5, 10])
    parser.add_argument("--mbit", type=int, help="limit what each host and the registry send, in Mbit/s")
    options = parser.parse_args()
    lab = with_agents(Lab.up(max(options.hosts)))
    lab.registry()
    first = cluster(lab)
    if options.mbit:
        slow_links(lab, options.mbit)
    try:
        print_table(lab, first, options.hosts, options.megabytes)
    finally:
        labkit.run([str(labkit.ROOT / "tests" / "lab" / "lab"), "down"], timeout=PATIENCE)  # ends the slow links


def print_table(lab: Lab, first: Host, sizes: list[int], megabytes: int) -> None:
    print("| Hosts | Copy to one | Shared | Shared / copy | By registry | Shared / registry | Change of 10 MB ", end="")
    print("| Processor: agents | Engines | Engines with the registry |")
    print("| ---: " * 10 + "|")
    for hosts in sizes:
        found = measure(lab, first, hosts, megabytes)
        shared = found["shared"]
        print(
            f"| {hosts} | {found['copy']:.1f} s | {shared:.1f} s | {shared / found['copy']:.1f} "
            f"| {found['registry']:.1f} s | {shared / found['registry']:.2f} | {found['change'] / shared:.2f} of it "
            f"| {found['agents']:.1f} s | {found['engines']:.1f} s | {found['pulls']:.1f} s |",
            flush=True,
        )


if __name__ == "__main__":
    main()
