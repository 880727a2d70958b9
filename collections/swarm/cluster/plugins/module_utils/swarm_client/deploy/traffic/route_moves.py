"""Keeps a guarded path closed while it moves from one service to another. No I/O.

A service usually gives up a route before another takes it. Meanwhile a shorter, open route would get the requests. So
for a guarded path the taker goes first, and both claim the route until it is ready. Only the waits change: the cluster
still checks the plan in the usual order, which shows each real conflict.
"""

from __future__ import annotations

import graphlib
import itertools
from dataclasses import replace
from typing import NamedTuple

from ...api.answers import Json
from ...resources.patch import labels_of
from ...resources.routes import claims_of
from ...resources.stack_successors import hands_over, is_in_the_way
from ..changes import DeclareService, Plan, Remove
from ..state import State
from .guards import guards_at, present_spec, table_of

LEVEL = 5
"""The feature level at which two services of a stack may claim one route."""

Needs = dict[str, dict[str, str]]


class _Giver(NamedTuple):
    """A service that changes or is removed, with its two specs."""

    name: str
    before: Json
    after: Json


def review(wanted: Needs | None, state: State, plan: Plan) -> None:
    """Order the moves, and warn about those that leave a path open. `wanted` has the waits that the files ask for; None
    if the services cannot wait."""
    givers = [_Giver(it.name, present_spec(it), it.spec) for it in plan.services.values()]
    givers += [
        _Giver(it.name, it.found["Spec"], {}) for it in plan.changes if isinstance(it, Remove) and it.kind == "service"
    ]
    guarded = [giver for giver in givers if any(table_of(giver.before).values())]
    for giver, short in itertools.product(guarded, plan.services):
        taker = plan.services[short]
        moving = _moving(giver, taker) if giver.name != taker.name else []
        if not moving or (wanted is not None and _let_taker_go_first(giver, taker, wanted, state, plan)):
            continue
        for host, path in moving:
            plan.warnings += [
                f"service {name} serves {host}{path or '/'} without its guard until service {taker.name} has that "
                f"route. To keep it closed, guard all of {name} first, and open it after this deployment."
                for name in _open_meanwhile(host, path, giver, state, plan)
            ]


def _moving(giver: _Giver, taker: DeclareService) -> list[tuple[str, str]]:
    """The taker's new guarded addresses that the giver has guarded so far, and no longer will."""
    old, new, taken = table_of(giver.before), table_of(giver.after), table_of(taker.spec)
    return [
        address
        for address in sorted(taken.keys() - table_of(present_spec(taker)).keys() - new.keys())
        if taken[address] and (guards_at(old, *address) or {}).keys() - (guards_at(new, *address) or {}).keys()
    ]


def _let_taker_go_first(giver: _Giver, taker: DeclareService, wanted: Needs, state: State, plan: Plan) -> bool:
    """Returns whether that is possible."""
    short = state.short(giver.name)
    is_shared = not claims_of(labels_of(giver.before)).isdisjoint(claims_of(labels_of(taker.spec)))
    if short in wanted[taker.short] or _frees_more(giver, taker.spec) or (is_shared and state.level < LEVEL):
        return False
    if giver.after:
        trial = plan.needs | {
            taker.short: {name: it for name, it in plan.needs[taker.short].items() if name != short},
            short: plan.needs[short] | {taker.short: "healthy"},
        }
        try:
            plan.needs = {name: trial[name] for name in graphlib.TopologicalSorter(trial).static_order()}
        except graphlib.CycleError:
            return False
    for position, change in enumerate(plan.changes):
        if isinstance(change, Remove) and change.kind == "service" and change.name == giver.name:
            if set(change.successors) - {taker.short}:
                return False  # it must end before another successor starts
            plan.changes[position] = replace(change, successors=())
    plan.changes = [replace(taker, shares_routes=True) if is_shared and it is taker else it for it in plan.changes]
    return True


def _frees_more(giver: _Giver, taker: Json) -> bool:
    """Whether the taker also gets a port or data of the giver, which they must not have at the same time."""
    old, new = ({**spec, "Labels": {}} for spec in (giver.before, giver.after))
    return hands_over(old, new, taker) or (is_in_the_way(old, taker) and not is_in_the_way(new, taker))


def _open_meanwhile(host: str, path: str, giver: _Giver, state: State, plan: Plan) -> list[str]:
    """The services that may get an address without the giver's guards while nobody claims it."""
    needed = (guards_at(table_of(giver.before), host, path) or {}).keys()
    specs = [service["Spec"] for service in state.all_services if service["Spec"]["Name"] != giver.name]
    specs += [change.spec for change in plan.services.values()]
    served = ((spec["Name"], guards_at(table_of(spec), host, path)) for spec in specs)
    return sorted({name for name, guards in served if guards is not None and needed - guards.keys()})
