"""Decides when a routed service needs new tasks because of its backend. No I/O.

A service that is created again has a new address, and a proxy such as nginx resolves names only once.
"""

from __future__ import annotations

from ...api.parts import labels_of
from ...api.schema import Service
from ...resources import history
from ...resources.routes import HOST_LABEL
from ..graphs import parse_dependencies
from ..state import State


def may_restart(state: State, service: Service) -> bool:
    """Return whether a service is routed, and has no written files to lose."""
    task_ids = (task["ID"] for task in state.list_tasks(service))
    return HOST_LABEL in labels_of(service) and state.written.keys().isdisjoint(task_ids)


def has_old_address(state: State, service: Service, backends: list[str]) -> bool:
    """Return whether one of these services replaces another or comes back, now or since the last whole deployment."""
    starts = [task.get("CreatedAt", "") for task in state.running_tasks if task["ServiceID"] == service["ID"]]
    whole = history.find_last_success([it for it in state.history if it.result != "removed" and not it.is_partial])
    later = [entry.created_at for entry in state.history if entry.number > whole.number]
    former = [short for short, wait in parse_dependencies(service["Spec"]).items() if wait != "completed"]
    dropped = set(former) - set(backends)  # a successor may have the name as an alias

    def is_recreated(short: str) -> bool:
        if (backend := state.find_service(short)) is None:
            return bool(later or dropped) or state.to_full_name(short) in state.departed
        return bool(later) and backend["CreatedAt"] > max(later[0], min(starts))

    return bool(starts) and may_restart(state, service) and any(map(is_recreated, backends))
