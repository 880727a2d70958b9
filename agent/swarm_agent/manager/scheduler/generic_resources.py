"""Generic resources: user-defined countable resources, such as "GPU".

A node offers a kind either as a number (discrete, `SSD=3`) or as a set of names (`GPU=uuid1, GPU=uuid2`). A task always
requests a number. It gets that number or that many names, and `Task.generic_resources` keeps them until it ends. Free
resources are never stored: they are the node's offer minus what its tasks hold.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarm_agent.model.specs import DiscreteGenericResource, GenericResource, NamedGenericResource

Free = dict[str, int | list[str]]
"""The free resources of each kind: a number, or names in the order in which the node offers them."""


def _values(resources: Iterable[GenericResource]) -> Iterator[tuple[str, int | str]]:
    """The kind of each resource, with its name or its number."""
    for resource in resources:
        spec = resource.named_resource_spec or resource.discrete_resource_spec
        if spec is not None:
            yield spec.kind, spec.value


def free(offered: Iterable[GenericResource], held: Iterable[GenericResource]) -> Free:
    """Subtract `held` from a node's offer. Resources that the node no longer offers are ignored."""
    left: Free = {}
    for kind, value in _values(offered):
        if isinstance(value, int):
            left[kind] = value
        elif isinstance(names := left.setdefault(kind, []), list):
            names.append(value)
    for kind, value in _values(held):
        available = left.get(kind)
        if isinstance(available, int) and isinstance(value, int):
            left[kind] = available - value
        elif isinstance(available, list) and isinstance(value, str) and value in available:
            available.remove(value)
    return left


def has(left: Free, held: Iterable[GenericResource]) -> bool:
    """Whether `left` covers the resources that a task holds: every named resource, and enough of each discrete one."""
    return all(_covers(left.get(kind), value) for kind, value in _values(held))


def _covers(available: int | list[str] | None, value: int | str) -> bool:
    if isinstance(value, str):
        return isinstance(available, list) and value in available
    return isinstance(available, int) and available >= value


def wanted(reservations: Iterable[GenericResource]) -> dict[str, int] | None:
    """The amount of each kind that a task requests; None if it requests one by name, which is unsupported."""
    demand: dict[str, int] = {}
    for resource in reservations:
        if resource.discrete_resource_spec is None:
            return None
        kind = resource.discrete_resource_spec.kind
        demand[kind] = demand.get(kind, 0) + resource.discrete_resource_spec.value
    return demand


def count(available: int | list[str]) -> int:
    """How many of one kind are free."""
    return available if isinstance(available, int) else len(available)


def has_enough(left: Free, demand: dict[str, int]) -> bool:
    """Whether the free resources cover the demand. False if the node lacks a requested kind."""
    return all(kind in left and value <= count(left[kind]) for kind, value in demand.items())


def claim(left: Free, demand: dict[str, int]) -> list[GenericResource]:
    """Choose the resources for a task with this demand. Requires `has_enough`; does not change `left`."""
    given: list[GenericResource] = []
    for kind, value in demand.items():
        available = left[kind]
        if isinstance(available, list):
            named = [NamedGenericResource(kind=kind, value=name) for name in available[:value]]
            given += [GenericResource(named_resource_spec=spec) for spec in named]
        elif value:
            given.append(GenericResource(discrete_resource_spec=DiscreteGenericResource(kind=kind, value=value)))
    return given
