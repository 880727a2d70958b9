"""Reads the services of a kept deployment, for a rollback and for `start`."""

from __future__ import annotations

from collections.abc import Callable

from ..api.schema import KeptService
from ..resources.origins import Entry
from .scaling import read_replicas, set_replicas
from .state import State


def as_deployed(
    read_services: Callable[[Entry], dict[str, KeptService]], state: State, entry: Entry
) -> dict[str, KeptService]:
    """The entry's services by name.

    A deployment of some services records the others as `stop` or `scale` has left them. These get the replicas of their
    own last deployment instead. If that is no longer kept, one that was stopped gets its present number.
    """

    def left_out(one: Entry, names: list[str]) -> list[str]:
        return [] if one.restores else [name for name in names if not one.has_deployed(state.to_short_name(name))]

    services = read_services(entry)
    due = left_out(entry, [name for name, it in services.items() if read_replicas(it["Spec"]) is not None])
    earlier = [it for it in state.history if it.kept and it.number < entry.number]
    while due and earlier:
        before = earlier.pop()
        recorded = read_services(before)
        for name in due:
            if (count := read_replicas(recorded.get(name, {}).get("Spec"))) is not None:
                set_replicas(services[name]["Spec"], count)
        due = left_out(before, due)
    for name in (it for it in due if read_replicas(services[it]["Spec"]) == 0):
        set_replicas(services[name]["Spec"], read_replicas(state.find_spec(state.to_short_name(name))) or 0)
    return services
