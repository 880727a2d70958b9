#!/usr/bin/python3
"""Setup steps and checks of the scenarios. They are one program because each Ansible task takes seconds on a VM.

    cluster_check.py deploy               create an overlay network and a service with six tasks, published on 8080
    cluster_check.py without HOST         check the cluster after HOST has lost power
    cluster_check.py returned HOST        check the cluster after HOST is back
    cluster_check.py extend               give the service a name on the routers; put a managed volume on this host
    cluster_check.py waiting HOST         check routers and volume after HOST, the volume's owner, has lost power
    cluster_check.py resumed              check routers and volume on that host after it is back
    cluster_check.py mesh                 check that this host balances the published port and the VIP with IPVS
    cluster_check.py whole N              check that there are N nodes, all ready, and that the service answers on each
    cluster_check.py remember             record when the service's containers were started
    cluster_check.py same N               like `whole`, and check that the recorded containers did not restart

Each check retries until it passes. On timeout, it reports the last result. The program needs only the standard library
and the commands docker, swarmctl and curl.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

SERVICE, REPLICAS, PORT = "web", 6, 8080
LABEL = "com.docker.swarm.service.name"
NAME, KEEPER, VOLUME = "web.test", "keeper", "kept"
NOTES = Path("/root/containers.json")
LIMITS = {"memory.max": str(128 << 20), "cpu.max": "80000 100000", "pids.max": "100"}
"""The expected cgroup v2 values of a container of the service. `deploy` sets these limits."""
PATIENCE = 600  # seconds: an emulated host needs minutes to start, and these checks do not test speed


def docker(*arguments: str) -> str:
    done = subprocess.run(["docker", "--context", "swarm", *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise AssertionError(f"docker {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout.strip()


def rows(*arguments: str) -> list[dict]:
    return [json.loads(line) for line in docker(*arguments, "--format", "{{json .}}").splitlines()]


def eventually(what: str, question):
    """Call `question` until it returns a true value, and return that value."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            last = question()
            if last:
                print(f"{what}: {json.dumps(last) if not isinstance(last, str) else last}")
                return last
        except (AssertionError, OSError, LookupError, ValueError) as error:
            last = f"{type(error).__name__}: {error}"
        if time.monotonic() > deadline:
            sys.exit(f"NOT SO: {what}; last seen: {last!r}")
        time.sleep(1)


def peers() -> dict[str, str]:
    """Addresses of all hosts of the lab by their name."""
    with open("/etc/hosts") as table:
        words = [line.split() for line in table if not line.startswith("127.")]
    return {name: address for address, name in words}


def nodes() -> dict[str, dict]:
    return {row["Hostname"]: row for row in rows("node", "ls")}


def running() -> list[str]:
    """Return the hosts of the tasks whose observed and desired states are both running."""
    found = rows("service", "ps", SERVICE, "--filter", "desired-state=running")
    return sorted(row["Node"] for row in found if row["CurrentState"].startswith("Running"))


def all_running() -> list[str]:
    """Return the hosts of the service's tasks. Fails unless all tasks are running."""
    hosts = running()
    errors = {row["Error"] for row in rows("service", "ps", SERVICE, "--no-trunc") if row["Error"]}
    assert len(hosts) == REPLICAS, f"{len(hosts)} of {REPLICAS} run; errors: {'; '.join(sorted(errors)) or 'none'}"
    return hosts


def ask(address: str) -> dict:
    with urllib.request.urlopen(f"http://{address}:{PORT}/", timeout=10) as response:
        return json.load(response)


def answers(hosts: list[str]) -> dict[str, list[str]] | None:
    """Return the containers that answer on each host's published port, or None if any host has fewer than two."""
    addresses, seen = peers(), {}
    for host in hosts:
        told = [ask(addresses[host]) for _ in range(6)]
        seen[host] = sorted({one["container"][:12] for one in told})
        # If the client is a cluster host, the task sees its address or that of the entry host
        # (docs/design/networking.md).
        own = {addresses[os.uname().nodename], addresses[host], "127.0.0.1"}
        wrong = {one["peer"]["address"] for one in told} - own
        assert not wrong, f"asked at {host}, a task saw the client as {wrong}, not as one of {own}"
    return seen if all(len(containers) > 1 for containers in seen.values()) else None


def stranger_answers(hosts: list[str]) -> dict[str, list[str]] | None:
    """Like `answers`, for a client outside the cluster.

    The client is a network namespace on this host, with its own MAC and IP address on the hosts' network. The task must
    see the client's address, for any entry host and wherever the task runs.
    """
    addresses, here = peers(), os.uname().nodename
    mine = addresses[here].rpartition(".")[0] + ".200"
    if not Path("/run/netns/stranger").exists():
        [link] = [
            entry["ifname"]
            for entry in json.loads(subprocess.check_output(["ip", "-j", "-4", "address"]))
            if addresses[here] in {found["local"] for found in entry["addr_info"]}
        ]
        for command in (
            "ip netns add stranger",
            f"ip link add stranger0 link {link} netns stranger type macvlan mode bridge",
            f"ip -n stranger address add {mine}/24 dev stranger0",
            "ip -n stranger link set stranger0 up",
        ):
            subprocess.run(command.split(), check=True)
    program = (
        "import sys, urllib.request\n"
        "for _ in range(12): print(urllib.request.urlopen(sys.argv[1], timeout=10).read().decode().replace('\\n', ''))"
    )
    seen = {}
    for host in hosts:
        if host == here:
            continue  # a macvlan link cannot reach its parent host
        command = ["ip", "netns", "exec", "stranger", "python3", "-c", program, f"http://{addresses[host]}:{PORT}/"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        told = [json.loads(line) for line in done.stdout.splitlines()]
        wrong = {one["peer"]["address"] for one in told} - {mine}
        assert not wrong, f"asked at {host}, a task saw the stranger as {wrong}, not as {mine}"
        seen[host] = sorted({one["container"][:12] for one in told})
    return seen if all(len(containers) > 1 for containers in seen.values()) else None


def containers() -> list[str]:
    """The service's containers on this host."""
    return subprocess.run(
        ["docker", "--context", "default", "ps", "--quiet", "--filter", f"label={LABEL}={SERVICE}"],
        capture_output=True, text=True, check=True,
    ).stdout.split()  # fmt: skip


def limited() -> list[str]:
    """Return the service's containers on this host. Fails unless the kernel applies the service's limits to each."""
    found = containers()
    for container in found:
        pid = subprocess.run(
            ["docker", "--context", "default", "inspect", "--format", "{{.State.Pid}}", container],
            capture_output=True, text=True, check=True,
        ).stdout.strip()  # fmt: skip
        group = Path("/proc", pid, "cgroup").read_text().strip()
        assert group.startswith("0::/"), f"container {container} is not in a group of cgroup v2: {group!r}"
        folder = Path("/sys/fs/cgroup" + group.removeprefix("0::"))
        seen = {name: (folder / name).read_text().strip() for name in LIMITS}
        assert seen == LIMITS, f"the kernel limits container {container} to {seen}, not to {LIMITS}"
    return found


def names() -> dict[str, list[str]] | None:
    """Resolve the service's VIP and task addresses in a container. Returns None until both are as expected."""
    program = (
        "import socket, json; look = lambda name: sorted({a[4][0] for a in socket.getaddrinfo(name, 80)});"
        f"print(json.dumps([look('{SERVICE}'), look('tasks.{SERVICE}')]))"
    )
    told = subprocess.run(
        ["docker", "--context", "default", "exec", containers()[0], "python3", "-c", program],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert told.returncode == 0, told.stderr
    one, every = json.loads(told.stdout)
    return {"vip": one, "tasks": every} if len(one) == 1 and len(every) == REPLICAS and one[0] not in every else None


def kernel_services() -> dict[int, int]:
    """Count the destinations of each packet mark in the kernel's IPVS table."""
    found: dict[int, int] = {}
    for line in Path("/proc/net/ip_vs").read_text().splitlines():
        words = line.split()
        if words[:1] == ["FWM"]:
            mark = int(words[1], 16)
            found[mark] = 0
        elif words[:1] == ["->"] and found and words[1] != "RemoteAddress:Port":
            found[mark] += 1
    return found


def mesh() -> None:
    """Check that the kernel's IPVS table matches the agent's report."""

    def balanced() -> dict[str, str] | None:
        done = subprocess.run(["swarmctl", "mesh", "--json"], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        report, kernel = json.loads(done.stdout), kernel_services()
        assert report["balancer"] == "ipvs", f"balanced by {report['balancer']}: {report['reason']}"
        assert not report["failures"] + report["problems"], report
        ours = [item for item in report["frontends"] if {b["service"] for b in item["backends"]} == {SERVICE}]
        seen = {}
        for item in ours:
            assert item["programmed"].startswith("ipvs "), item
            counts = [kernel.get(int(mark, 16), 0) for mark in item["programmed"].removeprefix("ipvs ").split(", ")]
            assert set(counts) == {REPLICAS}, f"{item['name']}: destinations in the kernel {counts}"
            seen[item["name"]] = f"{item['programmed']}, {REPLICAS} destinations in the kernel"
        return seen if {item["kind"] for item in ours} == {"port", "vip"} and f"{PORT}/tcp" in seen else None

    eventually("balanced by IPVS", balanced)


def deploy() -> None:
    docker("network", "create", "--driver", "overlay", "app")
    docker(
        "service", "create", "--detach", "--name", SERVICE, "--replicas", str(REPLICAS), "--network", "app",
        "--publish", f"{PORT}:80", "--restart-delay", "1s", "--no-resolve-image",
        "--limit-memory", "128M", "--limit-cpu", "0.8", "--limit-pids", "100", "whoami",
    )  # fmt: skip
    eventually("the service's tasks run on", all_running)
    eventually("containers here with limits of memory, CPU and processes in cgroup v2", limited)
    eventually("containers that answer, by host asked", lambda: answers(list(peers())))
    eventually("containers that answer a stranger by his own address", lambda: stranger_answers(list(peers())))


def without(host: str) -> None:
    left = [name for name in peers() if name != host]
    eventually(
        "another host leads",
        lambda: [n for n, row in nodes().items() if row["ManagerStatus"] == "Leader" and n != host],
    )
    eventually(f"{host} is known to be down", lambda: nodes()[host]["Status"] == "Down")
    eventually("all tasks run elsewhere, on", lambda: host not in (hosts := all_running()) and hosts)
    eventually("containers that answer, by host asked", lambda: answers(left))
    eventually("containers that answer a stranger by his own address", lambda: stranger_answers(left))
    eventually("names in containers", names)


def returned(host: str) -> None:
    eventually(f"{host} is ready, and a manager that is reached", lambda: (
        nodes()[host]["Status"] == "Ready" and nodes()[host]["ManagerStatus"] == "Reachable"
    ))  # fmt: skip
    docker("service", "update", "--detach", "--force", "--update-parallelism", "3", SERVICE)
    eventually("work is given to it again, tasks on", lambda: host in (hosts := all_running()) and hosts)
    eventually("containers that answer, by host asked", lambda: answers(list(peers())))
    eventually("names in containers", names)


def output(*command: str, stdin: str | None = None) -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr.strip()}"
    return done.stdout.strip()


def api(path: str, *options: str) -> dict:
    door = ("--unix-socket", "/run/swarm-agent/docker.sock", f"http://agent/swarm-agent/v1/{path}")
    answer = json.loads(output("curl", "--silent", "--show-error", *options, *door))
    assert "message" not in answer, answer["message"]
    return answer


def secure_answers(hosts: list[str]) -> dict[str, str]:
    """Return a container that answers through each host's router. The certificate must be the local CA's."""
    root, seen = api("routes/ca")["Certificate"], {}
    for host in hosts:
        trust = ("--cacert", "/dev/stdin", "--resolve", f"{NAME}:443:{peers()[host]}")
        told = output("curl", "--fail", "-sS", "--max-time", "30", *trust, f"https://{NAME}/", stdin=root)
        seen[host] = json.loads(told)["container"][:12]
    return seen


def keeper_hosts() -> list[str]:
    """Return the hosts on which a task of the volume's service runs, as far as the managers know."""
    return [row["Node"] for row in rows("service", "ps", KEEPER) if row["CurrentState"].startswith("Running")]


def in_keeper(program: str) -> str:
    """Run Python in this host's container of the volume's service."""
    engine = ("docker", "--context", "default")
    [container] = output(*engine, "ps", "--quiet", "--filter", f"label={LABEL}={KEEPER}").split()
    return output(*engine, "exec", "--user", "0", container, "python3", "-c", f"import os; {program}")


def has_its_data() -> bool:
    return in_keeper("print(open('/data/d/note').read(), oct(os.stat('/data/d').st_mode))") == "kept 0o42770"


def move_to(host: str) -> None:
    request = ("--header", "Content-Type: application/json", "--data", json.dumps({"Node": host}))
    eventually(f"the move to {host} is accepted", lambda: api(f"volumes/{VOLUME}/move", *request)["State"])

    def arrived() -> bool:
        volume = api(f"volumes/{VOLUME}")
        assert (volume["Hostname"], volume["State"]) == (host, "ready"), volume
        return keeper_hosts() == [host]

    eventually(f"volume and task are on {host}", arrived)


def extend() -> None:
    here = os.uname().nodename
    labels = ("--label-add", f"swarm.http.host={NAME}", "--label-add", "swarm.http.port=80")
    docker("service", "update", "--detach", "--no-resolve-image", *labels, SERVICE)
    eventually("containers that answer over HTTPS, by router", lambda: secure_answers(list(peers())))
    docker(
        "service", "create", "--detach", "--name", KEEPER, "--label", "swarm.volumes=managed", "--no-resolve-image",
        "--mount", f"source={VOLUME},target=/data", "--restart-delay", "1s", "whoami",
    )  # fmt: skip
    eventually("the volume's task runs on", keeper_hosts)
    move_to(here)
    in_keeper("os.mkdir('/data/d'); os.chmod('/data/d', 0o2770); open('/data/d/note', 'w').write('kept')")
    move_to(next(host for host in peers() if host != here))
    move_to(here)
    eventually("the task has its data after two moves", has_its_data)
    os.sync()  # the power fails next
    eventually("the service's tasks run on", all_running)


def waiting(host: str) -> None:
    left = [name for name in peers() if name != host]
    eventually("containers that answer over HTTPS, by router", lambda: secure_answers(left))
    eventually("the volume is unavailable", lambda: api(f"volumes/{VOLUME}")["State"] == "unavailable")
    assert api(f"volumes/{VOLUME}")["Hostname"] == host, "the volume has another owner"
    assert not set(keeper_hosts()) & set(left), f"the task runs without its volume, on {keeper_hosts()}"


def resumed() -> None:
    eventually("the task has its data", has_its_data)
    eventually("it runs only here", lambda: keeper_hosts() == [os.uname().nodename])
    eventually("containers that answer over HTTPS, by router", lambda: secure_answers(list(peers())))


def whole(count: str) -> None:
    eventually("nodes", lambda: len(nodes()) == int(count) and all(n["Status"] == "Ready" for n in nodes().values())
               and sorted(nodes()))  # fmt: skip
    eventually("the service's tasks run on", all_running)
    eventually("containers that answer, by host asked", lambda: answers(list(nodes())))


def started() -> dict[str, float]:
    """Return the start time that each answering container reports."""
    seen: dict[str, float] = {}
    for address in peers().values():
        for _ in range(3 * REPLICAS):
            told = ask(address)
            seen[told["container"][:12]] = told["started"]
    return seen


def remember() -> None:
    NOTES.write_text(json.dumps(eventually("containers", lambda: len(s := started()) == REPLICAS and s)))


def same(count: str) -> None:
    whole(count)
    noted = json.loads(NOTES.read_text())
    eventually("the same containers, not restarted", lambda: started() == noted and sorted(noted))


if __name__ == "__main__":
    verbs = {
        "deploy": deploy,
        "without": without,
        "returned": returned,
        "extend": extend,
        "waiting": waiting,
        "resumed": resumed,
        "mesh": mesh,
        "whole": whole,
        "remember": remember,
        "same": same,
    }
    verbs[sys.argv[1]](*sys.argv[2:])
