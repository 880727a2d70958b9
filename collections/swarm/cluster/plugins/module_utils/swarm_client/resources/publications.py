"""The ports that services publish, and whose traffic they get on a host. No I/O."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass

from ..api.parts import labels_of, placement_of, ports_of, spec_of
from ..api.schema import Node, PortConfig, Service, ServiceSpec
from .constraints import meets_constraints
from .survey import Port

ADDRESSES, BOUND_PORTS = "swarm.publish.addresses", "swarm.publish.ports"


@dataclass(frozen=True)
class Publication:
    """A port of a service, and where it is open."""

    number: int
    protocol: str
    is_host_mode: bool
    subnets: tuple[str, ...]  # empty for all addresses
    constraints: tuple[str, ...]

    def covers(self, node: Node, port: Port) -> bool:
        """Return whether it gets traffic that is meant for this port of a node."""
        if (self.number, self.protocol) != (port.number, port.protocol):
            return False
        overlaps = not (self.subnets and port.address) or any(_has_address(it, port.address) for it in self.subnets)
        return overlaps and meets_constraints(node, self.constraints)


def _has_address(subnet: str, address: str) -> bool:
    try:
        return ipaddress.ip_address(address) in ipaddress.ip_network(subnet.strip(), strict=False)
    except ValueError:  # the cluster refuses it
        return False


def list_port_addresses(service: Service | ServiceSpec, port: PortConfig) -> list[str]:
    """Return the addresses to which a service's labels limit one of its declared ports.

    It is empty for all addresses."""
    labels = labels_of(service)
    ending = f":{port.get('PublishedPort') or ''}:{port.get('TargetPort')}/{port.get('Protocol') or 'tcp'}"
    own = [it.removesuffix(ending) for it in labels.get(BOUND_PORTS, "").split(",") if it.endswith(ending)]
    return own or list(filter(None, labels.get(ADDRESSES, "").split(",")))


def list_publications(specs: Iterable[ServiceSpec]) -> set[Publication]:
    """Return the ports whose numbers these services choose."""
    return {
        _describe_port(spec, port, port["PublishedPort"])
        for spec in specs
        for port in ports_of(spec)
        if port.get("PublishedPort")
    }


def list_ingress_ports(service: Service) -> list[Publication]:
    """Return the ports that a stored service opens on hosts without its tasks, also those that the cluster chose."""
    declared, assigned = ports_of(spec_of(service)), service.get("Endpoint", {}).get("Ports", [])
    found = []
    for index, port in enumerate(declared):
        number = port.get("PublishedPort") or (assigned[index].get("PublishedPort") if index < len(assigned) else 0)
        if number and port.get("PublishMode") != "host":
            found.append(_describe_port(service["Spec"], port, number))
    return found


def _describe_port(spec: ServiceSpec, port: PortConfig, number: int) -> Publication:
    on_nodes = tuple(filter(None, labels_of(spec).get("swarm.publish.nodes", "").split(",")))
    with_tasks = tuple(placement_of(spec).get("Constraints") or ())
    is_host_mode, subnets = port.get("PublishMode") == "host", tuple(list_port_addresses(spec, port))
    constraints, protocol = with_tasks if is_host_mode else on_nodes, port.get("Protocol") or "tcp"
    return Publication(number, protocol, is_host_mode, subnets, constraints)
