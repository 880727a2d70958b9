"""Chooses this host's addresses and handles address changes.

A host may get another address when it starts or while it runs (DHCP, a move to another rack). Its node switches to
the new address, without leaving and rejoining:

- When the host loses its advertised address, it uses the source address of its route to the other managers. A sole
  manager uses the host's only address.
- The agent's parts restart with the new address. Containers keep running.
- A manager sends its address to its raft peers, which use it until the log has the new one (raft_transport.py). Gossip
  spreads the address with a higher incarnation, and the tunnels between hosts are updated.
- A manager asks the leader to write the address into raft's membership. Node objects and every node's list of managers
  are updated from there.

A majority of the managers must still find each other, so not all of them can move at once.

The agent never changes an address that did not belong to the host when the user chose it (NAT).
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging

from msgspec.structs import replace

from swarm_agent.model.errors import BadRequest
from swarm_agent.model.requests import InitRequest, JoinRequest, RestoreRequest
from swarm_agent.model.session import ManagerPeer
from swarm_agent.system.engine import EngineError
from swarm_agent.worker.engine_calls import Engine

from . import addresses
from .addresses import Resolved, Subnet, is_here, source_address
from .clones import has_lost_address
from .state import SavedState, first_manager

log = logging.getLogger(__name__)


async def resolve(
    request: InitRequest | JoinRequest | RestoreRequest, engine: Engine, default_port: int, *, remote: str = ""
) -> Resolved:
    """Choose addresses by Swarm's rules from this host's interfaces. Raises BadRequest with Swarm's messages.

    By default, a joining host advertises the source address of its route to the manager at `remote`.
    """
    advertise = request.advertise_addr or (await asyncio.to_thread(source_address, remote) if remote else "")
    interfaces = await asyncio.to_thread(addresses.interfaces)
    subnets = await _engine_subnets(engine)
    return addresses.resolve(request.listen_addr, advertise, request.data_path_addr, interfaces, subnets, default_port)


async def readdressed(state: SavedState, request: InitRequest, engine: Engine, default_port: int) -> SavedState:
    """The state of a sole manager with the request's addresses; other addresses are unchanged. Raises BadRequest.

    Docker's CLI always sends a listen address, so the default value counts as unset.
    """
    default = addresses.join_host_port(addresses.DEFAULT_LISTEN, default_port)
    listen = request.listen_addr if request.listen_addr != default else ""
    if not (listen or request.advertise_addr or request.data_path_addr):
        return state
    listen_addr = listen or addresses.join_host_port(state.listen, state.listen_port)
    advertise_addr = request.advertise_addr or ("" if listen else state.advertise_addr)
    data_path_addr = request.data_path_addr or (state.data_path if state.data_path != state.advertise else "")
    complete = replace(request, listen_addr=listen_addr, advertise_addr=advertise_addr, data_path_addr=data_path_addr)
    where = await resolve(complete, engine, default_port)
    if not is_here(where.listen):
        raise BadRequest(f"could not listen on {where.listen}: it is not an address of this host")
    fresh = first_manager(where, state.node_id, state.cluster_id)
    has_moved = where.advertise != state.advertise
    return replace(fresh, raft_id=state.raft_id, level=state.level, moves=state.moves + has_moved)


def moved(state: SavedState, address: str) -> SavedState:
    """The state with a new advertise address. Data path and listen address change too if they matched it. Pure."""
    old = state.advertise
    data_path = address if state.data_path == old else state.data_path
    listen = address if state.listen == old else state.listen
    fresh = replace(state, advertise=address, moves=state.moves + 1, data_path=data_path, listen=listen)
    own_peer = ManagerPeer(state.node_id, fresh.advertise_addr)
    peers = [own_peer if peer.node_id == state.node_id else peer for peer in state.managers]
    return replace(fresh, managers=peers)


async def new_address(state: SavedState, engine: Engine) -> str:
    """The replacement for a lost advertise address; "" if it is not lost or there is no replacement."""
    if not has_lost_address(state):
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


async def _engine_subnets(engine: Engine) -> list[Subnet]:
    """The subnets of the engine's own networks. Addresses in them are never chosen."""
    return [ipaddress.ip_network(text, strict=False) for text in await engine.network_subnets()]
