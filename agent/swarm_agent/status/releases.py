"""The problems of releases: one that has stayed half deployed, and one whose tasks fail after its watch."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from swarm_agent.manager import history
from swarm_agent.manager.control import levels
from swarm_agent.model.levels import V0_9
from swarm_agent.model.objects import Config, Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.model.specs import ServiceSpec, TaskSpec
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult, KeptService
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.store.view import Reader
from swarm_client.rules.locks import name_lock

from .schema import DeploymentRow, Problem

SUSPECT_PERIOD = 24 * 3600 * SECOND
"""How long a deployment is the likely cause when tasks fail."""
_LOCK_EXPIRY = 30 * SECOND
_UNFINISHED = (DeploymentResult.RUNNING, DeploymentResult.INTERRUPTED, DeploymentResult.FAILED)


def is_locked(view: Reader, stack: str, now: int) -> bool:
    """Return whether a client still renews the stack's lock."""
    return any(now - parse_rfc3339(it.updated_at) < _LOCK_EXPIRY for it in view.find(Config, name=name_lock(stack)))


def find_problems(view: Reader, newest: Iterable[DeploymentRow], now: int) -> Iterator[Problem]:
    """Yield a problem for each Compose project whose `newest` deployment was neither finished nor rolled back."""
    for row in (it for it in newest if it.result in _UNFINISHED and levels.current(view) >= V0_9):
        entry = view.get(Deployment, row.id)
        if entry is None or entry.whole or is_locked(view, row.stack, now):
            continue
        good = next((it for it in reversed(history.of_stack(view, row.stack)) if it.kept), None)
        if good is not None and (changed := _list_changed_services(view, good)):
            ending = "has failed" if row.result == DeploymentResult.FAILED else "was interrupted"
            yield Problem(
                kind="cluster",
                id=f"release-{row.stack}",
                name=f"stack {row.stack}",
                text=f"stack {row.stack} may run parts of two releases",
                reason=f"deployment {row.number} {ending} after it had changed {', '.join(changed)}; "
                f"`swarm rollback -p {row.stack}` restores deployment {good.number}, and `swarm deploy` tries again",
            )


def _list_changed_services(view: Reader, good: Deployment) -> list[str]:
    then, now = _read_specs(view, good), {it.spec.name: it.spec for it in history.services_of(view, good.stack)}
    names = {name for name, spec in (then | now).items() if follows_compose(spec.labels)}
    return sorted(name for name in names if then.get(name) != now.get(name))


def _read_specs(view: Reader, deployment: Deployment) -> dict[str, ServiceSpec]:
    return {it.spec.name: it.spec for it in view.find(KeptService, deployment_id=deployment.id)}


def name_suspect(view: Reader, service: Service, now: int) -> str:
    """Name the recent deployment that has brought a failing service's version, and the way back; "" if none has."""
    stack, present = service.spec.labels.get(STACK, ""), _identify_version(service.spec)
    for newer, older in itertools.pairwise(it for it in reversed(history.of_stack(view, stack)) if it.kept):
        after, before = (_identify_version(_read_specs(view, it).get(service.spec.name)) for it in (newer, older))
        if after != present or newer.restores or now - parse_rfc3339(newer.created_at) > SUSPECT_PERIOD:
            break
        if before != present:
            command = f"swarm rollback -p {stack} {older.number}"
            return f"deployment {newer.number} brought this version, and `{command}` undoes it"
    return ""


def _identify_version(spec: ServiceSpec | None) -> TaskSpec | None:
    """A restart makes no new version."""
    return replace(spec.task_template, force_update=0) if spec else None
