"""Finds what services expect from running on one machine."""

from __future__ import annotations

import re

from ..api.answers import Json
from ..deploy.plan.hosts import HOST_NETWORK
from .mounts import is_tied_to_host
from .nodes import Findings, Node

_SOCKETS = ("/var/run/docker.sock", "/run/docker.sock")
_OF_THE_SYSTEM = re.compile(r"/|/(proc|sys|dev(?!/shm))(/.*)?|.*/docker\.sock")


def list_host_resources(params: Json) -> list[str]:
    """Return what a service shares only with the tasks on its host: paths, volumes, and the host's network."""
    mounts = [it for it in params["mounts"] if is_tied_to_host(it) or _is_in_memory(it)]
    sources = [it["source"] for it in mounts if not _OF_THE_SYSTEM.fullmatch(it["source"]) and "{{" not in it["source"]]
    uses_host = _uses_gateway(params) or (_is_on_host(params) and params.get("replicas") == 1)
    return sorted(
        {*sources, *([HOST_NETWORK] if uses_host and not params.get("mode", "").startswith("global") else [])}
    )


def drop_unshared_resources(local: dict[str, list[str]], services: dict[str, Json]) -> dict[str, list[str]]:
    """Drop the host resources that hold no persistent data, unless two services share them."""
    fleeting = {HOST_NETWORK} | {it["source"] for one in services.values() for it in one["mounts"] if _is_in_memory(it)}
    alone = {thing for thing in fleeting if sum(thing in things for things in local.values()) < 2}
    if any(HOST_NETWORK in local[name] and _uses_gateway(params) for name, params in services.items()):
        alone.discard(HOST_NETWORK)  # a program of the server may listen there
    return {name: [thing for thing in things if thing not in alone] for name, things in local.items()}


def _uses_gateway(params: Json) -> bool:
    return any("host-gateway" in addresses for addresses in params["hosts"].values())


def _is_on_host(params: Json) -> bool:
    return any(network["name"] == "host" for network in params["networks"])


def _is_in_memory(mount: Json) -> bool:
    return bool(((mount.get("driver_config") or {}).get("options") or {}).get("type") == "tmpfs")


def warn_about_sockets(services: Node, findings: Findings) -> None:
    """Warn about the services that mount the Docker socket.

    A program that lists containers on the socket misses those of the other hosts."""
    on_the_socket = [service for _name, service in services.items() if _list_socket_mounts(service)]
    if not on_the_socket:
        return
    # It is slow to load, and few projects need it.
    from .proxies import advice

    sites = advice.find_sites(services)
    general_remedy = "To cover all hosts, make the service global or use the program's Swarm mode"
    remedy = advice.format_advice(sites) if sites else general_remedy
    for service in on_the_socket:
        is_placed = service["deploy"]["mode"].value == "global" or service["deploy"]["placement"]["constraints"]
        for item in _list_socket_mounts(service) if sites or not is_placed else ():
            fact = "the mounted Docker socket lists only the containers of one host, not of the whole cluster"
            findings.warn(item, f"{fact}. {remedy}")
    for site in sites:
        advice.warn_about_gaps(site, services[site.name], findings)


def _list_socket_mounts(service: Node) -> list[Node]:
    return [item for item in service["volumes"] if item.get("source") in _SOCKETS]
