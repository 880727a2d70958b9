"""The routers' floating addresses, from their stored reports. Every manager can answer."""

from __future__ import annotations

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.objects import Node
from swarm_agent.model.routing.route_api import FloatingStatus
from swarm_agent.model.routing.route_messages import FloatingState
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.store.view import Reader

_SEE_LOG = "see `journalctl -u swarm-address`"


def floating_addresses(view: Reader) -> list[FloatingStatus]:
    """Each address that a router has reported. Routers that are down appear in none of its lists."""
    found: dict[str, dict[FloatingState, list[str]]] = {}
    for node in view.find(Node, router="yes"):
        state = view.get(RouterState, node.id)
        if state is not None and (floating := state.report.floating) is not None:
            hosts = found.setdefault(floating.address, {one: [] for one in FloatingState})
            if not node_is_lost(node):
                hosts[floating.state].append(node.display_name)
    return [_status(address, hosts) for address, hosts in sorted(found.items())]


def _status(address: str, hosts: dict[FloatingState, list[str]]) -> FloatingStatus:
    holders, stopped = sorted(hosts[FloatingState.HOLDS]), sorted(hosts[FloatingState.STOPPED])
    problem = ""
    if len(holders) > 1:
        problem = (
            f"{', '.join(holders)} hold {address} at once, so they do not receive each other's packets; "
            "let VRRP (IP protocol 112, multicast) pass between them, or use a load balancer"
        )
    elif stopped:
        remedy = f"run `swarm init` or site.yml, or {_SEE_LOG} there"
        problem = f"keepalived for {address} does not run on {', '.join(stopped)}; {remedy}"
    elif not holders:
        problem = f"no router that is up holds {address}; {_SEE_LOG} on the routers"
    return FloatingStatus(address, holders, sorted(hosts[FloatingState.STANDBY]), problem)
