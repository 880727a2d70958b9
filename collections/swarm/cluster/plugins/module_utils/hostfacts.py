# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Gathers host facts from /proc, /sys and a few harmless probes. Changes nothing.

Bridge and VXLAN support is probed in a temporary network namespace, because module lists omit built-in features and do
not exist inside containers.
"""

from __future__ import annotations

import json
import os
import platform
import pwd
import re
import shutil
import socket
import subprocess
import sys
import time
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils import engineconfig, feature_level
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules import overlaps, router_vrrp

COMMANDS = ("dockerd", "ip", "iptables", "modprobe")
APPARMOR = ("/sys/kernel/security/apparmor", "/sys/module/apparmor/parameters/enabled")
ENGINE_SOCKET = "/run/docker.sock"
AGENT = "/opt/swarm-agent/current"
ROUTER = "swarm-router"
WIREGUARD_PROGRAMS = ("wireguard-go", "wireguard")  # distributions give it either name
VIRTUAL = re.compile(r"^(lo|docker|br-|veth|virbr|vxlan|cni|flannel|sw)")
RESOLVER_FILES = ("/etc/resolv.conf", "/run/systemd/resolve/resolv.conf")
OVERLAY_LABEL = "com.docker.swarm.network.id"  # on the engine's bridge network of each overlay
DNS_PORT = 7953  # of the agent's DNS server, on each network's bridge
MAX_ROUTES = 4096
LISTENING = {"tcp": "0A", "udp": "07"}


def complete_path() -> None:
    """Let this process find root's programs. A sudo without secure_path keeps the PATH of the user."""
    os.environ["PATH"] = os.pathsep.join([*os.get_exec_path(), "/usr/sbin", "/sbin", "/usr/local/sbin"])


def run(command):
    """(code, output) of a command, (127, "") when it does not exist or hangs."""
    try:
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=10, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return 127, ""
    return done.returncode, done.stdout.decode("utf-8", "replace")


def contents(path):
    """Return a small file's stripped text, or "" if it cannot be read."""
    try:
        with open(path, errors="replace") as file:
            return file.read().strip()
    except OSError:
        return ""


def ip_list(*words):
    """The IPv4 entries that an `ip` command lists; none if it fails."""
    code, output = run(["ip", "-j", "-4", *words])
    try:
        return json.loads(output) if code == 0 else []
    except ValueError:
        return []


def uses(engine_dns):
    """The addresses, gateways, routes and DNS servers that the host uses outside the cluster."""
    resolvers = {path: re.findall(r"(?m)^[ \t]*nameserver[ \t]+(\S+)", contents(path)) for path in RESOLVER_FILES}
    resolvers["the engine's option dns"] = (
        [str(server) for server in engine_dns] if isinstance(engine_dns, list) else []
    )
    return overlaps.list_used_addresses(
        ip_list("address"), ip_list("route", "show", "table", "all")[:MAX_ROUTES], resolvers
    )


def addresses():
    """The host's IPv4 addresses by interface, except loopback, the floating one and those of container engines."""
    found = {}
    for interface in ip_list("address", "show", "up"):
        name = interface.get("ifname", "")
        for entry in interface.get("addr_info", []):
            if entry.get("scope") == "global" and entry.get("label") != router_vrrp.LABEL and not VIRTUAL.match(name):
                found.setdefault(name if name not in found else f"{name}:{len(found)}", entry["local"])
    return found


def source_for(destination: str) -> str:
    """The address from which the kernel would send to the destination; "" without a route. Sends nothing."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        try:
            asking.connect((destination, 9))
        except OSError:
            return ""
        return str(asking.getsockname()[0])


def trial(*command):
    """Whether a command succeeds in a network namespace of its own."""
    return run(["unshare", "--net", *command])[0] == 0


def known(module):
    """Whether the kernel has loaded a module, or could load it."""
    return os.path.isdir(f"/sys/module/{module}") or run(["modprobe", "--dry-run", "--quiet", module])[0] == 0


def has_wireguard():
    """Whether the kernel has WireGuard."""
    return os.path.isdir("/sys/module/wireguard") or trial("ip", "link", "add", "t0", "type", "wireguard")


def kernel_features():
    """Which parts of the data plane the kernel has."""
    return {
        "bridge": known("bridge") or trial("ip", "link", "add", "t0", "type", "bridge"),
        "vxlan": known("vxlan") or trial("ip", "link", "add", "t0", "type", "vxlan", "id", "1", "dstport", "4789"),
        "veth": known("veth") or trial("ip", "link", "add", "t0", "type", "veth", "peer", "name", "t1"),
        "nat": any(known(name) for name in ("iptable_nat", "nft_chain_nat", "nf_nat"))
        or trial("iptables", "-t", "nat", "-L", "-n"),
    }


def open_files(pid):
    """Yield the link targets in /proc/PID/fd, or nothing if the process is gone. Skips files closed meanwhile."""
    folder = f"/proc/{pid}/fd"
    try:
        names = os.listdir(folder)
    except OSError:
        return
    for name in names:
        try:
            yield os.readlink(f"{folder}/{name}")
        except OSError:
            continue


def listening(ports, everywhere=False):
    """Map each of these ports that is in use to its owner: {"2377/tcp": "swarm-agent"}. If the agent is installed, the
    kernel's VXLAN and WireGuard sockets count as the agent's. `everywhere` counts only sockets on all addresses."""
    inodes = {}
    for protocol, number in ports:
        for family in ("", "6"):
            for line in contents(f"/proc/net/{protocol}{family}").splitlines()[1:]:
                fields = line.split()
                address, port = (int(part, 16) for part in fields[1].split(":"))
                if port == number and fields[3] == LISTENING[protocol] and not (everywhere and address):
                    inodes[fields[9]] = f"{number}/{protocol}"
    found = dict.fromkeys(inodes.values(), "the kernel")
    for pid in [entry for entry in os.listdir("/proc") if entry.isdecimal()] if inodes else []:
        for link in open_files(pid):
            if link.startswith("socket:[") and link[8:-1] in inodes:
                command = contents(f"/proc/{pid}/cmdline").replace("\0", " ")
                name = "swarm-agent" if "swarm-agent" in command else contents(f"/proc/{pid}/comm")
                port = inodes[link[8:-1]]
                if f"/{ROUTER}.service" not in contents(f"/proc/{pid}/cgroup"):
                    found[port] = name
                elif found[port] == "the kernel":  # another HAProxy can share the port, and must be named
                    found[port] = ROUTER
    for port in ("4789/udp", "4790/udp") if os.path.exists(AGENT) else ():
        if found.get(port) in ("the kernel", *WIREGUARD_PROGRAMS):
            found[port] = "swarm-agent"
    return found


def other_software():
    """Facts about programs whose marks, rules or ports can collide with the cluster's."""
    marks = re.findall(r"^(\S+)\s+(0x[0-9a-f]+)$", run(["wg", "show", "all", "fwmark"])[1], re.MULTILINE)
    return {
        "kube_proxy": os.path.exists("/sys/class/net/kube-ipvs0")
        or run(["iptables", "-w", "5", "-t", "nat", "-S", "KUBE-MARK-MASQ"])[0] == 0,
        "wireguard_marks": {link: int(mark, 16) for link, mark in marks},
        "firewalld_without_command": os.path.isdir("/run/firewalld")
        and not shutil.which("firewall-cmd")
        and run(["systemctl", "is-active", "--quiet", "firewalld"])[0] == 0,
        "dns_port_holders": listening([("udp", DNS_PORT), ("tcp", DNS_PORT)], everywhere=True),
    }


def needed_commands():
    """The programs that this host needs to start containers. If the kernel enforces AppArmor, the engine must load a
    profile and starts no container without it."""
    directory, enabled = APPARMOR
    enforced = os.path.isdir(directory) and contents(enabled) == "Y"
    return (*COMMANDS, "apparmor_parser") if enforced else COMMANDS


def find_container_ports(containers: list[dict[str, Any]]) -> dict[str, str]:
    """Return the holder of each port that a container publishes. The socket, if there is one, is the engine's."""
    holders = {}
    for container in containers:
        name = (container.get("Names") or [container["Id"]])[0].lstrip("/")
        project = (container.get("Labels") or {}).get("com.docker.compose.project")
        holder = f"the container {name} of the Compose project {project}" if project else f"the container {name}"
        for port in container.get("Ports") or []:
            if port.get("PublicPort"):
                holders[f"{port['PublicPort']}/{port['Type']}"] = holder
    return holders


def engine_facts(client_class):
    """Query the engine for its facts. Returns defaults if it is missing or does not answer."""
    client = client_class(ENGINE_SOCKET, 10)
    try:
        info, containers, networks = client.get("/info"), client.get("/containers/json"), client.get("/networks")
    except Exception:
        info, containers, networks = {}, [], []
    return {
        "overlays": {
            config["Subnet"]: network["Name"]
            for network in networks
            if OVERLAY_LABEL in (network.get("Labels") or {})
            for config in (network.get("IPAM") or {}).get("Config") or []
            if "." in config.get("Subnet", "")
        },
        "engine_version": info.get("ServerVersion") or "",
        "engine_root": info.get("DockerRootDir") or "/var/lib/docker",
        "engine_in_swarm": engineconfig.is_in_swarm_mode(info, {}),
        "engine_reload_losses": engineconfig.list_reload_losses(info),
        "container_ports": find_container_ports(containers),
        "engine_log_driver": info.get("LoggingDriver") or "",
        "engine_firewall": (info.get("FirewallBackend") or {}).get("Driver") or "",
        "containers": sorted(container["Names"][0].lstrip("/") for container in containers if container.get("Names")),
    }


def package_manager():
    """The host's package manager: "apt", "dnf", or "" if it has neither."""
    for name in ("apt-get", "dnf"):
        if shutil.which(name):
            return name.removesuffix("-get")
    return ""


def gather(ports, controller_time, client_class):
    """All facts of this host, apart from the address choice."""
    told = time.time()  # read the clock first, because the rest is slow
    complete_path()
    release = dict(
        line.split("=", 1) for line in contents("/etc/os-release").splitlines() if "=" in line and line[0] != "#"
    )
    release = {key: value.strip("\"'") for key, value in release.items()}
    memory = re.search(r"MemTotal:\s+(\d+) kB", contents("/proc/meminfo"))
    disk = shutil.disk_usage("/var/lib")
    return {
        "hostname": socket.gethostname(),
        "machine_id": contents("/etc/machine-id"),
        "root": os.geteuid() == 0,
        "user": pwd.getpwuid(os.geteuid()).pw_name,
        "login_user": os.environ.get("SUDO_USER") or pwd.getpwuid(os.geteuid()).pw_name,
        "systemd": os.path.isdir("/run/systemd/system"),
        "init": contents("/proc/1/comm"),
        "python": platform.python_version(),
        "architecture": platform.machine(),
        "platform": f"{sys.version_info[0]}.{sys.version_info[1]}/{platform.machine()}",
        "distribution": release.get("ID", "unknown"),
        "distribution_version": release.get("VERSION_ID", ""),
        "families": [release.get("ID", ""), *release.get("ID_LIKE", "").split()],
        "kernel": platform.release(),
        "kernel_features": kernel_features(),
        "memory": int(memory.group(1)) * 1024 if memory else 0,
        "disk_free": disk.free,
        "time": told,
        "asked_at": controller_time,
        "addresses": addresses(),
        "default_route_address": source_for("192.0.2.1"),  # an address that only the default route leads to
        "listening": listening(ports),
        "engine_path": shutil.which("dockerd") or "",
        **engine_facts(client_class),
        **other_software(),
        "agent": os.path.exists(AGENT),
        "wireguard": has_wireguard(),
        "feature_level": feature_level.of_cluster(),
        "package_manager": package_manager(),
    }
