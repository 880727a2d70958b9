"""The addresses by which this host is known, and what happens when they change.

A host may get another address when it starts or while it runs (DHCP, a move to another rack). Its node continues under
the new one, without leaving and joining:

- When the advertised address is no longer its own, it takes the one from which it reaches the other managers. A manager
  without others takes the host's only address.
- Its parts start again with the new address. Containers run on.
- A manager introduces itself to its raft peers, which believe it until the log has the new address (raft_transport.py).
  Gossip carries the address under a higher incarnation, and the tunnels between hosts follow.
- A manager asks the leader to write the address into raft's membership. Node objects and the managers that every node
  knows follow from that.

A majority of the managers must still find each other, so not all of them can move at once.

An address that was not the host's own when the user chose it (NAT) is never changed.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import socket
from collections.abc import Callable

from msgspec.structs import asdict, replace

from swarm_agent.engine import EngineError
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.requests import InitRequest, JoinRequest, RestoreRequest
from swarm_agent.model.session import ManagerPeer
from swarm_agent.worker.engine import Engine

from . import addresses
from .addresses import Resolved, Subnet
from .state import SavedState, new_raft_id

log = logging.getLogger(__name__)

CHECK_INTERVAL = 2.0  # seconds between looks at the host's addresses
CONFIRMATIONS = 3  # looks in a row that must agree: an interface that is being set up has no address for a moment


async def resolve(
    request: InitRequest | JoinRequest | RestoreRequest, engine: Engine, default_port: int, *, remote: str = ""
) -> Resolved:
    """Choose addresses by Swarm's rules from what this host has. Raises BadRequest with Swarm's texts.

    A host that joins through the manager at `remote` advertises by default the address from which it reaches it.
    """
    advertise = request.advertise_addr or (await asyncio.to_thread(source_address, remote) if remote else "")
    interfaces = await asyncio.to_thread(addresses.interfaces)
    subnets = await _engine_subnets(engine)
    return addresses.resolve(request.listen_addr, advertise, request.data_path_addr, interfaces, subnets, default_port)


def state_at(where: Resolved, node_id: str, cluster_id: str, role: str, managers: list[ManagerPeer]) -> SavedState:
    """What a new member of a cluster remembers of itself."""
    return SavedState(
        node_id=node_id,
        cluster_id=cluster_id,
        role=role,
        managers=managers,
        raft_id=new_raft_id() if role == "manager" else 0,
        advertise_own=is_here(where.advertise),
        **asdict(where),
    )


def first_manager(where: Resolved, node_id: str, cluster_id: str) -> SavedState:
    """What the only manager of a cluster remembers."""
    return state_at(where, node_id, cluster_id, "manager", [ManagerPeer(node_id, where.advertise_addr)])


async def readdressed(state: SavedState, request: InitRequest, engine: Engine, default_port: int) -> SavedState:
    """The state of a cluster's only manager, at the addresses that a request names. The others stay. Raises BadRequest.

    Docker's CLI always names a listen address, so its default counts as none.
    """
    default = addresses.join_host_port(addresses.DEFAULT_LISTEN, default_port)
    listen = request.listen_addr if request.listen_addr != default else ""
    if not (listen or request.advertise_addr or request.data_path_addr):
        return state
    complete = replace(
        request,
        listen_addr=listen or addresses.join_host_port(state.listen, state.listen_port),
        advertise_addr=request.advertise_addr or ("" if listen else state.advertise_addr),
        data_path_addr=request.data_path_addr or (state.data_path if state.data_path != state.advertise else ""),
    )
    where = await resolve(complete, engine, default_port)
    if not is_here(where.listen):
        raise BadRequest(f"could not listen on {where.listen}: it is not an address of this host")
    return replace(first_manager(where, state.node_id, state.cluster_id), raft_id=state.raft_id)


def moved(state: SavedState, address: str) -> SavedState:
    """The same member at another address. Data path and listener move along if they were at the old one. Pure."""
    old = state.advertise
    fresh = replace(
        state,
        advertise=address,
        data_path=address if state.data_path == old else state.data_path,
        listen=address if state.listen == old else state.listen,
    )
    peers = [
        ManagerPeer(peer.node_id, fresh.advertise_addr) if peer.node_id == state.node_id else peer
        for peer in state.managers
    ]
    return replace(fresh, managers=peers)


async def next_address(present: Callable[[], SavedState | None], engine: Engine) -> str:
    """Wait until the address that this host advertises is lost for good. Returns the one to use instead."""
    last, times = "", 0
    while times < CONFIRMATIONS:
        await asyncio.sleep(CHECK_INTERVAL)
        state = present()
        address = await new_address(state, engine) if state is not None else ""
        times = 0 if not address else times + 1 if address == last else 1
        last = address
    return last


async def new_address(state: SavedState, engine: Engine) -> str:
    """The address to use instead of the advertised one, if this host has lost that; "" when there is no other."""
    if not state.advertise_own or is_here(state.advertise):
        return ""
    others = [peer.addr for peer in state.managers if peer.node_id != state.node_id and peer.addr]
    for other in others:
        if address := await asyncio.to_thread(source_address, other):
            return address
    if others:
        return ""
    try:
        found = addresses.system_address(await asyncio.to_thread(addresses.interfaces), await _engine_subnets(engine))
    except (BadRequest, EngineError) as error:
        log.warning("this host lost its address %s and has no other one: %s", state.advertise, error)
        return ""
    return str(found)


def is_here(address: str) -> bool:
    """Whether an address is this host's own: then the kernel lets a socket bind it."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return True


def source_address(remote: str) -> str:
    """The address of this host from which packets to the remote (host:port) leave; "" when there is no route."""
    host, port = addresses.split_host_port(remote)
    try:
        family, kind, _, _, target = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.connect(target)
            return str(probe.getsockname()[0])
    except OSError:
        return ""


async def _engine_subnets(engine: Engine) -> list[Subnet]:
    """The subnets of the engine's own networks. Addresses in them are never chosen."""
    return [ipaddress.ip_network(text, strict=False) for text in await engine.network_subnets()]
