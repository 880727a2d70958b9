"""Finds the addresses at which this machine reaches the managers. Those in the cluster are often private ones."""

from __future__ import annotations

import contextlib

from swarm_client.api.errors import ClientError
from swarm_client.resources.cluster import read_membership
from swarm_client.transport.manager import Manager, connect_manager
from swarm_client.transport.silence import Silence, resolve_ssh_address
from swarm_client.transport.target import Target


def by_node(manager: Manager) -> dict[str, tuple[str, int]]:
    """The host and the port for each node's id. Only a login tells which node is at an address. A manager is missing
    if the login fails, or goes through a proxy that others may not have."""
    found: dict[str, tuple[str, int]] = {}
    endpoints = [it for it in manager.target.endpoints if it.url.startswith("ssh://")]
    silence = Silence([it for it in endpoints if it != manager.endpoint])
    for endpoint in endpoints:
        if silence.find_reason(endpoint) or (address := resolve_ssh_address(endpoint)) is None:
            continue
        is_connected = endpoint == manager.endpoint
        login = contextlib.nullcontext(manager) if is_connected else connect_manager(Target((endpoint,)))
        with contextlib.suppress(ClientError), login as reached:
            found[read_membership(reached.client)["NodeID"]] = address
    return found
