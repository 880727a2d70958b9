"""What it would cost to be without a host.

GET /swarm-agent/v1/losses[/NODE][?stack=NAME]   the loss of each host, or of one
GET /swarm-agent/v1/joint-loss?nodes=A,B or ?all=1   the loss of these hosts at one time, or of all
GET /swarm-agent/v1/absences/NODE[?names=0]      a reboot; without names for a client that only follows its progress
GET /swarm-agent/v1/absences/NODE?drain=1        a drain; the answer has only findings
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from functools import partial

from swarm_agent.manager.control.lookup import find, find_node
from swarm_agent.manager.control.routes import routed
from swarm_agent.manager.loss import absence, drain
from swarm_agent.manager.loss.memory import Measured
from swarm_agent.manager.loss.report import is_of, predict, predict_together
from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.routes import probe
from swarm_agent.model.errors import BadRequest, FailedPrecondition
from swarm_agent.model.host.reboots import Absence
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Node
from swarm_agent.store.view import Reader
from swarm_agent.transfers.threads import run_blocking

from .context import Context
from .message import Response, json_response
from .usage import ask_for_present

TIME_FOR_NAMES, TIME_FOR_HOSTS = 2.0, 3.0  # seconds; each deployment and each open page asks
LOOKUPS_AT_ONCE = 16


async def report(context: Context) -> Response:
    view, stack = await context.store.read(), context.request.query.get("stack", "")
    only = _running_node(view, context.term) if context.term else None
    names = {name for service, wanted in routed(view) if is_of(stack, service) for name in wanted.hosts}
    objects = [one for kind in KINDS for one in view.all(kind)]
    addresses, measured = await asyncio.gather(_resolve(names), _measure(context, view))
    end = time.monotonic() + TIME_FOR_HOSTS
    work = partial(predict, objects, addresses, time.time_ns(), only=only, stack=stack, measured=measured)
    return json_response(await run_blocking(partial(work, has_time=lambda: time.monotonic() < end)))


async def joint(context: Context) -> Response:
    view, request = await context.store.read(), context.request
    terms = request.query.get("nodes", "").split(",")
    if request.flag("all") and "nodes" not in request.query:
        nodes, names = view.all(Node), set[str]()
    elif all(terms) and not request.flag("all"):
        nodes = list({node.id: node for node in (_running_node(view, term) for term in terms)}.values())
        names = {name for _service, wanted in routed(view) for name in wanted.hosts}
    else:
        raise BadRequest("give either nodes, as names or ids with commas between them, or all=1")
    objects = [one for kind in KINDS for one in view.all(kind)]
    addresses, measured = await asyncio.gather(_resolve(names), _measure(context, view))
    work = partial(predict_together, objects, addresses, time.time_ns(), nodes, measured)
    return json_response(await run_blocking(work))


async def _measure(context: Context, view: Reader) -> Measured:
    """No task can move in a cluster of one host."""
    return await ask_for_present(context.node, view) if context.node and len(view.all(Node)) > 1 else {}


def _running_node(view: Reader, term: str) -> Node:
    node = find_node(view, term)
    if node_is_lost(node):
        raise FailedPrecondition(
            f"{node.description.hostname} is down already", remedy="`swarm status` shows the effects"
        )
    return node


async def of_reboot(context: Context) -> Response:
    view = await context.store.read()
    node = find(view, Node, context.term)
    objects = [one for kind in KINDS for one in view.all(kind)]
    if context.request.flag("drain"):
        findings = await run_blocking(partial(drain.predict, objects, time.time_ns(), node))
        return json_response(Absence(findings=findings))
    with_names = context.request.query.get("names") != "0"
    names = {name for _service, wanted in routed(view) if with_names for name in wanted.hosts}
    work = partial(absence.predict, objects, await _resolve(names), time.time_ns(), node)
    return json_response(await run_blocking(work))


async def _resolve(names: set[str]) -> dict[str, list[str]]:
    """A name that fails or is late has no addresses."""
    found, slots = {name: list[str]() for name in names}, asyncio.Semaphore(LOOKUPS_AT_ONCE)

    async def ask(name: str) -> None:
        with contextlib.suppress(OSError, UnicodeError):
            async with asyncio.timeout(TIME_FOR_NAMES), slots:
                found[name] = await run_blocking(lambda: probe.resolve(name.replace("*", "any-name")))

    await asyncio.gather(*map(ask, names))
    return found
