"""What all checks of the labels below `swarm.http.` share."""

from __future__ import annotations

import base64
from collections.abc import Mapping

from swarm_agent.model.objects import Secret, Service
from swarm_agent.model.routing.versions import select_route_labels
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.store.tables import T
from swarm_agent.store.view import Reader


def secret_text(secret: Secret) -> str:
    """A secret's data as text."""
    return base64.b64decode(secret.spec.data).decode(errors="replace")


def find_named(view: Reader, kind: type[T], spec: ServiceSpec, name: str) -> T | None:
    """The secret or config of the service's stack with this name, or else the one with this full name."""
    of_stack = view.by_name(kind, f"{spec.labels[STACK]}_{name}") if STACK in spec.labels else None
    return of_stack or view.by_name(kind, name)


def is_referenced(view: Reader, name: str) -> bool:
    """Whether the routing labels of some service may mean the secret, config or service with this full name."""
    return bool(view.find(Service, route_reference=name.lower()))


def changes(labels: Mapping[str, str], stored: Mapping[str, str]) -> bool:
    """Whether there are labels to check."""
    ours = select_route_labels(labels)
    return bool(ours) and ours != select_route_labels(stored)
