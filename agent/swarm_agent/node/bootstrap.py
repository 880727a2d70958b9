"""Builds a new cluster: settings from the init request, the first manager's identity, the first objects.

A forced new cluster keeps its objects and changes only the settings in the request (`take_over`).
"""

from __future__ import annotations

import base64
import datetime
import ipaddress
import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from swarm_agent.identity.addresses import Resolved
from swarm_agent.identity.keys import NodeKeys
from swarm_agent.identity.state import SavedState, StateFolder, first_manager
from swarm_agent.manager.control import cluster as cluster_control
from swarm_agent.manager.control import encryption, labels, levels, roots
from swarm_agent.manager.control.roots import public_ca, tls_info
from swarm_agent.model import limits
from swarm_agent.model.base import public
from swarm_agent.model.errors import BadRequest, InvalidArgument
from swarm_agent.model.ids import new_id
from swarm_agent.model.image.tags import TagChecks
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.network.addresses import DEFAULT_DATA_PATH_PORT
from swarm_agent.model.network.encryption import wants_encryption
from swarm_agent.model.objects import Cluster, JoinTokens, ManagerStatus, Network, Node, NodeDescription, NodeStatus
from swarm_agent.model.report.encryption_stages import EncryptionStage
from swarm_agent.model.report.host_use import MEMBER, HostUse, bounded, valid
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.specs import EncryptionConfig, NetworkSpec, NodeSpec
from swarm_agent.network.kernel import host_use, wireguard
from swarm_agent.pki import authority, locking
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.pki.row_signatures import new_key
from swarm_agent.pki.tokens import new_token
from swarm_agent.store.tx import Tx
from swarm_client.rules.label_rules import Place
from swarm_client.rules.subnets import DEFAULT_POOL, DEFAULT_SUBNET_SIZE

AVAILABILITIES = ("active", "pause", "drain")


def with_defaults(request: InitRequest) -> InitRequest:
    """Validate an init request and fill in Swarm's defaults. Raises BadRequest or InvalidArgument with its messages."""
    limits.check_spec(request)
    pools, size = check_pools(request.default_addr_pool, request.subnet_size)
    port = check_data_path_port(request.data_path_port)
    availability = check_availability(request.availability)
    spec = cluster_control.complete_spec(request.spec)
    limits.check_spec(spec)
    if not request.force_new_cluster:  # `take_over` compares the labels with the stored ones
        labels.check_names(Place.CLUSTER, spec.labels)
    if request.auto_lock_managers:
        spec = replace(spec, encryption_config=EncryptionConfig(auto_lock_managers=True))
    return replace(
        request, spec=spec, default_addr_pool=pools, subnet_size=size, data_path_port=port, availability=availability
    )


class FirstObjects(NamedTuple):
    """Everything that the first transaction of a cluster creates."""

    cluster: Cluster
    node: Node
    ingress: Network

    def create(self, tx: Tx) -> None:
        for obj in self:
            tx.create(obj)
        levels.raise_to(tx, CURRENT)
        tx.create(TagChecks(id=TagChecks.ID, is_on=True))


def check_pools(pools: list[str], subnet_size: int) -> tuple[list[str], int]:
    """The address pools and subnet size to use. Without pools, both are Swarm's defaults. Raises BadRequest."""
    if not pools:
        return list(DEFAULT_POOL), DEFAULT_SUBNET_SIZE
    size = subnet_size or DEFAULT_SUBNET_SIZE
    if size > 29:
        raise BadRequest(f"subnet size is out of range: {size}")
    networks: list[ipaddress.IPv4Network | ipaddress.IPv6Network] = []
    for text in pools:
        try:
            pool = ipaddress.ip_network(text, strict=False)
        except ValueError:
            raise BadRequest(f"invalid base pool {text}: invalid CIDR address: {text}") from None
        if str(pool.network_address) != text.partition("/")[0]:
            raise BadRequest(f"invalid base pool {text}: host bits are set; use {pool}")
        if size < pool.prefixlen:
            raise BadRequest(f'invalid CIDR: "{text}". Subnet size is too small for pool: {size}')
        for other in networks:
            if pool.version == other.version and pool.overlaps(other):
                raise BadRequest(f"invalid base pool {text}: it overlaps {other}")
        networks.append(pool)
    return [str(pool) for pool in networks], size


def check_data_path_port(port: int) -> int:
    """The VXLAN port to use. Raises BadRequest outside 1024-49151."""
    if port and not 1024 <= port <= 49151:
        raise BadRequest(f"Datapath port number is not in valid range (1024-49151) : {port}")
    return port or DEFAULT_DATA_PATH_PORT


def check_availability(text: str) -> str:
    """The availability of a joining node, `active` by default. Raises BadRequest."""
    value = text.lower() or "active"
    if value not in AVAILABILITIES:
        raise BadRequest(f'invalid Availability: "{text}"')
    return value


@dataclass(frozen=True, slots=True)
class NewCluster:
    """The data that a host needs to become the only manager of a new or restored cluster."""

    state: SavedState
    certificate: NodeCertificate
    lock: bytes | None  # the unlock key that encrypts the manager's keys on disk
    change: Callable[[Tx], None]  # the first transaction
    write_initial_snapshot: Callable[[StateFolder, NodeKeys], None] | None = None  # blocks


def begin(settings: InitRequest, where: Resolved, hostname: str, rng: random.Random) -> NewCluster:
    """Create the ids, keys and objects of a new cluster; takes some milliseconds. `settings` comes from
    `with_defaults`. Raises InvalidArgument when it supplies an unusable root CA, and FailedPrecondition when it asks
    for encryption that this host lacks."""
    settings = replace(settings, spec=encryption.of_new_cluster(settings.spec, where.data_path, wireguard.available()))
    now = datetime.datetime.now(datetime.UTC)
    root = roots.checked_root(settings.spec.ca_config, now) or Authority.create(now)
    if not root.key:
        raise InvalidArgument("cannot create a cluster from a CA certificate without its key")
    state = first_manager(where, new_id(rng), new_id(rng))
    first = found(settings, state, hostname, root, rng)
    # The ingress network gets its subnet before this node's first session.
    own = [HostUse(MEMBER, where.data_path), *host_use.read()]
    first = first._replace(node=replace(first.node, host_uses=bounded(valid(own))))
    key, identity = authority.new_key(), Identity(state.node_id, "manager", state.cluster_id)
    cert = root.issue(authority.new_signing_request(key), identity, now, datetime.timedelta(days=90))
    certificate = NodeCertificate(root.cert, cert, key)
    return NewCluster(state, certificate, locking.parse_unlock_key(first.cluster.unlock_key), first.create)


def found(settings: InitRequest, state: SavedState, hostname: str, root: Authority, rng: random.Random) -> FirstObjects:
    """Build the cluster's first objects. `state` is the saved state of the first manager."""
    spec = settings.spec
    cluster = Cluster(
        id=state.cluster_id,
        spec=replace(public(spec), ca_config=public_ca(spec.ca_config)),
        tls_info=tls_info(root.cert, root.cert),
        default_addr_pool=settings.default_addr_pool,
        subnet_size=settings.subnet_size,
        data_path_port=settings.data_path_port,
        join_tokens=JoinTokens(worker=new_token(root.cert, rng), manager=new_token(root.cert, rng)),
        ca_cert=root.cert,
        ca_key=root.key,
        unlock_key=cluster_control.next_unlock_key(spec.encryption_config.auto_lock_managers, rng),
        gossip_keys=[base64.b64encode(rng.randbytes(32)).decode()],
        row_key=new_key(),
        rows_signed=True,
        starts_with_backups=True,
        encryption=EncryptionStage.ON if wants_encryption(spec.labels) else EncryptionStage.OFF,
    )
    node_spec = NodeSpec(availability=settings.availability)
    node = Node(id=state.node_id, spec=node_spec, description=NodeDescription(hostname=hostname))
    ingress = Network(id=new_id(rng), spec=NetworkSpec(name="ingress", ingress=True, scope="swarm"))
    return FirstObjects(cluster, as_leader(node, state), ingress)


def as_leader(node: Node, state: SavedState) -> Node:
    """The node object of a cluster's only manager, before its first session."""
    spec = replace(node.spec, role="manager")
    status = NodeStatus(state="unknown", addr=state.advertise)
    leading = ManagerStatus(leader=True, reachability="reachable", addr=state.advertise_addr)
    return replace(node, spec=spec, status=status, manager_status=leading, raft_id=state.raft_id)


def sole_manager(tx: Tx, node_id: str) -> None:
    """Demote all other managers to workers and clear their raft ids. No other node is ready until it reports: the
    stored states are from before the disaster."""
    for node in tx.all(Node):
        if node.id == node_id:
            continue
        status = replace(node.status, state="unknown") if node.status.state == "ready" else node.status
        worker = replace(node, spec=replace(node.spec, role="worker"), status=status, raft_id=0, manager_status=None)
        if worker != node:
            tx.update(worker)


def take_over(tx: Tx, request: InitRequest, node_id: str, rng: random.Random) -> None:
    """Apply the request's settings to a forced new cluster. Raises ClusterError."""
    cluster, settings = cluster_control.get_cluster(tx), with_defaults(request)
    port = cluster.data_path_port or DEFAULT_DATA_PATH_PORT
    if request.data_path_port not in (0, port):
        raise BadRequest(f"the data path port of an existing cluster cannot be changed from {port}")
    asked = request.spec
    if request.auto_lock_managers:
        asked = replace(asked, encryption_config=EncryptionConfig(auto_lock_managers=True))
    spec = cluster_control.merged(cluster.spec, asked)
    if spec != cluster.spec:
        cluster = cluster_control.update_cluster(tx, cluster.version.index, spec, rng)
    if request.default_addr_pool:
        tx.update(replace(cluster, default_addr_pool=settings.default_addr_pool, subnet_size=settings.subnet_size))
    node = tx.get(Node, node_id)
    if request.availability and node is not None:
        tx.update(replace(node, spec=replace(node.spec, availability=settings.availability)))
