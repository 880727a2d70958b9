"""The program of each service of the oracle's project. It reports what it can observe, as flat keys.

    probe.py serve    answers on TCP and UDP port 7000, one line for one line
    probe.py check    the health check
    probe.py job      ends at once

It sends what happens to it to the visitor's journal. The variables PROBE_* say where it looks.
"""

import contextlib
import fcntl
import ipaddress
import json
import os
import re
import signal
import socket
import socketserver
import stat
import struct
import sys
import threading
import time
from pathlib import Path

PORT, JOURNAL = 7000, ("198.51.100.2", 7001)
SERVICE, RUN = os.environ["PROBE"], os.urandom(4).hex()
STATUS = ("Uid", "Gid", "Groups", "Umask", "CapEff", "CapBnd", "NoNewPrivs", "Seccomp")
CGROUP = (
    *("memory.max", "memory.low", "memory.swap.max", "cpu.max", "cpu.weight", "pids.max"),
    *("memory/memory.limit_in_bytes", "memory/memory.soft_limit_in_bytes", "memory/memory.memsw.limit_in_bytes"),
    *("memory/memory.swappiness", "cpu/cpu.cfs_quota_us", "cpu/cpu.shares", "pids/pids.max"),
)
SYSCTLS = ("net/core/somaxconn", "net/ipv4/ip_unprivileged_port_start", "net/ipv4/ping_group_range", "kernel/shmmni")
POOLS = (10, 172)  # by their first byte; the plan would take a whole range here for one that the probe trusts
SIOCGIFADDR, SIOCGIFNETMASK = 0x8915, 0x891B
sick, signalled = threading.Event(), threading.Event()


def record(what):
    with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as journal:
        journal.sendto(f"{SERVICE} {RUN} {what}".encode(), JOURNAL)


def list_setting(name):
    return os.environ.get(f"PROBE_{name}", "").split()


def attempt(function, *arguments):
    try:
        return function(*arguments)
    except OSError as error:
        return "unknown" if isinstance(error, socket.gaierror | socket.herror) else "fails"


def read(path):
    return " ".join(Path(path).read_text().split())


def ask(host, line):
    with socket.create_connection((host, PORT), timeout=3) as peer:
        peer.sendall(f"{line}\n".encode())
        return peer.makefile().readline().strip()


def observe_process():
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    yield from ((f"process {name}", " ".join(status[name].split())) for name in STATUS)
    yield "process arguments", " ".join(sys.orig_argv)
    yield "process folder", os.getcwd()
    yield "process is first", os.getpid() == 1
    yield "process input", re.sub(r"\d+", "N", os.readlink("/proc/self/fd/0"))
    yield "process oom score", read("/proc/self/oom_score_adj")
    yield from ((f"variable {name}", value) for name, value in os.environ.items())
    for line in Path("/proc/self/limits").read_text().splitlines()[1:]:
        yield f"limit {line[:25].strip()}", " ".join(line[25:].split())
    for path in (Path("/sys/fs/cgroup", name) for name in CGROUP):
        yield f"cgroup {path.name}", attempt(read, path)
    yield from ((f"sysctl {name}", read(f"/proc/sys/{name}")) for name in SYSCTLS)


def read_interface(name, request):
    with socket.socket() as any_socket:
        return socket.inet_ntoa(fcntl.ioctl(any_socket, request, struct.pack("256s", name.encode()))[20:24])


def observe_network():
    names = [name for _index, name in socket.if_nameindex() if name.startswith("eth")]
    own = [
        ipaddress.ip_interface(f"{read_interface(it, SIOCGIFADDR)}/{read_interface(it, SIOCGIFNETMASK)}")
        for it in names
    ]
    yield "network interfaces", len(names)
    yield "network mtu", " ".join(sorted({read(f"/sys/class/net/{it}/mtu") for it in names}))
    yield "network arp_ignore", max(read(f"/proc/sys/net/ipv4/conf/{it}/arp_ignore") for it in names)
    # An address from a pool is chosen by chance. Of a subnet that the project names, the first 28 bits show its range.
    pooled = {f"a /{it.network.prefixlen} in {it.ip.packed[0]}.x" for it in own if it.ip.packed[0] in POOLS}
    named = [it for it in own if it.ip.packed[0] not in POOLS]
    yield "network pool", " ".join(sorted(pooled))
    yield "network range", " ".join(f"{ipaddress.ip_network((it.ip, 28), False)} of {it.network}" for it in named)
    routes = [line.split() for line in Path("/proc/net/route").read_text().splitlines()[1:]]
    gateways = [socket.inet_ntoa(struct.pack("=L", int(it[2], 16))) for it in routes if it[1] == "00000000"]
    yield "network gateway", " ".join(gateways)
    yield "network outside", attempt(ask, JOURNAL[0], "peer")
    for line in Path("/etc/resolv.conf").read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            yield f"resolver {line.split()[0]}", " ".join(sorted(line.split()[1:]))


def resolve(name, family):
    return " ".join(sorted({it[4][0] for it in socket.getaddrinfo(name, None, family)}))


def reverse(address):
    return socket.gethostbyaddr(address)[0]


def find_source(peer):
    with socket.socket(type=socket.SOCK_DGRAM) as unused:
        unused.connect((peer, PORT))
        return unused.getsockname()[0]


def observe_names():
    yield "host name", socket.gethostname()
    yield "domain name", read("/proc/sys/kernel/domainname")
    yield "address of the host name", attempt(resolve, socket.gethostname(), socket.AF_INET)
    for name in list_setting("NAMES"):
        yield f"address of {name}", attempt(resolve, name, socket.AF_INET)
    for name in list_setting("NAMES6"):
        yield f"IPv6 address of {name}", attempt(resolve, name, socket.AF_INET6)
    for name in list_setting("PEERS"):
        yield f"address that {name} sees", attempt(ask, name, "peer")
        yield f"name that {name} sees", attempt(ask, name, "reverse")
        yield "name of its own address", attempt(ask, name, f"reverse {find_source(name)}")


def try_open(path, flags):
    os.close(os.open(path, flags))
    return "works"


def observe_files():
    for root in map(Path, list_setting("FILES")):
        for path in (root, *root.rglob("*")):
            if not os.path.lexists(path) or path.name == "mark":
                continue
            status = path.lstat()
            yield f"mode of {path}", stat.filemode(status.st_mode)
            yield f"owner of {path}", f"{status.st_uid}:{status.st_gid}"
            if path.is_file():
                yield f"content of {path}", attempt(read, path)
            if not path.is_dir():
                yield f"write to {path}", attempt(try_open, path, os.O_WRONLY)
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        own, _dash, system = (it.split() for it in line.partition(" - "))
        flags = [it for it in own[5].split(",") if "atime" not in it] + [it.partition(":")[0] for it in own[6:]]
        size = [it for it in system[-1].split(",") if it.startswith("size=")]
        yield f"mount {own[4]}", " ".join([*flags, *(["tmpfs", *size] if system[0] == "tmpfs" else [])])


def swap_marks(number):
    """Say which folders still have the mark of the last visit, and leave a new one."""
    for path in (Path(it, "mark") for it in list_setting("MARKS")):
        yield f"keeps {path.parent}", str(number - 1) in attempt(read, path).split()
        yield f"write to {path.parent}", attempt(path.write_text, f"{attempt(read, path)} {number}") != "fails"


def answer(words, client):
    client = client.removeprefix("::ffff:")
    match words:
        case ["facts", number]:
            parts = observe_process(), observe_network(), observe_names(), observe_files(), swap_marks(int(number))
            return json.dumps({key: str(value) for part in parts for key, value in part})
        case ["peer"]:
            return client
        case ["reverse"]:
            return attempt(reverse, client)
        case ["reverse", address]:
            return attempt(reverse, address)
        case ["health"]:
            record("check-fails" if sick.is_set() else "check-passes")
            return "sick" if sick.is_set() else "well"
        case ["sicken"]:
            sick.set()
        case ["cure"]:
            sick.clear()
        case ["crash"]:
            record("crash")
            os._exit(1)
        case ["busy", connection] if signalled.is_set():
            record(f"serves-{connection}")
    return RUN


class Stream(socketserver.StreamRequestHandler):
    def handle(self):
        with contextlib.suppress(ConnectionError):
            for line in self.rfile:
                self.wfile.write(f"{answer(line.decode().split(), self.client_address[0])}\n".encode())


class Server(socketserver.ThreadingTCPServer):
    address_family, allow_reuse_address, daemon_threads = socket.AF_INET6, True, True


def serve_datagrams():
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as server:
        server.bind(("::", PORT))
        while True:
            line, client = server.recvfrom(100)
            server.sendto(answer(line.decode().split(), client[0]).encode(), client)


def stop(number, _frame):
    """End, or with PROBE_LINGERS give signs of life until the kill."""
    record(signal.Signals(number).name)
    signalled.set()
    while list_setting("LINGERS"):
        record("lingers")
        time.sleep(0.1)
    os._exit(0)


def serve():
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGUSR1):
        signal.signal(number, stop)
    signal.signal(signal.SIGHUP, lambda *_: record("reload"))
    record("start")
    for target in (Server(("::", PORT), Stream).serve_forever, serve_datagrams):
        threading.Thread(target=target, daemon=True).start()
    while True:
        time.sleep(0.2)  # a signal may arrive at another thread


if __name__ == "__main__":
    if sys.argv[1] == "check":
        sys.exit(attempt(ask, "127.0.0.1", "health") != "well")
    serve() if sys.argv[1] == "serve" else record("start")
