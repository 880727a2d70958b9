"""Lets a host find out that it is a copy of another one, such as a cloned virtual machine.

The leader tells a clone when both hosts connect to it (manager/dispatcher/duplicates.py). That is too late for a
manager, whose raft member would vote twice, or would lead a second cluster. So a manager that has lost its address
first checks who answers there.
"""

from __future__ import annotations

import asyncio
import ssl

from swarm_agent.pki import tls
from swarm_agent.pki.authority import identity_of_der

from .addresses import is_here
from .state import SavedState

PROBE_TIMEOUT = 2.0  # seconds; a manager that has really moved starts this much later


def explanation(state: SavedState) -> str:
    """What a clone tells its operator."""
    return (
        f"this host is a clone of node {state.node_id}, which runs on another host: run the playbook "
        "swarm.cluster.site to give it an identity of its own, "
        "or `docker --context swarm swarm leave --force` and join again"
    )


def has_lost_address(state: SavedState) -> bool:
    """Whether the advertised address was this host's own and no longer is."""
    return state.advertise_own and not is_here(state.advertise)


def moves(state: SavedState) -> int:
    """How often this node has changed its address, including a change that is due."""
    return state.moves + has_lost_address(state)


async def original_answers(state: SavedState, context: ssl.SSLContext) -> bool:
    """Whether another host serves the management plane as this manager, at the address that this host has lost."""
    if state.role != "manager" or not has_lost_address(state):
        return False
    try:
        async with asyncio.timeout(PROBE_TIMEOUT):
            _, writer = await asyncio.open_connection(
                state.advertise, state.advertise_port, ssl=context, server_hostname=tls.MANAGER_NAME
            )
    except OSError:  # includes timeouts and foreign certificates
        return False
    certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    return identity_of_der(certificate).node_id == state.node_id
