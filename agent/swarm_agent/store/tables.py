"""The kinds of object that the store holds, and their indexes.

A `Kind` describes one table: the struct type, its secondary indexes, and whether its name must be unique. Everything
else in this package is generic.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from swarm_agent.model.objects import Cluster, Config, Network, Node, Secret, Service, Stored, Task

T = TypeVar("T", bound=Stored)

Keys = Callable[[Any], tuple[str, ...]]
"""A function that returns an object's keys in one index. An object without keys is not in the index."""

NAME = "name"
"""The index that `by_name` reads. Its keys are lower-cased: names are unique without regard to case, as in SwarmKit."""


@dataclass(frozen=True, slots=True, eq=False)
class Kind:
    """One kind of stored object.

    `indexes` maps an index name to the function that gives an object's keys in it. With `conflict`, names are unique:
    a second object under the same key of the index `name` is refused with that text (`{}`: the name).
    """

    type: type[Stored]
    indexes: Mapping[str, Keys] = field(default_factory=dict)
    conflict: str = ""

    @property
    def name(self) -> str:
        """Written into log entries and snapshots, so it must never change."""
        return self.type.KIND


def _key(text: str) -> tuple[str, ...]:
    return (text,) if text else ()


def _name(obj: Any) -> tuple[str, ...]:
    return _key(obj.spec.name.lower())


def _network_ids(service: Service) -> tuple[str, ...]:
    networks = (*service.spec.task_template.networks, *service.spec.networks)
    return tuple(dict.fromkeys(network.target for network in networks))


KINDS = (
    Kind(Cluster),
    Kind(
        Node,
        {
            NAME: lambda node: _key(node.description.hostname.lower()),
            "role": lambda node: _key(node.spec.role),
            "manages": lambda node: ("yes",) if node.manager_status is not None else (),
        },
    ),
    Kind(
        Service,
        {NAME: _name, "network_id": _network_ids},
        "name conflicts with an existing object: service {} already exists",
    ),
    Kind(Task, {"service_id": lambda task: _key(task.service_id), "node_id": lambda task: _key(task.node_id)}),
    Kind(Network, {NAME: _name}, "network with name {} already exists"),
    Kind(Secret, {NAME: _name}, "secret {} already exists"),
    Kind(Config, {NAME: _name}, "config {} already exists"),
)
"""All kinds in the store. `by_name` finds nodes by hostname, which need not be unique."""

BY_NAME = {kind.name: kind for kind in KINDS}
_BY_TYPE = {kind.type: kind for kind in KINDS}
TASKS = _BY_TYPE[Task]


def kind_of(type_: type[Any]) -> Kind:
    if type_ not in _BY_TYPE:
        raise TypeError(f"{type_.__name__} is not a kind of the store; it holds {', '.join(BY_NAME)}")
    return _BY_TYPE[type_]
