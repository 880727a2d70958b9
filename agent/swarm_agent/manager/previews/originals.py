"""What a project's production and seed mean for its previews (pure). A preview's key cannot read these stacks."""

from __future__ import annotations

from swarm_agent.access.ownership import Owners
from swarm_agent.model.routing.routes import routing
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.stack.previews import PreviewSetup
from swarm_agent.store.view import Reader


def _list_specs(view: Reader, stack: str) -> list[ServiceSpec]:
    """Return a stack's specs with those of its history, because a seed may be down."""
    return [it for it in Owners(view).known_specs if stack and it.labels.get(STACK) == stack]


def map_hosts(view: Reader, setup: PreviewSetup) -> dict[str, str]:
    """Return the stack of each host name that production or the seed has."""
    found: dict[str, str] = {}
    for stack in (setup.settings.seed, setup.id):
        for wanted in filter(None, (routing(it.labels) for it in _list_specs(view, stack))):
            found.update(dict.fromkeys(wanted.hosts, stack))
    return found
