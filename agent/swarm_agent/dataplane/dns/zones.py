"""Builds the DNS zone of each network from the cluster's networks and the gossiped endpoint rows (pure).

A zone is one network. Its names are in lower case and also resolve with the suffix ".NETWORK":
    SERVICE, ALIAS            the service's VIP while it has a task; in dnsrr mode the addresses of its active tasks
    tasks.SERVICE, tasks.ALIAS the addresses of the active tasks
    TASK, ID, HOSTNAME        one task's address: its container's name, the container's short id, its hostname
    PROJECT-SERVICE-SLOT      Compose's name for a container: the task's address, or the VIP if there is only slot 1
    _PORT._PROTO.(any of the first two)   SRV of a named port
    PTR                       of VIPs and task addresses

In dnsrr mode, SERVICE leaves out the tasks that this host does not reach, unless it reaches none. tasks.SERVICE keeps
them: programs count their peers with it.

The ingress network has no names, as in Swarm. On a network with IPv6 each name also has the matching IPv6 addresses.

A service name resolves to its VIP as soon as the first task is about to start. The VIP refuses connections until a task
is active. Programs retry a refused connection, but many give up on a missing name. A name that needs an active task and
has none (tasks.SERVICE, dnsrr) stays in the zone without addresses, so queries for it are not forwarded.

`build` reuses unchanged zones, so their cached answers stay valid. In a changed zone it rebuilds only the names of
changed services.
"""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from swarm_agent.model.network.dualstack import DualStack, dual_stack
from swarm_agent.model.network.rows import AddressRow, EndpointRow, with_stand_ins
from swarm_agent.model.objects import Network
from swarm_agent.system.netlink import ip_bytes

SHORT_ID = 12  # length of a short container id
Subnet = ipaddress.IPv4Network | ipaddress.IPv6Network
# A task on a network: its node's id, its row, its address there, and whether this host reaches that.
Member = tuple[str, EndpointRow, AddressRow, bool]


class UnsignedName(NamedTuple):
    """A name that the leader does not sign: a hostname, a container id, or a plain container's name or alias.

    A hostile node can choose it freely, so it has its own key and never adds addresses to a signed name.
    """

    name: str


class ServiceRecord(NamedTuple):
    """An SRV record for one named port. `target` is a name in the same zone, with the network suffix."""

    target: str
    port: int


Key = str | UnsignedName | bytes  # a name in lower case, or a packed address
Record = bytes | str | ServiceRecord  # a packed address (A, AAAA), a name (PTR), or SRV
Records = tuple[Record, ...]  # in any order; without records the answer is NXDOMAIN


@dataclass(frozen=True, slots=True, eq=False)
class ZonePart:
    """The records that one service adds to a zone, and the tasks that they were built from."""

    members: Sequence[Member]
    found: Mapping[Key, Records]


@dataclass(frozen=True, slots=True, eq=False)
class Zone:
    """The names of one network. `index` holds the parts that define a key, usually just one."""

    network_id: str
    name: str
    subnets: tuple[Subnet, ...] = ()
    dual: DualStack | None = None  # set if the network has IPv6
    parts: Mapping[str, ZonePart] = field(default_factory=dict)
    index: Mapping[Key, tuple[ZonePart, ...]] = field(default_factory=dict)

    def get(self, key: Key) -> Records | None:
        """The records for a name or address, or None if no service defines it."""
        parts = self.index.get(key)
        return tuple({record for part in parts for record in part.found[key]}) if parts else None

    def contains(self, packed: bytes) -> bool:
        """Whether an address belongs to the network."""
        address = ipaddress.ip_address(packed)
        return any(address in subnet for subnet in self.subnets)


@dataclass(frozen=True, slots=True, eq=False)
class Directory:
    """All zones of this host, and the containers that may query more than one of them.

    others   network id → a task's address there → ids of the task's other networks
    askers   (network id, address) → the row of a task that gets answers of its own
    """

    zones: Mapping[str, Zone] = field(default_factory=dict)
    others: Mapping[str, Mapping[str, tuple[str, ...]]] = field(default_factory=dict)
    askers: Mapping[tuple[str, str], EndpointRow] = field(default_factory=dict)

    def visible(self, network_id: str, source: str) -> tuple[Zone, ...]:
        """The zones visible to a client on a network: that network's zone first, then those of its other networks."""
        ids = (network_id, *self.others.get(network_id, {}).get(source, ()))
        return tuple(zone for one in ids if (zone := self.zones.get(one)) is not None)


def build(
    networks: Iterable[Network],
    endpoints: Iterable[tuple[str, EndpointRow]],
    previous: Directory,
    *,
    vips6: bool = True,
    unreached: Container[str] = (),
) -> Directory:
    """Build the directory. `vips6`: whether this host balances IPv6 VIPs; must be the same as for `previous`."""
    by_id = {network.id: network for network in networks if not network.spec.ingress}
    members: dict[str, dict[str, list[Member]]] = {network_id: defaultdict(list) for network_id in by_id}
    others: dict[str, dict[str, tuple[str, ...]]] = defaultdict(dict)
    plain: dict[str, list[AddressRow]] = defaultdict(list)  # a plain container has a row for each of its networks
    askers: dict[tuple[str, str], EndpointRow] = {}
    for owner, row in endpoints:
        here = [address for address in row.addresses if address.network_id in by_id]
        for address in here:
            members[address.network_id][row.service_id].append((owner, row, address, address.ip not in unreached))
            if row.own_name or row.links:
                askers[address.network_id, address.ip] = row
        if not row.service_id:
            plain[row.container_id] += here
        elif len(here) > 1:
            _join(here, others)
    for here in plain.values():
        _join(here, others)
    zones = {}
    for network_id, network in by_id.items():
        empty = Zone(network_id, network.spec.name.lower(), _subnets(network), dual_stack(network))
        old = previous.zones.get(network_id, empty)
        if (old.name, old.subnets, old.dual) != (empty.name, empty.subnets, empty.dual):
            old = empty
        zones[network_id] = _changed(old, members[network_id], vips6)
    return Directory(zones, others, askers)


def own_addresses(row: EndpointRow, zones: Iterable[Zone]) -> dict[Record, Record]:
    """The task's address for each VIP of its service."""
    duals = {zone.network_id: zone.dual for zone in zones}
    own: dict[Record, Record] = {}
    for address in row.addresses:
        if address.vip and address.network_id in duals:
            dual = duals[address.network_id]
            own.update(zip(_packed(address.vip, dual), _packed(address.ip, dual), strict=False))
    return own


def _join(addresses: Sequence[AddressRow], others: dict[str, dict[str, tuple[str, ...]]]) -> None:
    """Record the container's other networks under each of its addresses."""
    for address in addresses:
        further = dict.fromkeys(other.network_id for other in addresses if other.network_id != address.network_id)
        if further:
            others[address.network_id][address.ip] = tuple(further)


def _changed(zone: Zone, members: Mapping[str, list[Member]], vips6: bool) -> Zone:
    """The zone updated to the current tasks. Returns the same object if nothing changed."""
    for group in members.values():
        group.sort(key=lambda member: (member[1].task_id, member[0], member[2].ip))
    gone = [key for key, part in zone.parts.items() if members.get(key) != part.members]
    new = [key for key in members if key not in zone.parts or members[key] != zone.parts[key].members]
    if not gone and not new:
        return zone
    parts, index = dict(zone.parts), dict(zone.index)
    for service_id in gone:
        part = parts.pop(service_id)
        for key in part.found:
            index[key] = tuple(other for other in index[key] if other is not part)
            if not index[key]:
                del index[key]
    for service_id in new:
        parts[service_id] = part = _part(zone.name, members[service_id], zone.dual, vips6)
        for key in part.found:
            index[key] = (*index.get(key, ()), part)
    return replace(zone, parts=parts, index=index)


def _part(network: str, members: Sequence[Member], dual: DualStack | None, vips6: bool) -> ZonePart:
    """The records that one service's tasks add to the zone named `network`. `dual` is set if the network has IPv6."""
    found: dict[Key, set[Record]] = defaultdict(set)
    rows = with_stand_ins([row for _, row, _, _ in members])
    reaches_some = any(row.active and is_reached for (*_, is_reached), row in zip(members, rows, strict=True))
    slots, active_slots = {row.slot for row in rows}, {row.slot for row in rows if row.active}
    for (owner, _, on_network, is_reached), row in zip(members, rows, strict=True):
        addresses = _packed(on_network.ip, dual)
        if not addresses:
            continue
        task = _task_name(owner, row)
        key = str if row.service_id else UnsignedName
        found[key(task.lower())].update(addresses)
        for name in (row.container_id[:SHORT_ID], row.hostname):
            if name:
                found[UnsignedName(name.lower())].update(addresses)
        direct = f"{task}.{network}".lower()
        for address in addresses:
            found[address].add(direct)
        shared = tuple(name.lower() for name in (row.service_name, *on_network.aliases) if name)
        virtual = _packed(on_network.vip, dual if vips6 else None) if on_network.vip else ()
        active = addresses if row.active else ()
        is_preferred = is_reached or not reaches_some
        for name in shared:  # these names exist even without addresses
            found[key(name)].update(virtual or (active if is_preferred else ()))
            found[key(f"tasks.{name}")].update(active)
        if row.own_name and (row.active or row.slot not in active_slots):
            lasting = virtual if virtual and max(slots) <= 1 else addresses  # programs keep an address for long
            for name in _list_container_names(row, on_network.aliases):
                found[UnsignedName(name)].update(lasting)
        if not row.active:
            continue
        through = f"{row.service_name}.{network}".lower() if virtual else direct
        for address in virtual:
            found[address].add(through)
        for port in row.ports:
            for name in shared if port.name else ():
                label = f"_{port.name}._{port.protocol}.".lower()
                if virtual or is_preferred:
                    found[key(label + name)].add(ServiceRecord(through, port.target))
                found[key(f"{label}tasks.{name}")].add(ServiceRecord(direct, port.target))
    return ZonePart(members, {key: tuple(records) for key, records in found.items()})


def _list_container_names(row: EndpointRow, aliases: Iterable[str]) -> Iterator[str]:
    """Yield the names that Compose 2 and Compose 1 give the task's container. One alias is its name in the file."""
    for alias in aliases:
        if (project := row.service_name.removesuffix(f"_{alias.replace('.', '-')}")) != row.service_name:
            yield from (separator.join((project, alias, str(row.slot or 1))).lower() for separator in "-_")


def _task_name(owner: str, row: EndpointRow) -> str:
    """The name of the task and its container: SERVICE.SLOT.ID. A global service uses the node id as the slot."""
    if not row.service_name:
        return row.hostname
    return f"{row.service_name}.{row.slot or owner}.{row.task_id}"


def _packed(ip: str, dual: DualStack | None) -> tuple[bytes, ...]:
    """The packed address and the matching IPv6 address, if any. Empty for an invalid address from another agent."""
    try:
        packed = ip_bytes(ip)
    except OSError:
        return ()
    ip6 = dual.beside(ip) if dual is not None and len(packed) == 4 else ""
    return (packed, ip_bytes(ip6)) if ip6 else (packed,)


def _subnets(network: Network) -> tuple[Subnet, ...]:
    found = []
    for config in network.ipam_options.configs if network.ipam_options is not None else ():
        with suppress(ValueError):
            found.append(ipaddress.ip_network(config.subnet, strict=False))
    return tuple(found)
