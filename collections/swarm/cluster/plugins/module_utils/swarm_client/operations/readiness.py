"""Asks a cluster whether it is healthy. swarm_ready and `swarm host drain` both use it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ..api.client import Client
from ..api.errors import ClientError
from ..api.objects import list_nodes, list_services, list_tasks
from ..api.parts import restart_policy_of
from ..api.schema import Service
from ..deploy.progress import ends_only_by_success, is_server, list_ended_slots
from ..resources.health import problems, short_by_drains
from ..resources.routes import describe_router_problem, find_floating_problems, read_routers
from ..resources.volumes import list_managed_volumes


def check_health(client: Client, params: Mapping[str, Any]) -> tuple[int, list[str]]:
    """Check once and return the node count and the problems. A failed request counts as a problem.

    `params` are the options of swarm_ready.
    """
    try:
        nodes = list_nodes(client)
        services = list_services(client, status=True) if params["services"] else []
        routers = read_routers(client, nodes) if params.get("routers") else []
        volumes = list_managed_volumes(client) if services and params.get("drained_slots") else []
        floating = find_floating_problems(client, params.get("floating_addresses") or [])
        completed = list_completed_services(client, services)
    except ClientError as error:
        return 0, [str(error)]
    ignored = [*params.get("ignore_services", ()), *completed, *short_by_drains(nodes, services, volumes)]
    found = problems(nodes, services, params["nodes"], ignored, params.get("managers", True)) + floating
    chosen = [it for it in routers if params["nodes"] is None or {it["id"], it["hostname"]} & set(params["nodes"])]
    found += filter(None, map(describe_router_problem, chosen))
    return len(nodes), found


def list_completed_services(client: Client, services: list[Service]) -> list[str]:
    """Return the names of the one-shot services whose slots have all completed. A server that exits is down."""
    names = []
    for service in services:
        may_end = restart_policy_of(service["Spec"]).get("Condition") in ("none", "on-failure")
        may_end = may_end or ends_only_by_success(service)
        status = service.get("ServiceStatus", {})
        desired, running = status.get("DesiredTasks"), status.get("RunningTasks")
        if may_end and desired and not running and not is_server(service):
            ended = list_ended_slots(service, list_tasks(client, filters={"service": {service["ID"]: True}}))
            if set(ended) == {"complete"} and len(ended) >= desired:
                names.append(service["Spec"]["Name"])
    return names
