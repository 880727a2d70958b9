"""Reads routers and routes from a manager."""

from __future__ import annotations

import time

from ..api.answers import Json
from ..api.client import Client
from ..api.parts import labels_of
from ..api.schema import Node, RouteList
from ..rules.route_labels import group_by_route

ROUTER_LABEL = "swarm.http.router"
HOST_LABEL = "swarm.http.host"
ELECTION = 3  # seconds after which a router that hears no holder has taken a floating address, and has reported it


def read_route_claims(labels: dict[str, str]) -> set[tuple[str, str]]:
    """Return the host names and paths that a service's labels request."""
    first = {HOST_LABEL: labels.get(HOST_LABEL, "")}
    routes = [first | {label: labels[name] for label, name in own.items()} for own in group_by_route(labels).values()]
    return {
        (name.strip().lower(), own.get("swarm.http.path", "").rstrip("/"))
        for own in routes
        for name in f"{own[HOST_LABEL]},{own.get('swarm.http.redirect_from', '')}".split(",")
        if name.strip()
    }


def read_routes(client: Client) -> RouteList:
    """Return the cluster's Routes and Routers."""
    found: RouteList = client.get("/swarm-agent/v1/routes")
    return found


def read_routers(client: Client, nodes: list[Node]) -> list[Json]:
    """Summarize the routers. A cluster without any costs no request."""
    if not any(labels_of(node).get(ROUTER_LABEL) == "true" for node in nodes):
        return []
    return [
        {
            "id": it["NodeID"],
            "hostname": it["Hostname"],
            "state": it["State"],
            "version": it["Version"],
            "error": it["Error"],
        }
        for it in read_routes(client)["Routers"]
    ]


def describe_router_problem(router: Json) -> str:
    """Return why a router does not serve the latest routes; "" if it does."""
    reason = f": {router['error']}" if router["error"] else ""
    return "" if router["state"] == "ready" else f"the router on {router['hostname']} is {router['state']}{reason}"


def warn_of_removed_router(client: Client, hostname: str) -> list[str]:
    """Return a warning with the sites that a host stops serving; none if the cluster has no routes."""
    sites = ", ".join(sorted({route["Host"] for route in read_routes(client)["Routes"]}))
    if not sites:
        return []
    return [
        f"{hostname} stops being a router, so visitors of its address no longer reach {sites}. "
        "If this is a mistake, set swarm_router to true for the host."
    ]


def find_floating_problems(client: Client, addresses: list[str]) -> list[str]:
    """Return why these floating addresses do not have one holder each. A good result is rechecked after ELECTION."""
    for pause in (0, ELECTION) if addresses else ():
        time.sleep(pause)
        known = {one["Address"]: one["Problem"] for one in read_routes(client).get("Floating", ())}
        if found := list(filter(None, (known.get(one, f"no router reports {one}") for one in addresses))):
            return found
    return []
