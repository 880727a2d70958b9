"""Compares what our reader loads with what the real `docker compose config` prints.

Both become flat dicts from a key's path to its value as text. Only spelling is normalized: defaults that one side
writes out, units, and the order of lists in which it means nothing.
"""

import json
import os
import posixpath
import subprocess

from swarm_client.compose.finding import complete_request
from swarm_client.compose.nodes import ComposeError, Findings
from swarm_client.compose.objects import Objects
from swarm_client.compose.project import Request, add_default_context, load_project
from swarm_client.rules.values import duration, size

PAIRS = ("environment", "labels", "args", "sysctls", "options", "driver_opts", "annotations")
DURATIONS = ("interval", "timeout", "start_period", "start_interval", "stop_grace_period", "delay", "monitor", "window")
SIZES = ("memory", "mem_limit", "mem_reservation", "memswap_limit", "shm_size", "size")
DEFAULTS = {
    "ports": {"mode": "ingress", "protocol": "tcp"},
    "depends_on": {"required": True},
    "build": {"dockerfile": "Dockerfile"},
    "bind": {"create_host_path": True},
    "devices": {"count": -1},
    "gpus": {"count": -1},
}
UNORDERED = ("cap_add", "cap_drop", "profiles", "expose", "dns", "dns_opt", "dns_search", "security_opt", "tmpfs")
NOT_READ = ("develop", "blkio_config", "post_start", "pre_stop", "models", "provider", "version", "include", "extends")


def theirs(program, folder, variables):
    """Return the project as Compose sees it, or its error."""
    done = subprocess.run(
        [program, "config", "--format", "json"],
        cwd=folder,
        env={"HOME": os.path.expanduser("~"), **variables},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        return done.stderr
    project = json.loads(done.stdout.replace("$$", "$"))
    for service in project["services"].values():
        for owner in (service, service.get("build", {})):
            hosts = {}
            for name, address in (entry.split("=", 1) for entry in owner.get("extra_hosts", [])):
                hosts.setdefault(name, []).append(address)
            owner["extra_hosts"] = hosts
        limits = service.get("ulimits", {})
        limits.update({name: {"soft": it, "hard": it} for name, it in limits.items() if not isinstance(it, dict)})
    return project


def ours(folder, variables):
    """Return the project as our reader sees it, or its error."""
    findings = Findings()
    try:
        project = load_project(
            complete_request(Request([], "", variables=variables), str(folder), [], findings), findings
        )
    except ComposeError as error:
        return str(error)
    found = {**project.document.to_plain(), "name": project.name}
    for name, node in project.document["services"].items():
        service = found["services"][name] = add_default_context(node, project.request.folder).to_plain()
        if not service.get("networks") and not service.get("network_mode"):
            service["networks"] = {"default": None}
        hosts = service.get("extra_hosts") or {}
        hosts.update({host: [address.strip("[]") for address in addresses] for host, addresses in hosts.items()})
    for kind in ("networks", "volumes", "secrets", "configs"):
        entries = found[kind] = {"default": None} if kind == "networks" else {}
        for key in [*entries, *dict(project.document[kind].items())]:
            node = project.document[kind][key]
            name = Objects(project).resolve_name(key, node)
            entries[key] = {**(node.to_plain() or {}), "name": name, "external": bool(node["external"])}
    return found


def differences(mine, reference):
    """Return {path: (ours, theirs)} for two projects. Compose leaves out the objects that no service uses."""
    for kind in ("networks", "volumes", "secrets", "configs"):
        mine[kind] = {key: entry for key, entry in mine[kind].items() if key in reference.get(kind, {})}
    left, right = dict(_flat(_tidied(mine), ())), dict(_flat(_tidied(reference), ()))
    return {key: (left.get(key), right.get(key)) for key in sorted({*left, *right}) if left.get(key) != right.get(key)}


def _tidied(project):
    for service in project["services"].values():
        implied = [link.partition(":")[0] for link in service.get("links") or []]
        implied += [source.partition(":")[0] for source in service.get("volumes_from") or []]
        implied += [(service.get(key) or "").removeprefix("service:") for key in ("network_mode", "ipc", "pid")]
        service["depends_on"] = {k: v for k, v in (service.get("depends_on") or {}).items() if k not in implied}
        service["networks"] = {name: {"on": True, **(it or {})} for name, it in (service.get("networks") or {}).items()}
        for entry in service.get("secrets") or []:
            entry["target"] = posixpath.join("/run/secrets", entry.get("target") or entry["source"])
        for entry in service.get("volumes") or []:
            entry.update({key: posixpath.normpath(entry[key]) for key in ("source", "target") if entry.get(key)})
        for key in UNORDERED:
            service[key] = sorted(set(service.get(key) or []))
        service.pop("label_file", None)
    return project


def _flat(value, path):
    names = [part for part in path if isinstance(part, str)]
    key, parent = names[-1] if names else "", names[-2] if len(names) > 1 else ""
    if isinstance(value, dict):
        for name, part in value.items():
            if key in PAIRS or not (name.startswith("x-") or name in NOT_READ):
                yield from _flat(part, (*path, name))
    elif isinstance(value, list):
        for index, part in enumerate(value):
            yield from _flat(part, (*path, index))
    elif parent in PAIRS or isinstance(path[-1], int):
        if value is not None or parent == "labels":
            yield ".".join(map(str, path)), value or ""
    else:
        value = -1 if (key, value) == ("count", "all") else value
        group = names[2] if len(names) > 2 and names[2] == "depends_on" else parent
        if value and str(DEFAULTS.get(group, {}).get(key)) != str(value):
            yield ".".join(map(str, path)), _text(key, value)
        elif value is False and DEFAULTS.get(group, {}).get(key):
            yield ".".join(map(str, path)), "false"


def _text(key, value):
    if key in DURATIONS:
        return str(duration(value))
    if key in SIZES and str(value) != "-1":
        return str(size(value))
    if key == "mode" and isinstance(value, str) and value.isdecimal():
        return str(int(value, 8))
    return f"{float(value):g}" if key in ("cpus", "max_failure_ratio") else str(value)
