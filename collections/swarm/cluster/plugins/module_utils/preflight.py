# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Checks the prerequisites before anything is changed. Turns facts into findings without I/O.

A finding states what was found, what is required, and the command that fixes it. All findings of all hosts are reported
together, so that one playbook run reveals every problem.
"""

from __future__ import annotations

from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.supported import (
    ENGINES,
    PYTHONS,
    number,
    usable_distributions,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.address_choice import is_public
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.remedies import Action

MIN_MEMORY = 400 * 2**20
MIN_DISK = 1024 * 2**20
MAX_CLOCK_DIFFERENCE = 60
SHOWN = 10  # maximum number of container names in a notice
OUR_MARKS = range(0x4000, 0xC000)  # packet marks that the agent's routing rules can match
KERNEL = {"bridge": "bridges", "vxlan": "VXLAN", "veth": "veth pairs", "nat": "iptables' nat table"}
KEPT_LOG_DRIVERS = ("json-file", "local")  # the agent replaces the default `local` for its tasks
NEW_MACHINE_ID = "rm /etc/machine-id && systemd-machine-id-setup, then reboot; DHCP may then assign another address"
SWARM_GUIDE = "docs/how-to/from-swarm.md"
SWARM_PORTS = {"2377/tcp": "dockerd", "7946/tcp": "dockerd", "7946/udp": "dockerd", "4789/udp": "the kernel"}


def finding(check: str, found: str, wanted: str, fix: str) -> dict[str, str]:
    """Build a finding: one unmet prerequisite."""
    return {"check": check, "found": found, "wanted": wanted, "fix": fix}


def public_notice(facts):
    """Return a warning if container traffic between hosts uses a public address, otherwise ""."""
    path = facts["data_path_address"] or facts["address"]
    if not path or not is_public(path):
        return ""
    return (
        f"containers reach other hosts through the public address {path}. That is safe only with the cluster's "
        "encryption; see swarm_cluster_encryption."
    )


def version_findings(facts):
    """Findings about the versions of Python and the engine."""
    found = []
    oldest, *_between, newest = PYTHONS
    if not number(oldest) <= number(facts["python"]) <= number(newest):
        fix = f"set ansible_python_interpreter to one of these, or use {' or '.join(usable_distributions())}"
        found.append(finding("python", f"Python {facts['python']}", f"Python {oldest} to {newest}", fix))
    if facts["engine_version"] and number(facts["engine_version"]) < number(ENGINES[0]):
        fix = "upgrade the engine: https://docs.docker.com/engine/install"
        found.append(finding("engine", f"Docker {facts['engine_version']}", f"Docker {ENGINES[0]} or newer", fix))
    return found


def engine_findings(facts):
    """Findings about the installed engine and its planned options."""
    found, change = [], facts["engine_change"]
    if facts["engine_in_swarm"] and not facts.get("install_only"):
        text = "the engine is in Docker's own swarm mode"
        fix = f"follow {SWARM_GUIDE}. Do not leave the Swarm first: that can erase its services and secrets"
        found.append(finding("engine", text, "a plain engine", fix))
    if not facts["engine_path"] and facts["engine_version"]:
        fix = (
            "copy the data out of its volumes first, because removing a snap deletes its containers, images and "
            f"volumes. Then remove the engine; {Action.SAME_RUN()} installs a package"
        )
        text = f"Docker {facts['engine_version']} runs, but dockerd is missing: the engine is a snap or is not Docker"
        found.append(finding("engine", text, "an engine that runs as docker.service", fix))
    elif not facts["engine_path"] and not facts["package_manager"]:
        fix = "install Docker by hand: https://docs.docker.com/engine/install"
        text = "no dockerd and neither apt nor dnf"
        found.append(finding("engine", text, "an engine, or a way to install one", fix))
    if change.get("error"):
        found.append(finding("engine_options", change["error"], "a JSON object", "correct the file"))
    where = (
        "/etc/docker/daemon.json and swarm_engine_daemon_options, then: systemctl restart docker "
        "(without live-restore, that stops all containers)"
    )
    if change.get("iptables") is False:
        text = "the engine's option iptables is false, so published ports and outgoing connections do not work"
        found.append(finding("firewall", text, "iptables: true, the default", f"remove iptables from {where}"))
    return found


def software_findings(facts):
    """Findings about other programs that the cluster cannot run beside."""
    found = []
    if facts.get("kube_proxy") and not facts["agent"]:
        text = "Kubernetes' kube-proxy has rules here, and uses the same packet marks as the cluster (0x4000, 0x8000)"
        fix = "use another host, or remove Kubernetes from this one and reboot"
        found.append(finding("kubernetes", text, "a host without Kubernetes", fix))
    for port, holder in sorted(facts.get("dns_port_holders", {}).items()):
        text, fix = f"{port} is in use by {holder} on all addresses", f"stop {holder}, or bind it to single addresses"
        found.append(finding("port", text, "that port for the cluster's DNS server on its networks", fix))
    return found


def software_warnings(facts):
    """Warnings about other programs. Kubernetes on a host that already has the agent must not block its upgrade."""
    found = [
        f"WireGuard link {link} uses the packet mark {mark:#x}, which the cluster's routing rules can match. "
        f"Give it a FwMark outside {OUR_MARKS[0]:#x} to {OUR_MARKS[-1]:#x}, such as the default 51820."
        for link, mark in sorted(facts.get("wireguard_marks", {}).items())
        if mark in OUR_MARKS
    ]
    if facts.get("kube_proxy") and facts["agent"]:
        found.append(
            "Kubernetes' kube-proxy uses the same packet marks as the cluster (0x4000, 0x8000). "
            "Both can lose connections. Run them on different hosts."
        )
    if facts.get("firewalld_without_command"):
        found.append("firewalld runs, but firewall-cmd is missing, so it may reject the cluster's traffic. Install it.")
    if (driver := facts.get("engine_log_driver")) and driver not in KEPT_LOG_DRIVERS:
        found.append(
            f"the engine's log driver is {driver}. `swarm logs` and `swarm explain` lose a task's lines with its "
            "container, unless its service has the driver json-file."
        )
    return found


def containers_notice(facts):
    """Describe the effect on running containers. Returns "" if there are none or nothing changes for them."""
    names, change = facts["containers"], facts["engine_change"]
    action = "" if facts.get("engine_in_swarm") else change.get("action")  # missing if daemon.json is invalid
    if not names or (facts["agent"] and not action):
        return ""
    listed = ", ".join(names[:SHOWN]) + (f" and {len(names) - SHOWN} more" if len(names) > SHOWN else "")
    if action == "restart" and not change["live-restore"]:
        fate = "STOP, because the engine restarts and swarm_engine_daemon_options turns live-restore off"
    elif action == "restart":
        fate = (
            "keep running while the engine restarts for its new options, "
            "but published ports may refuse connections for a few seconds"
        )
    else:
        fate = "keep running; the engine does not restart"
    return f"{len(names)} running container{'s' if len(names) > 1 else ''} ({listed}) will {fate}."


def check_port(facts: dict[str, Any], protocol: str, number: int) -> list[dict[str, str]]:
    """Return a finding if another program has one of the agent's ports."""
    port = f"{number}/{protocol}"
    holder = facts.get("container_ports", {}).get(port) or facts["listening"].get(port)
    if holder in (None, "swarm-agent", "swarm-netcheck"):  # the latter is left by an interrupted run
        return []
    if facts["engine_in_swarm"] and holder == SWARM_PORTS.get(port):
        return []
    fix = f"stop {holder}, or change its port: ss -lnp sport = :{number}"
    if holder == "the kernel":
        fix = (
            "find the tunnel with `ip -d link` or `wg`, and give it another port. "
            f"If it is an overlay of a former Docker Swarm, see {SWARM_GUIDE}"
        )
    return [finding("port", f"{port} is in use by {holder}", "a free port", fix)]


def host_findings(facts, ports):
    """Findings on one host. `ports` are those the agent will use here: [(protocol, number)]."""
    found = []
    if not facts["root"]:
        found.append(finding("root", f"user {facts['user']}", "root", "add --become (and -K if sudo needs a password)"))
    if not facts["systemd"]:
        found.append(
            finding("systemd", f"process 1 is {facts['init']}", "systemd", "use a system that boots with systemd")
        )
    found += version_findings(facts)
    for feature, present in facts["kernel_features"].items():
        # system_needs.py deals with modules that the kernel's package lacks.
        if not present and {"nat": "nf_nat"}.get(feature, feature) not in facts.get("lacking_modules", ()):
            fix = f"modprobe {'iptable_nat' if feature == 'nat' else feature}, or install all modules of the kernel"
            found.append(finding("kernel", f"no {KERNEL[feature]}", f"{KERNEL[feature]} in the kernel", fix))
    found += engine_findings(facts) + software_findings(facts)
    for protocol, port in ports:
        found += check_port(facts, protocol, port)
    if facts["memory"] < MIN_MEMORY:
        found.append(
            finding("memory", f"{facts['memory'] // 2**20} MiB", f"{MIN_MEMORY // 2**20} MiB or more", "add memory")
        )
    if facts["disk_free"] < MIN_DISK:
        wanted = f"{MIN_DISK // 2**20} MiB free"
        fix = "enlarge the disk, or delete what you no longer need; `docker system df` shows what the engine uses"
        found.append(finding("disk", f"{facts['disk_free'] // 2**20} MiB free on /var/lib", wanted, fix))
    if facts["address_finding"]:
        found.append(facts["address_finding"])
    return found


def clock_findings(asked, told, answered):
    """Check the host's clock reading `told` against the controller's times `asked` and `answered`.

    The host read its clock at an unknown moment in that interval, which can be long on a busy machine. So only the
    smallest possible offset counts.
    """
    ahead, behind = told - answered, asked - told
    if max(ahead, behind) <= MAX_CLOCK_DIFFERENCE:
        return []
    word, seconds = ("ahead of", ahead) if ahead > behind else ("behind", behind)
    wanted = f"at most {MAX_CLOCK_DIFFERENCE} s: certificates depend on the time"
    return [finding("clock", f"at least {seconds:.0f} s {word} the controller", wanted, "timedatectl set-ntp true")]


def fleet_findings(hosts, now):
    """Compare the hosts with each other and with the controller. Takes {name: facts}, returns {name: [finding]}.

    `now` is the controller's clock, read after all hosts have answered.
    """
    result = {
        name: clock_findings(facts["asked_at"], facts["time"], now) if facts.get("asked_at") else []
        for name, facts in hosts.items()
    }
    fixes = {
        "hostname": ("hostname", "hostnamectl set-hostname NAME"),
        "machine_id": ("machine id", NEW_MACHINE_ID),
        "address": ("address", "set swarm_cluster_address for each host in the inventory"),
    }
    for key, (word, fix) in fixes.items():
        owners = {}
        for name, facts in hosts.items():
            if facts.get(key):
                owners.setdefault(facts[key], []).append(name)
        for value, names in owners.items():
            for name in names if len(names) > 1 else []:
                others = ", ".join(other for other in names if other != name)
                is_one_server = all(hosts[one].get(fact) == hosts[name].get(fact) for one in names for fact in fixes)
                advice = f"if these are one server, correct ansible_host; otherwise {fix}" if is_one_server else fix
                result[name].append(finding(key, f"{word} {value}, as on {others}", f"a unique {word}", advice))
    floating = {name: facts["floating"] for name, facts in hosts.items() if "floating" in facts}
    ours = {one["installed"] for one in floating.values()}
    for name, one in floating.items():
        if one["answered_by"] and one["wanted"] not in ours:
            text = f"the machine {one['answered_by']} already has {one['wanted']}"
            fix = "change swarm_router_address; if that is a router of this cluster, run without --limit"
            result[name].append(finding("router_address", text, "a free address", fix))
    return result
