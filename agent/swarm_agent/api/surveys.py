"""What the hosts have that the cluster did not create. model/host/survey.py describes the calls.

A host lists and inspects only the containers that concern the stack. With the containerd store, a list of all would
cost the engine several milliseconds for each task of every other stack.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Container, Mapping
from dataclasses import dataclass
from functools import partial
from urllib.parse import quote

from msgspec.structs import replace

from swarm_agent.model.host.survey import BoundPort, ForeignListener, ForeignNetwork, HostSurvey, OutdatedName
from swarm_agent.model.objects import Node
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.network.kernel import docker_proxy
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_agent.system.engine import EngineHttp
from swarm_agent.system.listeners import SocketOwner, find_listeners
from swarm_agent.volumes.foreign.containers import (
    PROJECT,
    RESERVED_FOR,
    HostContainer,
    find_original,
    inspect_foreign,
    list_containers,
)

from .context import LocalContext
from .engine_queries import EngineClient
from .message import Response, json_response

ANSWER_SECONDS = 10.0
MOST_FILTERED = 50  # volumes and ports in the filters of one list, which are part of its URL
_LISTS = ("volumes", "ports", "networks")


@dataclass(frozen=True, slots=True)
class SurveyQuestion:
    """A stack, and what it wants to use."""

    stack: str
    volumes: frozenset[str] = frozenset()
    ports: frozenset[str] = frozenset()
    networks: frozenset[str] = frozenset()

    @classmethod
    def parse(cls, stack: str, query: Mapping[str, str]) -> SurveyQuestion:
        return cls(stack, *(frozenset(query.get(key, "").split(",")) - {""} for key in _LISTS))


async def show_all_hosts(context: LocalContext) -> Response:
    return json_response(await ask_hosts(context, SurveyQuestion.parse(context.term, context.request.query)))


async def show_this_host(context: LocalContext) -> Response:
    question, volumes = SurveyQuestion.parse(context.term, context.request.query), context.node.volumes
    pending = volumes.list_reserved_names(question.stack) if volumes is not None else []
    survey = await survey_host(context.engine, question, volumes.owned if volumes is not None else ())
    outdated = volumes.list_outdated_names(question.stack) if volumes is not None else {}
    reserved = sorted({*survey.reserved} - outdated.keys() | {*pending})  # `swarm down` waits until these are gone
    lasting = [OutdatedName(name, causes) for name, causes in sorted(outdated.items())]
    return json_response(replace(survey, reserved=reserved, outdated=lasting))


async def ask_hosts(context: LocalContext, question: SurveyQuestion) -> list[HostSurvey]:
    """Return a survey of each node, or the reason why it has none."""
    nodes = sorted(context.node.manager().store.view().all(Node), key=lambda node: node.description.hostname)
    ready = [node.id for node in nodes if node.status.state == "ready"]
    connect = partial(context.node.connect_engine, agent=True)
    answers = await ask_engines(ready, connect, partial(_ask_host, question), ANSWER_SECONDS)
    surveys = []
    for node in nodes:
        answer = answers.get(node.id, f"the host is {node.status.state}")
        survey = HostSurvey(error=answer) if isinstance(answer, str) else answer
        surveys.append(replace(survey, node_id=node.id, hostname=node.description.hostname))
    return surveys


async def _ask_host(question: SurveyQuestion, agent: EngineHttp) -> HostSurvey:
    query = {key: ",".join(getattr(question, key)) for key in _LISTS}
    return await agent.get(HostSurvey, f"/swarm-agent/v1/own-survey/{quote(question.stack, safe='')}", query)


async def survey_host(engine: EngineClient, question: SurveyQuestion, managed: Container[str]) -> HostSurvey:
    """Return what this host has. Raises EngineError."""
    listed = await _list_concerned(engine, question)
    of_engine = {str(port) for container in listed for port in container.published if not port.address}
    listeners = await asyncio.to_thread(find_listeners, question.ports - of_engine)
    if _select_foreign_listeners(listeners):  # it may run in a container on the host's network
        listed = await list_containers(engine)
    of_stack = [container for container in listed if container.get_label(STACK) == question.stack]
    containers = []
    for container in listed:
        on_host_network = [port for port, owner in listeners.items() if container.id in owner.cgroups]
        ports = [*container.published, *on_host_network]
        listeners = {port: owner for port, owner in listeners.items() if port not in ports}
        collides = question.volumes & container.written.keys() or question.ports & set(map(str, ports))
        matters = container.is_foreign and (container.project == question.stack or collides)
        if matters and (found := await inspect_foreign(engine, container)):
            original = find_original(container, of_stack, managed)
            containers.append(replace(found, ports=ports, copy_of=original.service_name if original else ""))
    return HostSurvey(
        containers=sorted(containers, key=lambda container: container.name),
        listeners=_select_foreign_listeners(listeners),
        networks=await _list_networks(engine, question),
        reserved=sorted(it.name for it in listed if it.reserved_for.partition("/")[0] == question.stack),
    )


async def _list_concerned(engine: EngineClient, question: SurveyQuestion) -> list[HostContainer]:
    """Return the containers of the stack and of its Compose project, and those with its volumes or its ports."""
    if len(question.volumes) + len(question.ports) > MOST_FILTERED:
        return await list_containers(engine)
    filters = [{"label": [it]} for it in (f"{STACK}={question.stack}", f"{PROJECT}={question.stack}", RESERVED_FOR)]
    filters += [{"volume": sorted(question.volumes)}] if question.volumes else []
    filters += [{"publish": sorted(question.ports)}] if question.ports else []
    lists = [await list_containers(engine, **one) for one in filters]
    return list({container.id: container for listed in lists for container in listed}.values())


def _select_foreign_listeners(listeners: Mapping[BoundPort, SocketOwner]) -> list[ForeignListener]:
    """The managers have their own rules for the ports of the agent and the router, and for published ports."""
    return [
        ForeignListener(port, f"{owner.name} (pid {owner.pid})" if owner.pid else "")
        for port, owner in listeners.items()
        if owner.pid != os.getpid() and "/swarm-router.service" not in owner.cgroups
        if not docker_proxy.read_port(owner.pid)
    ]


async def _list_networks(engine: EngineClient, question: SurveyQuestion) -> list[ForeignNetwork]:
    networks = [
        ForeignNetwork(it["Name"], it["Id"], it["Driver"], (it.get("Labels") or {}).get(PROJECT, ""))
        for it in await engine.own_networks()
    ]
    return [it for it in networks if it.name in question.networks or it.project == question.stack]
