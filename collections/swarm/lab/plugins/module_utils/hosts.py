"""Driver `container`: runs lab hosts as systemd containers on the machine's engine.

A host is a container of the lab's Debian image. Its first process, `lab-init`, executes systemd. /var/lib/docker and
/var/lib/containerd are volumes, so that the nested engine can use overlay2. The network is internal and has no route to
the outside.

A host gets every capability except SYS_RESOURCE instead of `--privileged`. Some machines do not have that capability
themselves and refuse privileged containers. The other capabilities are enough for systemd, a nested engine, iptables
and VXLAN, under cgroup v1 and v2.

The sockets in `.lab/HOST/` are symlinks into the host's /run, through /proc/PID/root. Each start rewrites them and each
stop removes them, so an existing link always points to the running host.

Every object that the lab creates has the labels `swarmlab.id` and `swarmlab.root` (the checkout). These labels are the
source of truth, because `.lab` may be missing, stale, or left over from a killed run.
"""

from __future__ import annotations

import hashlib
import ipaddress
import json
import socket
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from . import links, stores
from .command import LabError, attempt, run
from .engine import cli, docker, docker_attempt
from .identity import (
    REGISTRY_NAME,
    choose_subnet,
    container_name,
    host_address,
    host_names,
    machine_address,
    network_name,
    registry_address,
    volume_name,
)
from .state import Home, Link, State

SOCKETS = {"engine.sock": "run/docker.sock", "docker.sock": "run/swarm-agent/docker.sock"}
_READY_SECONDS = 240
# All hosts share one limit on inotify instances, 128 by default. A host with an engine uses about 10.
_WATCHERS = Path("/proc/sys/fs/inotify/max_user_instances")
_WATCHERS_PER_HOST = 16
_TEST_HOSTS = 17  # in the five labs of `make test-deep`
# Each host has this many hosts in /etc/hosts, so that it can also resolve hosts that are added later.
_NAMED_HOSTS = 9
_TUN = Path("/dev/net/tun")  # for wireguard-go
_RESOLVER = "10.0.0.2"  # in the neighbour network that `lab-neighbours` builds inside each host


@dataclass(frozen=True, slots=True)
class Machine:
    """A lab container as the engine reports it. `state` is the engine's status: running, paused, exited, dead …"""

    name: str
    state: str
    pid: int
    mac: str
    config: str


@dataclass(frozen=True, slots=True)
class Plan:
    """The hosts that `ensure` would create, start and remove, and whether it would create the network."""

    create: tuple[str, ...]
    start: tuple[str, ...]
    remove: tuple[str, ...]
    network: bool

    @property
    def empty(self) -> bool:
        return not (self.create or self.start or self.remove or self.network)


# --- queries ----------------------------------------------------------------------------------------------------------


def machines(home: Home) -> dict[str, Machine]:
    """Return all containers of this lab, in any state, by their lab name (`host1`, `registry`)."""
    found = docker("ps", "--all", "--quiet", "--filter", f"label=swarmlab.id={home.identity}").split()
    if not found:
        return {}
    result = {}
    for raw in json.loads(docker("inspect", *found)):
        labels = raw["Config"]["Labels"]
        name = labels["swarmlab.name"]
        [endpoint] = raw["NetworkSettings"]["Networks"].values()
        result[name] = Machine(
            name, raw["State"]["Status"], raw["State"]["Pid"], endpoint["MacAddress"], labels.get("swarmlab.config", "")
        )
    return result


def machine(home: Home, name: str) -> Machine:
    """Return one container of this lab. For an unknown name, raises LabError with the existing names."""
    known = machines(home)
    if name not in known:
        there = ", ".join(sorted(known)) or "none, run `tests/lab/lab up`"
        raise LabError(f"host '{name}' does not exist; available hosts: {there}")
    return known[name]


def plan(home: Home, count: int, subnet: str, image: str, key: str) -> Plan:
    """Compare the requested hosts with the engine's containers. An empty `subnet` accepts any subnet."""
    network = _existing_subnet(home)
    if not network or subnet not in ("", network):
        return decide(dict.fromkeys(host_names(count), ""), machines(home), new_network=True)
    prefix = ipaddress.IPv4Network(network)
    wanted = {name: fingerprint(_arguments(home, name, prefix, image, key)) for name in host_names(count)}
    return decide(wanted, machines(home), new_network=False)


def decide(wanted: Mapping[str, str], present: Mapping[str, Machine], *, new_network: bool) -> Plan:
    """Plan the steps from the existing containers to the wanted hosts, given as {name: configuration fingerprint}.

    A new network removes all containers, including the registry, because their addresses belong to the old network.
    """
    if new_network:
        return Plan(create=tuple(wanted), start=(), remove=tuple(sorted(present)), network=True)
    hosts = {name: machine for name, machine in present.items() if name.startswith("host")}
    useless = {name for name, host in hosts.items() if host.config != wanted.get(name) or host.state == "dead"}
    kept = [name for name in wanted if name in hosts and name not in useless]
    return Plan(
        create=tuple(name for name in wanted if name not in kept),
        start=tuple(name for name in kept if hosts[name].state != "running"),
        remove=tuple(sorted(useless)),
        network=False,
    )


# --- changes ----------------------------------------------------------------------------------------------------------


def ensure(home: Home, count: int, subnet: str, image: str, snapshot: str = "") -> Plan:
    """Bring up `count` hosts and wait until systemd and sshd are ready on each. Returns the executed plan.

    An existing lab of the same checkout is reused. Running hosts keep running, and stopped hosts start with their
    disks. Hosts with another image or other settings are recreated.

    New hosts start from `snapshot` if it is given. That is an image of a host of `image` on which more is installed.
    """
    with home.locked():
        _forget_dead_checkouts(home)
        _make_room(count)
        key = _ensure_key(home)
        todo = plan(home, count, subnet, image, key)
        for name in todo.remove:
            _remove(home, name)
        if todo.network:
            _make_network(home, subnet)
        network = ipaddress.IPv4Network(_existing_subnet(home))
        hosts = {name: host_address(network, name) for name in host_names(count)}
        known = home.load()
        cuts = frozenset(cut for cut in known.cuts if set(cut) <= set(hosts))
        home.save(State(str(network), image, hosts, cuts, known.store))
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda name: _create(home, name, network, image, key, snapshot), todo.create))
            list(pool.map(lambda name: _resume(home, name), todo.start))
            list(pool.map(lambda item: _wait_ready(home, *item), hosts.items()))
        refresh_sockets(home)
        _write_known_hosts(home, hosts)
        _apply_cuts(home)
        _pass_vrrp(network_name(home.identity), wanted=True)
        return todo


def renew(home: Home, names: Sequence[str], snapshot: str = "") -> None:
    """Create these hosts with new disks and host keys. An existing one is lost; all others stay as they are.

    The disks are empty, or those of `snapshot`, as in `ensure`.
    """
    with home.locked():
        state, key, present = home.load(), _ensure_key(home), machines(home)
        for name in present.keys() & set(names):
            _remove(home, name)
        new = {name: host_address(state.network, name) for name in names}
        home.update(hosts=state.hosts | new)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda name: _create(home, name, state.network, state.image, key, snapshot), new))
            list(pool.map(lambda item: _wait_ready(home, *item), new.items()))
        refresh_sockets(home)
        lines = home.known_hosts.read_text().splitlines(keepends=True)
        _write_known_hosts(home, new, kept=[line for line in lines if line.partition(",")[0] not in new.values()])
        _apply_cuts(home)
    if state.store:
        use_store(home, state.store, names)


def use_store(home: Home, store: str, names: Iterable[str] = ()) -> list[str]:
    """Give the named hosts, or the whole lab, this image store. Returns the hosts that had the other one."""
    with home.locked():
        chosen = list(names) or list(home.update(store=store).hosts)
        script = ["sh", "-c", stores.switch_script(store)]
        with ThreadPoolExecutor(4) as pool:
            outputs = pool.map(lambda name: run(command_in(home, name, script), timeout=300), chosen)
            return [name for name, output in zip(chosen, outputs, strict=True) if output]


def remove_all(home: Home) -> bool:
    """Remove every container, volume and network of this lab. Returns whether anything was removed."""
    with home.locked():
        names = sorted(machines(home))
        # One at a time: Debian 12's engine can deadlock when two containers leave a network at once (moby/moby#46661).
        for name in names:
            _remove(home, name)
        label = f"label=swarmlab.id={home.identity}"
        networks = docker("network", "ls", "--quiet", "--filter", label).split()
        volumes = docker("volume", "ls", "--quiet", "--filter", label).split()
        for network in networks:
            _pass_vrrp(network, wanted=False)
        if networks:
            docker("network", "rm", *networks)
        if volumes:
            docker("volume", "rm", "--force", *volumes)
        return bool(names or networks or volumes)


def kill(home: Home, name: str) -> None:
    """Power the host off at once. Every process gets SIGKILL, so nothing is flushed and no peer is notified."""
    with home.locked():
        present = machine(home, name)
        # Take the link down first. A host without power sends nothing, but here the kernel keeps running and would
        # close the connections of the killed processes.
        if present.state in ("running", "paused"):
            run(["nsenter", "--target", str(present.pid), "--net", "ip", "link", "set", "dev", "eth0", "down"])
        if present.state == "paused":
            docker("unpause", container_name(home.identity, name))
        docker("kill", "--signal", "KILL", container_name(home.identity, name))
        docker("wait", container_name(home.identity, name), timeout=30)
        refresh_sockets(home)


def start(home: Home, name: str) -> None:
    """Power the host on with its existing disk, and wait until it is ready. Cut links stay cut."""
    with home.locked():
        if machine(home, name).state != "running":
            _resume(home, name)
        # Apply the cuts first: a restarted host must not send across a cut link, even while it boots.
        _apply_cuts(home)
        refresh_sockets(home)
        _wait_ready(home, name, home.load().hosts[name])


def freeze(home: Home, name: str) -> None:
    """Suspend every process of the host, as in a long pause. Its connections stay open but get no answers."""
    with home.locked():
        if machine(home, name).state != "paused":
            docker("pause", container_name(home.identity, name))


def thaw(home: Home, name: str) -> None:
    """Resume a frozen host."""
    with home.locked():
        if machine(home, name).state == "paused":
            docker("unpause", container_name(home.identity, name))


def set_cuts(home: Home, change: Callable[[State], frozenset[Link]]) -> State:
    """Change which links are cut, and apply the rules on the hosts."""
    with home.locked():
        state = home.update(cuts=change(home.load()))
        _apply_cuts(home)
        return state


def refresh_sockets(home: Home) -> None:
    """Point `.lab/HOST/*.sock` at the running hosts, and remove the symlinks of stopped hosts."""
    pids = _pids(home)
    for name in home.load().hosts:
        for kind, inside in SOCKETS.items():
            path = home.socket(name, kind)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)
            if name in pids:
                path.symlink_to(f"/proc/{pids[name]}/root/{inside}")


def socket_target(home: Home, name: str, kind: str) -> Path:
    """Return the target of a socket's symlink. It is short; the link's own path may exceed the limit of 107 bytes.

    Raises LabError if the host is not running.
    """
    try:
        return home.socket(name, kind).readlink()
    except OSError as error:
        raise LabError(
            f"{name} is not running ({kind} is missing in {home.directory}): check `tests/lab/lab status`"
        ) from error


def serves(home: Home, name: str, kind: str) -> bool:
    """Whether something accepts connections on a socket of a host."""
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(2)
            connection.connect(str(socket_target(home, name, kind)))
        return True
    except (OSError, LabError):
        return False


def command_in(home: Home, name: str, argv: Sequence[str], *, tty: bool = False) -> list[str]:
    """The command line that runs `argv` on a host."""
    flags = ["--interactive", *(["--tty"] if tty else [])]
    return cli("exec", *flags, container_name(home.identity, name), *argv)


# --- parts ------------------------------------------------------------------------------------------------------------


def _arguments(home: Home, name: str, subnet: ipaddress.IPv4Network, image: str, key: str) -> list[str]:
    address = host_address(subnet, name)
    names = sorted({*host_names(_NAMED_HOSTS), name}, key=lambda host: int(host.removeprefix("host")))
    # IPVS and other modules of the machine's kernel, where it has any.
    modules = ["--volume", "/lib/modules:/lib/modules:ro"] if Path("/lib/modules").is_dir() else []
    tunnels = ["--device", str(_TUN)] if _TUN.exists() else []
    return [
        *("--hostname", name),
        *("--network", network_name(home.identity)),
        *("--ip", address),
        *(f"--add-host={host}:{host_address(subnet, host)}" for host in names if host != name),
        f"--add-host={REGISTRY_NAME}:{registry_address(subnet)}",
        *("--cap-add", "ALL", "--cap-drop", "SYS_RESOURCE"),
        *("--security-opt", "seccomp=unconfined"),
        *("--security-opt", "apparmor=unconfined"),
        *("--security-opt", "systempaths=unconfined"),
        *("--device-cgroup-rule", "a *:* rwm"),
        "--cgroupns=private",
        *("--tmpfs", "/run:noexec,mode=755", "--tmpfs", "/run/lock", "--tmpfs", "/tmp:exec,mode=1777"),
        *("--volume", f"{volume_name(home.identity, name)}:/var/lib/docker"),
        *("--volume", "/var/lib/containerd"),
        *modules,
        *tunnels,
        *("--env", "container=docker"),
        *("--env", f"LAB_AUTHORIZED_KEY={key}"),
        *("--env", f"LAB_RESOLVER={_RESOLVER}"),
        # A reboot from inside ends the first process with SIGHUP. The engine restarts no container after `docker kill`.
        *("--restart", "on-failure"),
        *("--stop-signal", "SIGRTMIN+3"),
        image,
        "/usr/local/sbin/lab-init",
    ]


def fingerprint(arguments: Iterable[str]) -> str:
    """Hash a container's arguments, to detect when it must be recreated."""
    return hashlib.sha256("\0".join(arguments).encode()).hexdigest()[:16]


def labels_of(home: Home, name: str = "") -> list[str]:
    """Return the label flags that assign an object to this lab and, if `name` is given, to one of its containers."""
    labels = ["--label", f"swarmlab.id={home.identity}", "--label", f"swarmlab.root={home.root.resolve()}"]
    return [*labels, "--label", f"swarmlab.name={name}"] if name else labels


def _create(home: Home, name: str, subnet: ipaddress.IPv4Network, image: str, key: str, snapshot: str = "") -> None:
    arguments = _arguments(home, name, subnet, snapshot or image, key)
    config = fingerprint(_arguments(home, name, subnet, image, key))  # `ensure` keeps a host that has a snapshot's disk
    docker("volume", "create", *labels_of(home), volume_name(home.identity, name))
    labels = [*labels_of(home, name), "--label", f"swarmlab.config={config}"]
    docker("run", "--detach", "--name", container_name(home.identity, name), *labels, *arguments)


def _resume(home: Home, name: str) -> None:
    container = container_name(home.identity, name)
    docker("unpause" if machine(home, name).state == "paused" else "start", container)


def _remove(home: Home, name: str) -> None:
    docker("rm", "--force", "--volumes", container_name(home.identity, name))
    docker_attempt("volume", "rm", "--force", volume_name(home.identity, name))
    for kind in SOCKETS:
        home.socket(name, kind).unlink(missing_ok=True)


def _wait_ready(home: Home, name: str, address: str) -> None:
    deadline = time.monotonic() + _READY_SECONDS

    def systemd() -> str:
        return attempt(command_in(home, name, ["systemctl", "is-system-running"])).stdout.strip() or "unknown"

    # Ask sshd first, because a command on the host takes a hundred times as much processor time. Ask only until it
    # answers: OpenSSH 9.8 refuses an address for a while after many connections without a login.
    has_greeted = False
    while not ((has_greeted := has_greeted or _greets(address, 22)) and systemd() in ("running", "degraded")):
        if time.monotonic() > deadline:
            jobs = attempt(command_in(home, name, ["systemctl", "list-jobs", "--no-pager"])).stdout.strip()
            logs = docker_attempt("logs", "--tail", "5", container_name(home.identity, name))
            raise LabError(
                f"{name} ({address}) was not ready within {_READY_SECONDS} s: systemd is '{systemd()}'. "
                f"Pending jobs: {jobs or 'none'}. "
                f"Container log: {(logs.stdout + logs.stderr).strip() or 'empty'}"
            )
        time.sleep(0.2)


def _greets(address: str, port: int) -> bool:
    """Whether an SSH server answers at this address."""
    try:
        with socket.create_connection((address, port), timeout=2) as connection:
            return connection.recv(4) == b"SSH-"
    except OSError:
        return False


def _ensure_key(home: Home) -> str:
    if not home.key.exists():
        home.directory.mkdir(parents=True, exist_ok=True)
        run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f", str(home.key)])
    return home.key.with_suffix(".pub").read_text().strip()


def _write_known_hosts(home: Home, hosts: dict[str, str], kept: Iterable[str] = ()) -> None:
    lines = list(kept)
    for name, address in hosts.items():
        public = run(command_in(home, name, ["cat", "/etc/ssh/ssh_host_ed25519_key.pub"])).split()
        lines.append(f"{address},{name} {public[0]} {public[1]}\n")
    text = "".join(lines)
    if not home.known_hosts.exists() or home.known_hosts.read_text() != text:
        home.known_hosts.write_text(text)


def _apply_cuts(home: Home) -> None:
    state, present = home.load(), machines(home)
    addresses = {name: found.mac for name, found in present.items() if found.mac}
    for name in state.hosts:
        if name in present and present[name].pid:
            links.apply(present[name].pid, links.ruleset(name, state.cuts, addresses))


def _pids(home: Home) -> dict[str, int]:
    return {name: found.pid for name, found in machines(home).items() if found.pid}


def _existing_subnet(home: Home) -> str:
    """The subnet of this lab's network, or '' when there is no usable one."""
    answer = docker_attempt("network", "inspect", network_name(home.identity))
    if answer.returncode != 0:
        return ""
    raw = json.loads(answer.stdout)[0]
    return raw["IPAM"]["Config"][0]["Subnet"] if raw["Internal"] and raw["IPAM"]["Config"] else ""


def _make_network(home: Home, subnet: str) -> None:
    name = network_name(home.identity)
    _pass_vrrp(name, wanted=False)
    docker_attempt("network", "rm", name)
    remembered = home.load().subnet
    taken = list(_taken_networks())
    if not subnet and remembered and not any(ipaddress.IPv4Network(remembered).overlaps(each) for each in taken):
        subnet = remembered
    network = ipaddress.IPv4Network(subnet) if subnet else choose_subnet(home.identity, taken)
    addresses = ["--subnet", str(network), "--gateway", machine_address(network)]
    docker("network", "create", "--internal", *addresses, *labels_of(home), name)


def _pass_vrrp(network: str, *, wanted: bool) -> None:
    if network_id := docker_attempt("network", "inspect", "--format", "{{.Id}}", network).stdout.strip():
        links.pass_vrrp(network_id, wanted=wanted)


def list_routed_networks() -> Iterable[ipaddress.IPv4Network]:
    """Yield the networks to which the machine has a route."""
    for route in json.loads(run(["ip", "-json", "-4", "route", "show", "table", "all"]) or "[]"):
        if route["dst"] != "default":
            yield ipaddress.IPv4Network(route["dst"], strict=False)


def _taken_networks() -> Iterable[ipaddress.IPv4Network]:
    yield from list_routed_networks()
    identifiers = docker("network", "ls", "--quiet").split()
    # Another lab may remove its network meanwhile. The command then fails, but still prints the other networks.
    for raw in json.loads(docker_attempt("network", "inspect", *identifiers).stdout or "[]"):
        for config in raw["IPAM"]["Config"] or []:
            if ":" not in config.get("Subnet", ":"):
                yield ipaddress.IPv4Network(config["Subnet"])


def _make_room(count: int) -> None:
    """Raise the machine's limit on inotify instances if it is too low for `count` hosts and the tests' labs."""
    needed = 128 + _WATCHERS_PER_HOST * (count + _TEST_HOSTS)
    if int(_WATCHERS.read_text()) < needed:
        _WATCHERS.write_text(str(needed))


def _forget_dead_checkouts(home: Home) -> None:
    """Remove labs whose checkout no longer exists, such as a clone that was deleted while its lab ran."""
    kinds = (
        (["ps", "--all"], "{{.Names}}", ["rm", "--force", "--volumes"]),
        (["network", "ls"], "{{.Name}}", ["network", "rm"]),
        (["volume", "ls"], "{{.Name}}", ["volume", "rm"]),
    )
    for listing, name_field, removal in kinds:
        form = name_field + '\t{{.Label "swarmlab.root"}}'
        for row in docker(*listing, "--filter", "label=swarmlab.root", "--format", form).splitlines():
            name, root = row.split("\t")
            if not Path(root).exists():
                if removal[0] == "network":
                    _pass_vrrp(name, wanted=False)
                docker_attempt(*removal, name)
