# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Finds what services expect from running on one machine."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.deployment.hosts import HOST_NETWORK
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.mounts import ties_to_a_host
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Findings, Node

Entry = dict[str, Any]
_SOCKETS = ("/var/run/docker.sock", "/run/docker.sock")
_OF_THE_SYSTEM = re.compile(r"/|/(proc|sys|dev(?!/shm))(/.*)?|.*/docker\.sock")
_PROXY_LABEL = re.compile(r"traefik\..*|caddy(_[0-9]+)?")


def local_things(params: Entry) -> list[str]:
    """What a service shares only with the tasks on its host: paths, volumes, and the host's network."""
    mounts = [it for it in params["mounts"] if ties_to_a_host(it) or _is_in_memory(it)]
    sources = [it["source"] for it in mounts if not _OF_THE_SYSTEM.fullmatch(it["source"]) and "{{" not in it["source"]]
    uses_host = _is_on_host(params) or any("host-gateway" in addresses for addresses in params["hosts"].values())
    return sorted({*sources, *([HOST_NETWORK] if uses_host and params.get("replicas") == 1 else [])})


def without_loners(local: dict[str, list[str]], services: dict[str, Entry]) -> dict[str, list[str]]:
    """Leave out what holds no lasting data, unless two services meet there."""
    fleeting = {HOST_NETWORK} | {it["source"] for one in services.values() for it in one["mounts"] if _is_in_memory(it)}
    alone = {thing for thing in fleeting if sum(thing in things for things in local.values()) < 2}
    if not any(HOST_NETWORK in local[name] and _is_on_host(params) for name, params in services.items()):
        alone.add(HOST_NETWORK)  # published ports answer on every host
    return {name: [thing for thing in things if thing not in alone] for name, things in local.items()}


def _is_on_host(params: Entry) -> bool:
    return any(network["name"] == "host" for network in params["networks"])


def _is_in_memory(mount: Entry) -> bool:
    return bool(((mount.get("driver_config") or {}).get("options") or {}).get("type") == "tmpfs")


def warn_about_sockets(services: Node, findings: Findings) -> None:
    """A program that lists containers on the socket misses those of the other hosts."""
    sites = [f"{name}: {', '.join(_route_labels(it))}" for name, it in services.items() if _is_behind_a_proxy(it)]
    advice = "For all hosts, make it global or use the program's Swarm mode"
    if sites:
        advice = f"A proxy would miss tasks. Let the cluster's routers serve them, with the labels {'; '.join(sites)}"
    for _name, service in services.items():
        is_placed = service["deploy"]["mode"].value == "global" or service["deploy"]["placement"]["constraints"]
        for item in service["volumes"] if sites or not is_placed else ():
            if item.get("source") in _SOCKETS:
                findings.warn(item, f"the socket lists only the containers of one host. {advice}")


def _is_behind_a_proxy(service: Node) -> bool:
    labels = service.get("labels", {})
    is_labelled = any(map(_PROXY_LABEL.fullmatch, labels)) and labels.get("traefik.enable") != "false"
    return is_labelled or service["environment"].has("VIRTUAL_HOST")


def _route_labels(service: Node) -> Iterator[str]:
    labels, variables = service.get("labels", {}), service.get("environment", {})
    text = "\n".join(f"{name}={value}" for name, value in labels.items())
    hosts = re.findall(r"Host\(`([^`]+)`", text) or [labels.get("caddy") or variables.get("VIRTUAL_HOST") or "NAME"]
    yield f"swarm.http.host={','.join(dict.fromkeys(hosts))}"
    ports = [*re.findall(r"(?:server\.port=|upstreams )([0-9]+)", text), variables.get("VIRTUAL_PORT")]
    if ports[0]:
        yield f"swarm.http.port={ports[0]}"
