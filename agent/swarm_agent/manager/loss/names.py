"""The findings about the names of routes."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.routes.floating import floating_addresses
from swarm_agent.manager.routes.probe import collect_addresses
from swarm_agent.model.host.losses import BAD, OK, WARNING, LossFinding
from swarm_agent.model.objects import Node
from swarm_agent.model.routing.routes import is_router

from .simulation import LossSimulation

_FLOAT = "point the name at a floating address (swarm_router_address) or at a load balancer"


def findings(run: LossSimulation, names: Mapping[str, Collection[str]]) -> Iterator[LossFinding]:
    """`names`: each with its addresses in DNS."""
    if not any(map(is_router, run.nodes)):
        return
    routers = run.after.find(Node, router="yes")
    others = [node for node in routers if not node_is_lost(node)]
    floating = {one.address: bool(one.holders or one.standby) for one in floating_addresses(run.after)}
    alive = {address for node in others for address in collect_addresses(node)} | set(filter(floating.get, floating))
    dead = {*floating, *(address for node in routers for address in collect_addresses(node))} - alive
    own = floating.keys() | set().union(*map(collect_addresses, run.nodes))
    own -= alive
    for name, addresses in ((name, set(names[name])) for name in sorted(names)):
        if not others:
            text = f"{name} loses {'its only router' if len(run.nodes) == 1 else 'all its routers'}"
            yield LossFinding("name", name, BAD, text, f"add a router, and {_FLOAT}", name)
        elif addresses & own and addresses <= dead:
            yield LossFinding("name", name, BAD, f"{name} points only to {run.these}", _FLOAT, name)
        elif addresses & own:
            text = f"{name} also points to {run.these}, so some clients wait or fail"
            yield LossFinding("name", name, WARNING, text, _FLOAT, f"some requests for {name}")
        elif not addresses and name.endswith(".test") and any(floating.values()):
            # RFC 6761 reserves these names, so DNS is not expected to know them.
            text = f"{name} is a name for tests without an entry in DNS; another router can hold the floating address"
            yield LossFinding("name", name, OK, text)
        elif not addresses or addresses - alive - dead:
            yield _unknown(name, min(addresses - alive - dead, default=""))
        else:
            where = "a floating address that another router can hold" if addresses & set(floating) else "other routers"
            yield LossFinding("name", name, OK, f"{name} points to {where}")


def _unknown(name: str, address: str) -> LossFinding:
    text = f"{name} points to {address}, which no router has" if address else f"this manager cannot resolve {name}"
    remedy = f"a load balancer needs no change; if the name points to one host, as through NAT, {_FLOAT}"
    effect = f"{text}, so the effect on this name is unknown"
    return LossFinding("name", name, WARNING, effect, remedy, f"perhaps {name}")


def is_unknown(finding: LossFinding) -> bool:
    """Whether the cluster cannot tell where the name leads."""
    return finding.cost == f"perhaps {finding.name}"
