"""Refuses a fixed address (model/network/fixed_addresses.py) that two containers would have at once."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address, ip_network

from swarm_agent.manager.orchestrator.tasks import replicas_of
from swarm_agent.manager.predicates import has_ended, mode_of
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.levels import V0_11
from swarm_agent.model.network.addresses import ip_of, is_ipv4
from swarm_agent.model.network.dualstack import ipv4_config
from swarm_agent.model.network.fixed_addresses import list_fixed_addresses
from swarm_agent.model.objects import Network, Node, Service, Task
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.store.view import Reader
from swarm_client.rules.subnets import FIXED_ADDRESS

from . import levels


def check_fixed_addresses(view: Reader, spec: ServiceSpec) -> None:
    """Raises InvalidArgument and FailedPrecondition. The spec names its networks by id."""
    for config in (it for it in spec.task_template.networks if FIXED_ADDRESS in it.driver_opts):
        address, network = config.driver_opts[FIXED_ADDRESS], view.get(Network, config.target) or Network()
        levels.require(view, V0_11, "a fixed address")
        _require_one_task(spec, address)
        _require_inside(network, address)
        for holder in (name for name, held in _list_holders(view, network, spec.name) if ip_of(held) == address):
            raise InvalidArgument(
                f"the address {address} on network {network.spec.name} belongs to {holder}; choose another one, or "
                "remove the network with `swarm down` and deploy again"
            )


def _require_one_task(spec: ServiceSpec, address: str) -> None:
    job = spec.mode.replicated_job
    at_once = (job.max_concurrent or 1) if job is not None else replicas_of(Service(spec=spec))
    if mode_of(spec).is_per_node or at_once > 1:
        raise InvalidArgument(f"only one task can have the address {address}; run one replica, or remove the address")
    if any(
        config is not None and config.order == "start-first" for config in (spec.update_config, spec.rollback_config)
    ):
        raise InvalidArgument(f"only one task can have the address {address}; use the order stop-first")


def _require_inside(network: Network, address: str) -> None:
    ipam = network.ipam_options or network.spec.ipam_options
    config = ipv4_config(ipam.configs) if ipam is not None else None
    if config is None or not config.subnet:
        raise InvalidArgument(f"the address {address!r:.80} needs a network with a subnet; set one under ipam")
    subnet = ip_network(config.subnet, strict=False)
    ends = subnet.network_address, subnet.broadcast_address
    if not is_ipv4(address) or IPv4Address(address) not in subnet or IPv4Address(address) in ends:
        raise InvalidArgument(
            f"{address!r:.80} is not an address in the subnet {subnet} of network {network.spec.name}"
        )
    if address == config.gateway:
        raise InvalidArgument(f"{address} is the gateway of network {network.spec.name}; choose another address")


def _list_holders(view: Reader, network: Network, own_name: str) -> Iterator[tuple[str, str]]:
    """Yield each holder of an address on the network, and that address. The service's own tasks make way."""
    for node in view.all(Node):
        yield f"host {node.display_name}", node.attachments.get(network.id, "")
    for service in view.all(Service):
        name = service.spec.name
        yield from ((f"service {name}", it.addr) for it in service.endpoint.virtual_ips if it.network_id == network.id)
        if name != own_name:
            yield f"service {name}", list_fixed_addresses(service.spec.task_template).get(network.id, "")
    for task in (it for it in view.all(Task) if it.service_name != own_name and not has_ended(it)):
        held = (text for it in task.networks_attachments if it.network.id == network.id for text in it.addresses)
        yield from ((f"a task of {task.service_name or 'a container'}", text) for text in held)
