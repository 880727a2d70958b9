"""Asks the hosts what a decision needs and the store lacks: logs, written files, and the files of merged folders.

It only reads. It blocks, so the leader runs it in a thread, against the API of its own agent.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial

from swarm_agent.model.stack.releases import SITE, Mark, Purpose, StepAction
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.schema import ServiceSpec
from swarm_client.deploy.data import folder_reading, merges
from swarm_client.deploy.data.writes import list_writable_content
from swarm_client.deploy.state import State
from swarm_client.rules.reasons import counts_requests

from . import quotes
from .look import HostFindings, Look
from .sight import to_json

_MOST_LINES, _LONGEST_LINE = 200, 1000  # the quotes are stored

Quote = Callable[[Client], list[str]]


def plan_inquiry(look: Look, state: State, specs: list[ServiceSpec]) -> Callable[[Client], HostFindings] | None:
    """Return the questions before a decision about these specs; None if the store is enough."""
    is_explained = look.attempt.culprit and len(look.release.attempts) == 1 and not look.release.quotes
    sources = _list_sources(look, state) if is_explained and look.release.purpose is not Purpose.STACK_FILE else []
    volumes = list(merges.collect_wanted_versions(specs))
    may_have_written = any(list_writable_content(task["Spec"]) for task in state.running_tasks)
    return partial(_ask, state, sources, volumes) if sources or volumes or may_have_written else None


def _list_sources(look: Look, state: State) -> list[Quote]:
    attempt, sources = look.attempt, list[Quote]()
    sent = {
        it.step.name: it.step.service
        for it in look.steps
        if it.step.action is StepAction.DECLARE and it.mark is Mark.DONE
    }
    # The cluster's evidence counts the visitors' requests, but only the routers' logs have their paths.
    if attempt.has_bad_answers and counts_requests(attempt.cause):
        sources.append(partial(quotes.describe_failed_requests, stack=state.stack, since=look.release.created_at))
    if attempt.culprit == SITE:
        services = {name: state.services[name] for name in sent if name in state.services}
        tasks = {
            name: [task for task in state.list_tasks(it) if task["Spec"] == it["Spec"]["TaskTemplate"]]
            for name, it in services.items()
        }
        sources.append(partial(quotes.quote_running_tasks, tasks=tasks))
    elif service := state.find_service(attempt.culprit):
        spec = to_json(sent.get(service["Spec"]["Name"])) or service["Spec"]
        checked = spec["TaskTemplate"] if attempt.is_checked else None
        earlier = frozenset(attempt.earlier_tasks)
        sources.append(partial(quotes.describe_failure, service=service, earlier=earlier, checked=checked))
    return sources


def _ask(state: State, sources: list[Quote], volumes: list[str], client: Client) -> HostFindings:
    lines: list[str] = []
    for quote in sources:
        with contextlib.suppress(ClientError):  # the cause stands without them
            lines += quote(client)
    return HostFindings(
        quotes=[line[:_LONGEST_LINE] for line in lines[:_MOST_LINES]],
        written=folder_reading.read_written_files(client, state, {}),
        volume_files=folder_reading.read_volume_files(client, state, volumes),
    )
