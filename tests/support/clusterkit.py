"""Shared helpers for cluster tests: install the agent on hosts, and create, inspect and dissolve clusters."""

from __future__ import annotations

import json
import os
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from tests.support.labkit import Host, Lab, Result
from tests.support.playbooks import play
from tests.support.waiting import eventually

_with_agent: set[str] = set()
"""Hosts that got the agent in this run."""

BRIEFLY = "--update-monitor=1s"
"""Option for `docker service create` that shortens how long the CLI monitors running tasks before it returns.

It also applies when the service is scaled or updated later. The default is 5 s.
"""


def has_agent(host: Host) -> bool:
    """Whether the host got the agent in this run, and it still runs."""
    return host.name in _with_agent and host.exec("systemctl is-active swarm-agent", check=False).code == 0


def with_agents(lab: Lab) -> Lab:
    """Return the lab with this checkout's agent running on every host and all images loaded.

    Benchmarks use it on hosts that last. Agents are installed once per run. LAB_DEPLOYED=1 skips the installation.
    """
    if not os.environ.get("LAB_DEPLOYED"):
        lacking = [host.name for host in lab if not has_agent(host)]
        if lacking:
            play("site.yml", "--skip-tags", "cluster", "--limit", ":".join(lacking))
            _with_agent.update(lacking)
    lab.images()
    return lab


def outside(lab: Lab) -> None:
    """Make every host leave its cluster, and check that no task containers remain."""
    with ThreadPoolExecutor(len(lab.hosts)) as pool:
        told = dict(zip(lab, pool.map(lambda host: host.docker("info").out, lab), strict=True))
        members = [host for host, text in told.items() if "Swarm: inactive" not in text]
        managers = [host for host in members if "Is Manager: true" in told[host]]
        # Managers leave in turn, because the others have to agree.
        groups = [managers, *([host] for host in members if host not in managers)]
        list(pool.map(lambda group: [host.docker("swarm leave --force", timeout=120) for host in group], groups))
    for host in lab:
        left = host.engine("ps -aq --filter label=com.docker.swarm.task.id").out.split()
        assert not left, f"{host.name} still has containers of tasks: {left}"


def cluster(lab: Lab) -> Host:
    """Create a new cluster with host1 as manager and the other hosts as workers. Return host1.

    Its owner has declined backups, so data without them is no problem in its status."""
    outside(lab)
    first = lab.host("host1")
    first.docker("swarm", "init", "--advertise-addr", first.address)
    first.exec("swarmctl backup off --yes", check=False)
    token = first.docker("swarm join-token -q worker").out
    workers = [host for host in lab if host is not first]
    with ThreadPoolExecutor(len(workers) or 1) as pool:
        list(pool.map(lambda host: host.docker("swarm", "join", "--token", token, f"{first.address}:2377"), workers))
    eventually(lambda: [node["Status"] for node in nodes(first)] == ["Ready"] * len(lab.hosts))
    return first


def create(first: Host, name: str, *options: str, command: tuple[str, ...] = ("sleep", "1d"), **how: Any) -> Result:
    """Create a service of alpine, by default one that runs until it is stopped."""
    watch = [] if any(option.endswith("-job") for option in options) else [BRIEFLY]  # jobs are not updated
    return first.docker("service", "create", "--name", name, *watch, *options, "alpine", *command, timeout=90, **how)


def nodes(host: Host) -> list[dict[str, Any]]:
    """`docker node ls` as objects."""
    return [json.loads(line) for line in host.docker("node", "ls", "--format", "{{json .}}").lines]


def tasks(host: Host, service: str) -> list[dict[str, str]]:
    """`docker service ps`, newest first within each slot. Images have the declared name, without the digest."""
    keys = ("id", "name", "image", "node", "desired", "current", "error")
    columns = ("ID", "Name", "Image", "Node", "DesiredState", "CurrentState", "Error")
    form = "\t".join(f"{{{{.{column}}}}}" for column in columns)
    lines = host.docker("service", "ps", "--no-trunc", "--format", form, service).out.splitlines()
    found = [dict(zip(keys, (line + "\t").split("\t"), strict=False)) for line in lines]
    return [{**task, "image": task["image"].partition("@")[0]} for task in found]


def running(host: Host, service: str) -> list[dict[str, str]]:
    """The tasks whose observed state and desired state are both Running."""
    return [
        task for task in tasks(host, service) if task["current"].startswith("Running") and task["desired"] == "Running"
    ]


def task_containers(host: Host, service: str) -> list[str]:
    """Names of the running containers of a service on one host, from its plain engine."""
    names = host.engine("ps", "--format", "{{.Names}}", "--filter", f"label=com.docker.swarm.service.name={service}")
    return names.out.split()


def http(host: Host, port: int) -> Any:
    """The response of the `whoami` behind a published port of this host, or None if the request fails."""
    try:
        return host.http(port)
    except OSError:
        return None


def promote_workers(first: Host) -> None:
    """Make host2 and host3 managers, and wait until they are part of the quorum."""
    first.docker("node promote host2 host3")
    eventually(lambda: sorted(node["ManagerStatus"] for node in nodes(first)) == ["Leader", "Reachable", "Reachable"])
