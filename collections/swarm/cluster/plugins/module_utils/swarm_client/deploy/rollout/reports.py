"""What a deployment reports at its end: where the application answers. No I/O."""

from __future__ import annotations

from ...api.answers import Json
from ...api.parts import node_state_of, ports_of
from ...api.schema import Node, RouteStatus, Service, Task
from ...resources.publications import list_port_addresses


def list_addresses(services: list[Service], tasks: list[Task], nodes: list[Node]) -> list[Json]:
    """Return one entry for each published port, with the addresses of the hosts that answer on it."""
    up = {node["ID"]: node["Status"].get("Addr", "") for node in nodes if node_state_of(node) == "ready"}
    found = []
    for service in sorted(services, key=lambda service: service["Spec"]["Name"]):
        # The cluster keeps the order of the ports when it fills in their numbers.
        pairs = zip(ports_of(service["Spec"]), service.get("Endpoint", {}).get("Ports", []), strict=False)
        ports = [
            (port, list_port_addresses(service, declared) or sorted(up.values()))
            for declared, port in pairs
            if port.get("PublishMode") != "host"
        ]
        for task in tasks:
            if task["ServiceID"] == service["ID"] and task["Status"]["State"] == "running" and task["NodeID"] in up:
                own = task["Status"].get("PortStatus", {}).get("Ports", [])
                ports += [(port, [up[task["NodeID"]]]) for port in own]
        found += [
            {
                "service": service["Spec"]["Name"],
                "hosts": answering,
                "port": port.get("PublishedPort"),
                "target": port.get("TargetPort"),
                "protocol": port.get("Protocol") or "tcp",
            }
            for port, answering in ports
        ]
    return found


def list_urls(routes: list[RouteStatus], services: set[str]) -> list[Json]:
    """Return one entry for each route of these services."""
    return [
        {
            "service": route["ServiceName"],
            "url": f"https://{route['Host']}{route['Path'] or '/'}",
            "state": route["State"],
            "problems": [*route["Problems"], *route["Warnings"]],
        }
        for route in routes
        if route["ServiceName"] in services
    ]
