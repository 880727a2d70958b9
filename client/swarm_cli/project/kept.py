"""Reads the services of a kept deployment, for a rollback and for `start`."""

from __future__ import annotations

from swarm_client.api.answers import Json
from swarm_client.api.client import Client
from swarm_client.deploy.scaling import REPLICAS, replicas_of
from swarm_client.deploy.state import State
from swarm_client.resources.history import services_in
from swarm_client.resources.patch import read, write
from swarm_client.resources.repositories import has_deployed


def as_deployed(client: Client, state: State, entry: Json) -> dict[str, Json]:
    """The entry's services by name. Raises ClientError.

    A deployment of some services records the others as `stop` or `scale` has left them. These get the replicas of their
    own last deployment instead. If that is no longer kept, one that was stopped gets its present number.
    """

    def left_out(one: Json, names: list[str]) -> list[str]:
        return [] if one["Restores"] else [name for name in names if not has_deployed(one, state.short(name))]

    services = services_in(client, entry)
    due = left_out(entry, [name for name, it in services.items() if replicas_of(it["Spec"]) is not None])
    earlier = [it for it in state.history if it["Kept"] and it["Number"] < entry["Number"]]
    while due and earlier:
        before = earlier.pop()
        recorded = services_in(client, before)
        for name in due:
            if (count := replicas_of(read(recorded.get(name), "Spec"))) is not None:
                write(services[name]["Spec"], REPLICAS, count)
        due = left_out(before, due)
    for name in (it for it in due if replicas_of(services[it]["Spec"]) == 0):
        write(services[name]["Spec"], REPLICAS, replicas_of(state.spec(state.short(name))) or 0)
    return services
