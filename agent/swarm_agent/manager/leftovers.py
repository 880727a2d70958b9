"""Finds what an unfinished release has left. A deployment of other services must not make that count as good (pure)."""

from __future__ import annotations

import itertools

from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.model.stack.deployments import Aftermath, Deployment, DeploymentResult, KeptService
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.store.view import Reader
from swarm_client.rules.partial_commits import ONLY, has_deployed

from . import history


def list_changed_services(view: Reader, good: Deployment, attempt: Deployment) -> list[str]:
    """Return the services of a project that differ from a kept deployment, or that a later attempt has created."""
    then, services = history.read_specs(view, good), history.services_of(view, good.stack)
    now = {it.spec.name: it.spec for it in services}
    created = {it.spec.name for it in services if parse_rfc3339(it.created_at) > parse_rfc3339(attempt.created_at)}
    names = {name for name, spec in (then | now).items() if follows_compose(spec.labels)}
    later = [it for it in history.of_stack(view, good.stack) if it.number > good.number]
    for removal in (it for it in later if it.result is DeploymentResult.REMOVED):  # the user has taken these down
        names = {it for it in names if it in now or not has_deployed(removal.commit, it.removeprefix(f"{good.stack}_"))}
    return sorted(name for name in names if name in created or then.get(name) != now.get(name))


def find_leftovers(view: Reader, ended: Deployment) -> dict[str, KeptService | None] | None:
    """Return the last good version, if any, of each service that a successful deployment has left unfinished.
    None means that the stack is settled."""
    before = [it for it in history.list_since_removal(view, ended.stack) if it.number < ended.number]
    attempts = list(itertools.takewhile(lambda it: it.result in history.UNFINISHED or it.aftermath, reversed(before)))
    if ONLY not in ended.commit or ended.restores or not attempts:
        return None
    if not any(it.kept and it.aftermath is not Aftermath.MIXED for it in before):  # some services may not exist yet
        return {} if any(ONLY not in it.commit for it in attempts) else None
    good = next(it for it in reversed(before) if it.kept)
    changed = [] if attempts[0].whole else list_changed_services(view, good, attempts[-1])
    left = [name for name in changed if not has_deployed(ended.commit, name.removeprefix(f"{ended.stack}_"))]
    kept = {it.spec.name: it for it in view.find(KeptService, deployment_id=good.id)}
    return {name: kept.get(name) for name in left} or None
