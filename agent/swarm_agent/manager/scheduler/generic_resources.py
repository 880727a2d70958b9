"""Generic resources: user-defined countable resources, such as "GPU".

A node offers a kind either as a number (discrete, `SSD=3`) or as a set of names (`GPU=uuid1, GPU=uuid2`). A task always
requests a number. It gets that number or that many names, and `Task.generic_resources` keeps them until it ends. Free
resources are never stored: they are the node's offer minus what its tasks hold.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarm_agent.model.specs import DiscreteGenericResource, GenericResource, NamedGenericResource

Free = dict[str, int | list[str]]
"""The free resources of each kind: a number, or names in the order in which the node offers them."""


def free(offered: Iterable[GenericResource], held: Iterable[GenericResource]) -> Free:
    """Subtract `held` from a node's offer. Resources that the node no longer offers are ignored."""
    left: Free = {}
    for resource in offered:
        if resource.named_resource_spec is not None:
            names = left.setdefault(resource.named_resource_spec.kind, [])
            if isinstance(names, list):
                names.append(resource.named_resource_spec.value)
        elif resource.discrete_resource_spec is not None:
            left[resource.discrete_resource_spec.kind] = resource.discrete_resource_spec.value
    for resource in held:
        if resource.named_resource_spec is not None:
            known = left.get(resource.named_resource_spec.kind)
            if isinstance(known, list) and resource.named_resource_spec.value in known:
                known.remove(resource.named_resource_spec.value)
        elif resource.discrete_resource_spec is not None:
            count = left.get(resource.discrete_resource_spec.kind)
            if isinstance(count, int):
                left[resource.discrete_resource_spec.kind] = count - resource.discrete_resource_spec.value
    return left


def has(left: Free, held: Iterable[GenericResource]) -> bool:
    """Whether `left` covers all that a task holds: every named resource, and enough of each discrete one."""
    for resource in held:
        if resource.named_resource_spec is not None:
            known = left.get(resource.named_resource_spec.kind)
            if not isinstance(known, list) or resource.named_resource_spec.value not in known:
                return False
        elif resource.discrete_resource_spec is not None:
            count = left.get(resource.discrete_resource_spec.kind)
            if not isinstance(count, int) or count < resource.discrete_resource_spec.value:
                return False
    return True


def wanted(reservations: Iterable[GenericResource]) -> dict[str, int] | None:
    """The amount of each kind that a task requests; None if it requests one by name, which is unsupported."""
    demand: dict[str, int] = {}
    for resource in reservations:
        if resource.discrete_resource_spec is None:
            return None
        kind = resource.discrete_resource_spec.kind
        demand[kind] = demand.get(kind, 0) + resource.discrete_resource_spec.value
    return demand


def has_enough(left: Free, demand: dict[str, int]) -> bool:
    """Whether the free resources cover the demand. False if the node lacks a requested kind."""
    for kind, value in demand.items():
        available = left.get(kind)
        if available is None:
            return False
        if value > (available if isinstance(available, int) else len(available)):
            return False
    return True


def claim(left: Free, demand: dict[str, int]) -> list[GenericResource]:
    """Choose the resources for a task with this demand. Requires `has_enough`; does not change `left`."""
    given: list[GenericResource] = []
    for kind, value in demand.items():
        available = left[kind]
        if isinstance(available, list):
            given += [
                GenericResource(named_resource_spec=NamedGenericResource(kind=kind, value=name))
                for name in available[:value]
            ]
        elif value:
            given.append(GenericResource(discrete_resource_spec=DiscreteGenericResource(kind=kind, value=value)))
    return given
