"""Turns a stack's maintenance mode on and off, and waits for the routers. The functions raise ClientError."""

from __future__ import annotations

from collections.abc import Sequence

from ..api.client import Client, join_path
from ..api.errors import ClientError
from ..api.polling import poll, read_patiently
from ..api.schema import MaintenanceSettings, MaintenanceStatus, RouteList, RouterStatus
from ..resources.routes import read_routes

PATH = "/swarm-agent/v1/maintenance"
RETRY_AFTER = 300  # seconds
OFF: MaintenanceStatus = {
    "Enabled": False,
    "Since": "",
    "User": "",
    "Settings": {"Allow": [], "RetryAfter": 0, "Page": ""},
    "Warnings": [],
}
_STORED = "the change is stored, and each router applies it as soon as it can; `swarm route ls` shows the routers"


def read_maintenance(client: Client, stack: str) -> MaintenanceStatus:
    """Return the stack's state."""
    state: MaintenanceStatus = client.get(join_path(PATH, stack))
    return state


def build_settings(allow: Sequence[str], retry_after: int, page: str) -> MaintenanceSettings:
    """Return the settings of a request. An entry of `allow` may hold several addresses with commas."""
    addresses = [address for entry in allow for address in entry.split(",")]
    return {"Allow": addresses, "RetryAfter": retry_after, "Page": page}


def start_maintenance(
    client: Client, stack: str, settings: MaintenanceSettings, user: str, dry_run: bool = False
) -> MaintenanceStatus:
    """Store the settings in place of earlier ones, and return the new state."""
    request = {"Settings": settings, "User": user, "DryRun": dry_run}
    state: MaintenanceStatus = client.post(join_path(PATH, stack), request)
    return state


def end_maintenance(client: Client, stack: str) -> None:
    """Remove the stack's maintenance with its settings."""
    client.delete(join_path(PATH, stack))


def list_lagging_routers(routers: list[RouterStatus]) -> list[str]:
    """Return the routers that are up and lack the latest routes, each with its reason."""
    lagging = (router for router in routers if router["State"] not in ("ready", "down"))
    return [f"{router['Hostname']} ({router['Error'] or router['State']})" for router in lagging]


def list_router_warnings(routers: list[RouterStatus]) -> list[str]:
    """Return a warning for each router that the managers cannot reach."""
    return [
        f"router {router['Hostname']} is down; if it still has visitors, it serves them as before until it returns"
        for router in routers
        if router["State"] == "down"
    ]


def await_routers(client: Client, timeout: float) -> RouteList:
    """Wait until each router that is up serves the stored state, and return the routes and routers."""
    for _waited in poll(timeout):
        listed = read_patiently(lambda: read_routes(client), _STORED)
        lagging = list_lagging_routers(listed["Routers"])
        if not lagging:
            break
    else:
        cause = f"after {timeout:g} s, these routers have not applied the change: {', '.join(lagging)}"
        raise ClientError(cause, remedy=_STORED)
    if {router["State"] for router in listed["Routers"]} == {"down"}:
        raise ClientError("all routers are down, so none has applied the change", remedy=_STORED)
    return listed
