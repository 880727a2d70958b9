"""The web page's read endpoints: GET /swarm-agent/v1/ui/…

All open pages on a manager share one `OverviewFeed`, which exists only while a page is open. Nothing is computed
without a page, and this module is loaded only on the first request.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial
from typing import Any

from msgspec import Raw
from msgspec.structs import asdict

from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.explain import ClusterFacts, explain
from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.volumes.unmanaged import drain_warnings
from swarm_agent.model.base import encode
from swarm_agent.model.errors import ClusterError, NotFound, Unavailable, reason_of
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.routing.traffic import TrafficHistory
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.node.manager_role import ManagerRole
from swarm_agent.status.balance import find_advice
from swarm_agent.status.deployments import list_releases
from swarm_agent.status.hosts import host_of
from swarm_agent.status.schema import HostPage, MemberRow, ServicePage, TrafficCharts
from swarm_agent.status.service_page import service_page
from swarm_agent.status.services import host_name
from swarm_agent.status.tracker import OverviewTracker
from swarm_agent.status.traffic import charts
from swarm_agent.status.usage_advice import advise_on_usage
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change, View
from swarm_agent.system.background import end, is_set_within
from swarm_agent.system.engine import EngineHttp

from .context import LocalContext
from .message import Request, Response, Stream, begin_stream, json_response
from .usage import ask_for_present

log = logging.getLogger(__name__)

EVENT_STREAM = "text/event-stream"
DEBOUNCE = 0.25  # seconds for which changes are batched
PAUSE_FACTOR = 50  # updates may use 1/50 of a core, so a busy cluster adds delay, not CPU load
REFRESH_INTERVAL = 3.0  # seconds after which the overview is refreshed even if the store has not changed
KEEP_ALIVE = 15.0  # idle seconds after which a page gets a keep-alive comment
AGENT_TIMEOUT = 3.0  # seconds for a node's own agent to answer
ROUTERS_AT_ONCE = 16  # that are asked for a service's requests
MAX_BEHIND = 100  # changes that a slow page may miss before it gets the full state instead

_feeds: dict[Store, OverviewFeed] = {}
"""The running feeds. A node that becomes a manager again has a new store."""


async def handle(context: LocalContext) -> Response | Stream:
    """Handle a request. The search term is the path after /ui/. Raises ClusterError."""
    manager = context.node.manager()
    match context.term.split("/"):
        case ["state"]:
            async with _subscribed(manager, context.node) as feed:
                return json_response(Raw(feed.state()))
        case ["summary"]:
            async with _subscribed(manager, context.node) as feed:
                return json_response(feed.tracker.summary)
        case ["releases"]:
            return json_response(list_releases(manager.store.view()))
        case ["advice"]:
            view = manager.store.view()
            objects = view.all(Node), view.all(Task), view.all(Service)
            balance = await asyncio.to_thread(find_advice, *objects, time.time_ns())
            return json_response([*balance, *advise_on_usage(view, await ask_for_present(context.node, view))])
        case ["stream"]:
            return await begin_stream(_stream(manager, context.node), EVENT_STREAM)
        case ["services", term]:
            return json_response(await _service(manager.store.view(), term, context.request))
        case ["nodes", term]:
            return json_response(await _host(context, manager.store.view(), term))
        case ["traffic", term]:
            return json_response(await _traffic(context, manager.store.view(), term))
    raise NotFound("page not found")


async def _service(view: View, term: str, request: Request) -> ServicePage:
    service, now = find(view, Service, term), time.time_ns()
    facts = ClusterFacts(view)
    # Run in a thread: with 100,000 tasks this would block the event loop for too long.
    why = await asyncio.to_thread(explain, facts, service, now)
    # The flag keeps its old name, because a running gateway of an earlier version sends it.
    return service_page(view, facts, service, why.facts, now=now, redact=request.flag("secretive"))


async def _host(context: LocalContext, view: View, term: str) -> HostPage:
    """Combine the stored node with live data from its agent."""
    node, hears, samples = find(view, Node, term), [], None
    try:
        async with _agent_of(context, node) as agent:
            members = (await agent.get(dict[str, Any], "/swarm-agent/v1/members"))["Members"][1:]
            hears = [MemberRow(node=one["Id"], state=one["State"], heard=one["Heard"]) for one in members]
            samples = Raw(await agent.ask("GET", "/swarm-agent/v1/samples"))
    except (ClusterError, TimeoutError) as error:
        log.info("cannot read the statistics of node %s: %s", node.id, reason_of(error))
    return HostPage(
        **asdict(host_of(node)),
        certificate_expires=node.certified_until,
        labels=node.spec.labels,
        hears=hears,
        samples=samples,
        data_warnings=[warning.text for warning in drain_warnings(view, node.id)],
    )


async def _traffic(context: LocalContext, view: View, term: str) -> TrafficCharts:
    """Ask all routers for the service's requests."""
    service, slots = find(view, Service, term), asyncio.Semaphore(ROUTERS_AT_ONCE)

    async def ask(node: Node) -> TrafficHistory | None:
        if node_is_lost(node):
            return None
        try:
            async with slots, _agent_of(context, node) as agent:
                return await agent.get(TrafficHistory, f"/swarm-agent/v1/traffic/{service.id}")
        except (ClusterError, TimeoutError) as error:
            log.debug("cannot read the requests of node %s: %s", node.id, reason_of(error))
            return None

    routers = view.find(Node, router="yes")
    histories = await asyncio.gather(*map(ask, routers))
    hosts = [host_name(view, node.id) for node in routers]
    return await asyncio.to_thread(charts, list(zip(hosts, histories, strict=True)))


@contextlib.asynccontextmanager
async def _agent_of(context: LocalContext, node: Node) -> AsyncIterator[EngineHttp]:
    """A client of the node's agent, for AGENT_TIMEOUT. Its calls raise ClusterError or TimeoutError."""
    connect = partial(context.node.connect_engine, node.id, agent=True)
    async with asyncio.timeout(AGENT_TIMEOUT), EngineHttp(f"agent of node {node.id}", connect) as agent:
        yield agent


@contextlib.asynccontextmanager
async def _subscribed(manager: ManagerRole, node: ClusterNode) -> AsyncIterator[OverviewFeed]:
    """The feed that all open pages share. It stops when the last page leaves."""
    feed = _feeds.get(manager.store)
    if feed is None or feed.task.done():
        feed = _feeds[manager.store] = OverviewFeed(manager, node)
    feed.users += 1
    try:
        await feed.ready.wait()
        if feed.task.done():
            raise Unavailable("cannot show the cluster's state now; see the agent's log")
        yield feed
    finally:
        feed.users -= 1
        if not feed.users:
            if _feeds.get(manager.store) is feed:
                del _feeds[manager.store]
            await end(feed.task)


async def _stream(manager: ManagerRole, node: ClusterNode) -> AsyncGenerator[bytes, None]:
    """Server-sent events: the full state, then the changes. The first part is empty."""
    async with _subscribed(manager, node) as feed:
        yield b""
        seen = feed.published
        yield message("state", feed.state())
        while not feed.task.done():
            missed, seen = feed.published - seen, feed.published
            if missed > MAX_BEHIND:
                yield message("state", feed.state())
            elif missed:
                yield b"".join(list(feed.recent)[-missed:])
            elif not await is_set_within(feed.next_change, KEEP_ALIVE):
                yield b":\n\n"


def message(kind: str, data: bytes) -> bytes:
    return b"event: %s\ndata: %s\n\n" % (kind.encode(), data)


class OverviewFeed:
    """The tracker that pages share, and the task that keeps it up to date."""

    def __init__(self, manager: ManagerRole, node: ClusterNode) -> None:
        self.users = 0
        self.published = 0  # the number of changes so far
        self.recent: deque[bytes] = deque(maxlen=MAX_BEHIND)  # their latest messages
        self.next_change = asyncio.Event()  # replaced after each change; also set when the task ends
        self.ready = asyncio.Event()
        self.tracker = OverviewTracker(host_name(manager.store.view(), manager.node_id))
        self._changes: list[Change] = []
        self._changed = asyncio.Event()
        self.task = asyncio.create_task(self._follow(manager, node), name="feed")

    def state(self) -> bytes:
        """The full state as JSON. Wait for `ready` first."""
        return encode(self.tracker.state(time.time_ns()))

    def _store_changed(self, changes: list[Change]) -> None:
        self._changes += changes
        self._changed.set()

    async def _follow(self, manager: ManagerRole, node: ClusterNode) -> None:
        """Keep the tracker up to date. If this stops for any reason, the streams end and the pages reconnect."""
        unsubscribe = manager.store.subscribe(self._store_changed)
        try:
            self.tracker.own_faults = {manager.node_id: node.faults}
            await self._load(manager)
            while node.manager() is manager:
                if await is_set_within(self._changed, REFRESH_INTERVAL):
                    await asyncio.sleep(DEBOUNCE)
                began = time.thread_time()  # elapsed time would multiply each stall of an overloaded host
                self.tracker.own_faults = {manager.node_id: node.faults}
                self._update(manager)
                await asyncio.sleep((time.thread_time() - began) * PAUSE_FACTOR)
        except ClusterError as error:
            log.info("stopped updating the web page: %s", error)
        except Exception:
            log.exception("cannot compute the web page's state")
        finally:
            unsubscribe()
            self.ready.set()
            self.next_change.set()

    async def _load(self, manager: ManagerRole) -> None:
        view, past = manager.store.view(), manager.history.between(0, 0)
        for _ in self.tracker.load(view, past, now=time.time_ns(), has_leader=bool(manager.leader_addr)):
            await asyncio.sleep(0)
        self.ready.set()

    def _update(self, manager: ManagerRole) -> None:
        self._changed.clear()
        changes, self._changes = self._changes, []
        view, has_leader = manager.store.view(), bool(manager.leader_addr)
        delta = self.tracker.update(view, changes, now=time.time_ns(), has_leader=has_leader)
        if delta is not None:
            self.published += 1
            self.recent.append(message("change", encode(delta)))
            self.next_change.set()
            self.next_change = asyncio.Event()
