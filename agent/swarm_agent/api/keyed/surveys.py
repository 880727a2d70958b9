"""A key's survey of the hosts (api/surveys.py). It learns that something is in its stack's way, but not what."""

from __future__ import annotations

import dataclasses

from msgspec.structs import replace

from swarm_agent.access.calls import require_stack
from swarm_agent.access.reads import Scope
from swarm_agent.api.message import Response, json_response
from swarm_agent.api.surveys import SurveyQuestion, ask_hosts
from swarm_agent.model.host.survey import ForeignContainer, ForeignListener, ForeignMount, ForeignNetwork, HostSurvey
from swarm_agent.model.volume.volume_labels import NAME

from .context import KeyedContext


async def show_conflicts(context: KeyedContext) -> Response:
    require_stack(context.key, context.term)
    asked, scope = SurveyQuestion.parse(context.term, context.request.query), Scope(context.key.grant, context.whole())
    usable = frozenset(name for name in asked.volumes if NAME.fullmatch(name) and scope.may_use_volume(name))
    question = dataclasses.replace(asked, volumes=usable)
    return json_response([redact_survey(survey, question) for survey in await ask_hosts(context, question)])


def redact_survey(survey: HostSurvey, question: SurveyQuestion) -> HostSurvey:
    """Return only the conflicts, and the names in the Compose project that has the stack's name."""
    stack = question.stack
    return HostSurvey(
        node_id=survey.node_id,
        hostname=survey.hostname,
        error=survey.error,
        containers=[_redact_container(it, question) for it in survey.containers],
        listeners=[ForeignListener(it.port) for it in survey.listeners],
        networks=[ForeignNetwork(it.name, project=stack if it.project == stack else "") for it in survey.networks],
        reserved=survey.reserved,
        outdated=survey.outdated,
    )


def _redact_container(found: ForeignContainer, question: SurveyQuestion) -> ForeignContainer:
    mounts = (it for it in found.mounts if it.source in question.volumes)
    shown = ForeignContainer(
        state=found.state,
        has_run=found.has_run,
        starts_at_boot=found.starts_at_boot,
        mounts=[ForeignMount(it.type, it.source, is_writable=it.is_writable) for it in mounts],
        ports=[port for port in found.ports if str(port) in question.ports],
        copy_of=found.copy_of,
    )
    if found.project != question.stack:
        return shown
    return replace(shown, name=found.name, project=found.project, service=found.service, is_one_off=found.is_one_off)
