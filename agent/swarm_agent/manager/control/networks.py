"""Creates and removes cluster networks. The allocator chooses the subnet and VNI."""

from __future__ import annotations

import ipaddress
import random

from swarm_agent.access import previews
from swarm_agent.manager.allocator.networks import VXLAN_OPTION, held_vni, read_vni
from swarm_agent.manager.allocator.pools import LAST_VNI, MESH_VNI
from swarm_agent.manager.allocator.ports import needs_ingress
from swarm_agent.model import limits
from swarm_agent.model.errors import (
    AlreadyExists,
    BadRequest,
    FailedPrecondition,
    Forbidden,
    InvalidArgument,
    PermissionDenied,
    Unimplemented,
)
from swarm_agent.model.ids import new_id
from swarm_agent.model.network import overlaps, predefined
from swarm_agent.model.network.dualstack import dual_stack, ipv4_config
from swarm_agent.model.network.encryption import OPTION, can_encrypt
from swarm_agent.model.objects import OVERLAY, Cluster, Network, Node, Service, Task
from swarm_agent.model.requests import NetworkCreateRequest
from swarm_agent.model.specs import Driver, IPAMConfig, IPAMOptions, NetworkSpec
from swarm_agent.model.states import TaskState
from swarm_agent.store.tx import Tx
from swarm_client.rules.subnets import DEFAULT_SUBNET_SIZE

from . import labels
from .capacity import check_room
from .lookup import find
from .names import validate_name

LOCAL_DRIVERS = ("bridge", "host", "ipvlan", "macvlan", "null")  # the engine's drivers for single-host networks
NO_IPV4 = "IPv4 cannot be disabled in a Swarm scoped network"
IPV4_OPTION = "com.docker.network.enable_ipv4"
NO_ENCRYPTION = "encrypted networks need hosts with WireGuard or wireguard-go, and no node of this cluster has it"


def is_swarm_scoped(request: NetworkCreateRequest) -> bool:
    """True for cluster networks, False for networks that are local to one host."""
    return not request.config_only and (request.driver == OVERLAY or request.scope == "swarm" or request.ingress)


def create_network(tx: Tx, request: NetworkCreateRequest, rng: random.Random) -> Network:
    """Raises BadRequest, InvalidArgument, AlreadyExists, Forbidden, PermissionDenied, Unimplemented."""
    if request.name in (*predefined.NETWORKS, "default"):
        raise Forbidden(f"operation is not permitted on predefined {request.name} network ")
    if request.attachable and request.ingress:
        raise InvalidArgument("ingress network cannot be attachable")
    validate_name(request.name)
    limits.check_spec(request)
    labels.check_network(tx, request)
    check_room(tx, Network)
    if predefined.LABEL in request.labels:
        raise PermissionDenied(
            f"label {predefined.LABEL} is for internally created predefined networks and cannot be applied by users"
        )
    if request.ingress and request.driver in LOCAL_DRIVERS:
        raise Forbidden("Ingress network can only be global scope network")
    if request.ingress and request.driver not in ("", OVERLAY):
        raise Unimplemented("only overlay driver is currently supported for ingress network")
    if request.driver not in ("", OVERLAY):
        raise Unimplemented(f'networks of driver "{request.driver}" cannot span hosts; use the overlay driver')
    if request.config_from is not None:
        raise Unimplemented(
            f"network {request.name}: overlay networks cannot use --config-from; set the options directly"
        )
    if OPTION in request.options and not any(can_encrypt(node) for node in tx.all(Node)):
        raise Unimplemented(f"network {request.name}: {NO_ENCRYPTION}")
    if request.enable_ipv4 is False or request.options.get(IPV4_OPTION, "").lower() in ("0", "f", "false"):
        raise BadRequest(NO_IPV4)
    if request.enable_ipv6 and request.ingress:
        raise Unimplemented(f"network {request.name}: ingress cannot use IPv6, because published ports are IPv4 only")
    _check_vxlan_id(tx, request)
    ipam = _ipam(tx, request)
    if request.ingress:
        for network in tx.all(Network):
            if network.spec.ingress:
                raise AlreadyExists(f"ingress network ({network.id}) is already present")
    spec = NetworkSpec(
        name=request.name,
        labels=request.labels,
        driver_configuration=Driver(name=OVERLAY, options=request.options),
        ipv6_enabled=bool(request.enable_ipv6),
        internal=request.internal,
        attachable=request.attachable,
        ingress=request.ingress,
        ipam_options=ipam,
        scope="swarm",
    )
    network = Network(id=new_id(rng), spec=spec)
    previews.check_write(tx, network)
    if overlaps.subnets_of(network):
        overlaps.check_new(network, overlaps.hosts_of(tx.all(Node)))
    return tx.create(network)


def _check_vxlan_id(tx: Tx, request: NetworkCreateRequest) -> None:
    text = request.options.get(VXLAN_OPTION)
    if text is None:
        return
    wanted = read_vni(text)
    if wanted is None:
        raise InvalidArgument(
            f'invalid VXLAN id "{text}" ({VXLAN_OPTION}): give one number from 1 to {LAST_VNI}, but not {MESH_VNI}, '
            "which the cluster uses itself"
        )
    for network in tx.all(Network):
        if held_vni(network) == wanted:
            raise InvalidArgument(f"VXLAN id {wanted} belongs to network {network.spec.name}; choose another")


def _ipam(tx: Tx, request: NetworkCreateRequest) -> IPAMOptions | None:
    ipam = request.ipam
    if ipam is None:
        return None
    if ipam.driver not in ("", "default"):
        raise InvalidArgument(f"error during lookup of plugin {ipam.driver}")
    configs = [IPAMConfig(item.subnet, item.ip_range, item.gateway, item.auxiliary_addresses) for item in ipam.config]
    for config in configs:
        _check_ipam(config)
    _check_families(tx, request, configs)
    return IPAMOptions(driver=Driver(name="default", options=ipam.options), configs=configs)


def _check_ipam(config: IPAMConfig) -> None:
    subnet = _read(config.subnet, is_subnet=True)
    if subnet is None:
        raise InvalidArgument(f"ipam configuration: invalid subnet {config.subnet}")
    given = [(f"auxiliary address {name}={text}", text, False) for name, text in config.auxiliary_addresses.items()]
    given += [(f"range {config.range}", config.range, True)] if config.range else []
    given += [(f"gateway {config.gateway}", config.gateway, False)] if config.gateway else []
    for what, text, is_subnet in given:
        address = _read(text, is_subnet=is_subnet)
        if address is None:
            raise InvalidArgument(f"ipam configuration: invalid {what}")
        if address.ip not in subnet.network:
            raise InvalidArgument(f"ipam configuration: subnet {config.subnet} does not contain {what}")


def _read(text: str, *, is_subnet: bool) -> ipaddress.IPv4Interface | ipaddress.IPv6Interface | None:
    """Parse an address, with a prefix length if and only if `is_subnet`. Returns None if it is invalid."""
    try:
        return ipaddress.ip_interface(text) if ("/" in text) is is_subnet else None
    except ValueError:
        return None


def _check_families(tx: Tx, request: NetworkCreateRequest, configs: list[IPAMConfig]) -> None:
    """Check the IPv6 subnet: at most one, only with --ipv6, large enough to mirror the IPv4 subnet, and unused."""
    six = [config for config in configs if ":" in config.subnet]
    if not six:
        return
    if not request.enable_ipv6:
        raise InvalidArgument(f"ipam configuration: subnet {six[0].subnet} requires --ipv6 (EnableIPv6)")
    if len(six) > 1:
        raise Unimplemented(f"ipam configuration: subnet {six[1].subnet}: a network can have only one IPv6 subnet")
    [config] = six
    if config.range:
        raise Unimplemented(
            f"ipam configuration: range {config.range}: IPv6 ranges are not supported, because IPv6 addresses are "
            "derived from IPv4 addresses; set a range on the IPv4 subnet instead"
        )
    four = ipv4_config(configs)
    size = next((cluster.subnet_size for cluster in tx.all(Cluster)), 0) or DEFAULT_SUBNET_SIZE
    subnet4 = four.subnet if four is not None else f"0.0.0.0/{size}"
    longest = 96 + ipaddress.IPv4Network(subnet4, strict=False).prefixlen
    wanted = ipaddress.IPv6Network(config.subnet, strict=False)
    if wanted.prefixlen > longest:
        raise InvalidArgument(
            f"ipam configuration: subnet {config.subnet} has fewer addresses than {subnet4}; "
            f"use a prefix length of at most /{longest}"
        )
    for network in tx.all(Network):
        taken = dual_stack(network)
        if taken is not None and wanted.overlaps(ipaddress.IPv6Network(taken.subnet6, strict=False)):
            raise InvalidArgument(
                f"ipam configuration: subnet {config.subnet} overlaps {taken.subnet6} of network {network.spec.name}"
            )


def remove_network(tx: Tx, term: str) -> None:
    """Remove an unused network. Tasks that are shutting down do not count. Raises FailedPrecondition."""
    network = find(tx, Network, term)
    if network.spec.ingress:
        for service in tx.all(Service):
            if needs_ingress(service.spec.endpoint_spec):
                raise FailedPrecondition(
                    f"ingress network cannot be removed because service {service.id} depends on it"
                )
    elif user := _user_of(tx, network.id):
        raise FailedPrecondition(f"network {network.id} is in use by {user}")
    tx.delete(Network, network.id)


def unused_networks(tx: Tx) -> list[Network]:
    """Networks that `docker network prune` removes: those that `remove_network` would not refuse; never ingress."""
    return [network for network in tx.all(Network) if not network.spec.ingress and not _user_of(tx, network.id)]


def _user_of(tx: Tx, network_id: str) -> str:
    """A service or task that uses the network; empty when nothing does."""
    for service in tx.find(Service, network_id=network_id):
        return f"service {service.id}"
    return next((f"task {task.id}" for task in tx.all(Task) if _uses(task, network_id) and _is_wanted(tx, task)), "")


def _is_wanted(tx: Tx, task: Task) -> bool:
    """False for tasks that are shutting down or whose service is gone (their desired state may lag behind)."""
    running = TaskState.RUNNING.rank
    orphan = bool(task.service_id) and tx.get(Service, task.service_id) is None
    return not orphan and task.desired_state.rank <= running and task.status.state.rank <= running


def _uses(task: Task, network_id: str) -> bool:
    is_in_spec = any(config.target == network_id for config in task.spec.networks)
    return is_in_spec or any(attachment.network.id == network_id for attachment in task.networks_attachments)
