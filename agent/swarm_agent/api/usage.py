"""GET /swarm-agent/v1/usage: a manager asks all hosts what they use, and adds up their answers.

of=services,requests,hosts,volumes   the rows; `requests` adds to services, and `hosts` includes their disks
seconds=N&points=N                   how far back the series go, and in about how many steps; without, the present
stack=NAME  names=A,B  node=NODE     only these
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Sequence
from functools import partial

from swarm_agent.access.calls import administrators_only, require_stack
from swarm_agent.manager.control.lookup import find_node
from swarm_agent.manager.loss.memory import Measured
from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.base import encode
from swarm_agent.model.errors import NOT_A_MANAGER, BadRequest, ClusterError, Unavailable
from swarm_agent.model.objects import Node
from swarm_agent.model.stack.usage import LONGEST, HostUsage, SubjectKind, UsageQuestion, choose_window
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.status.usage import UsageCollector
from swarm_agent.store.view import Reader
from swarm_agent.system.engine import EngineHttp
from swarm_client.rules.words import split_list

from .context import Context
from .message import Request, Response, json_response

PRESENT_SECONDS, HISTORY_SECONDS = 3.0, 15.0  # for the answers of all hosts
HOSTS_AT_ONCE = 32
POINTS, MOST_POINTS, MOST_NAMES = 30, 1000, 60
PARAMETERS = ("of", "seconds", "points", "stack", "names", "node")
KINDS = {
    "services": {SubjectKind.SERVICE, SubjectKind.KILL},
    "requests": {SubjectKind.SERVICE, SubjectKind.KILL, SubjectKind.ROUTE},
    "hosts": {SubjectKind.HOST, SubjectKind.KILL, SubjectKind.DISK},
    "volumes": {SubjectKind.VOLUME},
}


async def report(context: Context) -> Response:
    """It needs no quorum, because a cluster in trouble is when people ask."""
    view, question = context.manager.store.view(), _read_question(context)
    if context.node is None:
        raise Unavailable(NOT_A_MANAGER)
    nodes = [find_node(view, context.request.query["node"])] if "node" in context.request.query else view.all(Node)
    measured = await _ask_hosts(context.node, nodes, question)
    collector = UsageCollector(context.manager.store.view(), nodes, question, measured)
    return json_response(await asyncio.to_thread(collector.make_report))


async def ask_for_present(manager: ClusterNode, view: Reader) -> Measured:
    return await _ask_hosts(manager, view.all(Node), UsageQuestion())


def _read_question(context: Context) -> UsageQuestion:
    """Raises BadRequest, and Forbidden if an access key asks for more than its stacks."""
    request, key, now = context.request, context.key, int(time.time())
    if unknown := sorted(request.query.keys() - set(PARAMETERS)):
        raise BadRequest(f"the usage has no parameter {unknown[0][:40]!r}")
    parts, names = split_list(request.query.get("of", "services")), split_list(request.query.get("names", ""))
    if not parts or not KINDS.keys() >= set(parts):
        raise BadRequest(f"`of` takes these words: {', '.join(KINDS)}")
    if len(names) > MOST_NAMES:
        raise BadRequest(f"the usage takes at most {MOST_NAMES} names; a short name counts for each of its meanings")
    stacks = frozenset([request.query["stack"]]) if "stack" in request.query else None
    if key is not None:
        if "hosts" in parts:
            raise administrators_only(key, "the usage of hosts")
        for stack in stacks or ():
            require_stack(key, stack)
        stacks = stacks or frozenset(key.grant.stacks)
    seconds, points = _read_number(request, "seconds", LONGEST), _read_number(request, "points", MOST_POINTS)
    window = choose_window(now, seconds, points or POINTS) if seconds else None
    return UsageQuestion(window, now, frozenset().union(*(KINDS[it] for it in parts)), stacks, frozenset(names))


def _read_number(request: Request, name: str, most: int) -> int:
    text = request.query.get(name, "0")
    if not re.fullmatch("[0-9]{1,18}", text) or int(text) > most:
        raise BadRequest(f"{name} must be a number up to {most}, not {text[:40]!r}")
    return int(text)


async def _ask_hosts(manager: ClusterNode, nodes: Sequence[Node], question: UsageQuestion) -> Measured:
    slots, query = asyncio.Semaphore(HOSTS_AT_ONCE), {"question": encode(question).decode()}

    async def ask(node: Node) -> HostUsage | str:
        if node_is_lost(node):
            return "it is down"
        agent = EngineHttp(f"node {node.id}", partial(manager.connect_engine, node.id, agent=True))
        try:
            async with asyncio.timeout(HISTORY_SECONDS if question.window else PRESENT_SECONDS), slots, agent:
                return await agent.get(HostUsage, "/swarm-agent/v1/own-usage", query)
        except (ClusterError, TimeoutError):
            return "its agent does not answer"

    return dict(zip((node.id for node in nodes), await asyncio.gather(*map(ask, nodes)), strict=True))
