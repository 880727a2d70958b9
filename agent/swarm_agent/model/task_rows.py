"""The part of an endpoint row that is derived from the task. The leader signs it (pki.row_signatures), so the task's
host must compute the same value."""

from __future__ import annotations

from .addresses import ip_of, mac_of
from .extensions import publish_addresses, publish_nodes
from .objects import Network, Task
from .rows import AddressRow, EndpointRow, PortRow
from .specs import NetworkAttachmentConfig


def attachment_configs(task: Task, network: Network) -> list[NetworkAttachmentConfig]:
    """The attachment configs in the task's spec that refer to this network, by id or by name."""
    return [config for config in task.spec.networks if config.target in (network.id, network.spec.name)]


def row_of_task(task: Task) -> EndpointRow:
    """A task's row: names, addresses, VIPs and ingress ports. The MACs are those requested from the engine."""
    endpoint = task.endpoint
    shared = endpoint.virtual_ips if endpoint is not None else []
    vips = {one.network_id: ip_of(one.addr) for one in shared if ":" not in one.addr}
    addresses = [
        AddressRow(
            network_id=attachment.network.id,
            ip=ip_of(address),
            mac=mac_of(address),
            vip=vips.get(attachment.network.id, ""),
            aliases=tuple(
                sorted({alias for one in attachment_configs(task, attachment.network) for alias in one.aliases})
            ),
        )
        for attachment in task.networks_attachments
        for address in attachment.addresses
        if ":" not in address  # IPv6 addresses are derived from IPv4 addresses (dualstack.py)
    ]
    bound, nodes = publish_addresses(task.service_labels), publish_nodes(task.service_labels)
    ports = [
        PortRow(
            port.protocol or "tcp", port.target_port, port.published_port, port.publish_mode or "ingress", port.name,
            bound, nodes,
        )
        for port in (endpoint.ports if endpoint is not None else [])
        if port.publish_mode != "host"
    ]  # fmt: skip
    return EndpointRow(
        task_id=task.id,
        service_id=task.service_id,
        service_name=task.service_name,
        slot=task.slot,
        container_id="",
        addresses=tuple(addresses),
        ports=tuple(ports),
    )
