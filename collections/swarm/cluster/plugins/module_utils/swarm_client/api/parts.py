"""Returns the parts of the API's objects that are read most often. A part that is missing is empty."""

from __future__ import annotations

from typing import cast

from .schema import Config, ContainerSpec, NetworkResource, Node, Secret, Service, ServiceSpec, TaskSpec


def labels_of(item: Service | Node | Secret | Config | NetworkResource | ServiceSpec) -> dict[str, str]:
    """Return an object's labels, from its spec or its top level."""
    spec = cast(Service, item).get("Spec") or cast(ServiceSpec, item)
    return spec.get("Labels") or {}


def spec_of(service: Service | None) -> ServiceSpec:
    return (service or {}).get("Spec") or {}


def template_of(spec: ServiceSpec | None) -> TaskSpec:
    return (spec or {}).get("TaskTemplate") or {}


def container_of(spec: ServiceSpec | None) -> ContainerSpec:
    return template_of(spec).get("ContainerSpec") or {}


def update_state_of(service: Service | None) -> str:
    """Return the state of a service's last update; "" if it has had none."""
    return ((service or {}).get("UpdateStatus") or {}).get("State", "")
