"""Refuses objects and tasks beyond the cluster's limits (model/limits.py)."""

from __future__ import annotations

from swarm_agent.model import limits
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Config, Network, Node, Secret, Service, Stored
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.store.view import Reader

_BY_KIND: dict[type[Stored], limits.Limit] = {
    Service: limits.SERVICES,
    Network: limits.NETWORKS,
    Secret: limits.SECRETS,
    Config: limits.CONFIGS,
}


def check_room(view: Reader, kind: type[Stored]) -> None:
    """Raise InvalidArgument if the cluster may not have one more object of this kind."""
    _check(view, _BY_KIND[kind], view.count(kind) + 1)


def check_tasks(view: Reader, spec: ServiceSpec, stored: ServiceSpec | None = None) -> None:
    """Raise InvalidArgument if the spec adds tasks beyond the limit. `stored`: the spec that it replaces."""
    nodes = view.count(Node)
    added = _tasks(spec, nodes) - (_tasks(stored, nodes) if stored is not None else 0)
    if added > 0:
        _check(view, limits.TASKS, added + sum([_tasks(service.spec, nodes) for service in view.all(Service)]))


def _tasks(spec: ServiceSpec, nodes: int) -> int:
    """The number of slots that a normalized spec declares. The store keeps a job's completed tasks, so all count."""
    mode = spec.mode
    if mode.replicated is not None:
        return mode.replicated.replicas or 0
    return nodes if mode.replicated_job is None else mode.replicated_job.total_completions or 0


def _check(view: Reader, limit: limits.Limit, amount: int) -> None:
    most = limit.under(view.cluster_labels())
    if amount > most:
        name = limit.label.removeprefix(limits.LABEL_PREFIX)
        remedy = f"to raise it, run: swarm limits {name} NUMBER"
        raise InvalidArgument(f"the cluster would have {amount:,} {name}, but the limit is {most:,}", remedy=remedy)
