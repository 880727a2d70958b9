"""GET /events on a manager: merges cluster events into the engine's event stream.

Cluster events are derived from store changes. A request for past events also gets those in this manager's history, in
time order. The stream ends when the engine's stream ends, and the engine applies `until`.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from collections import deque
from collections.abc import AsyncGenerator

import msgspec
from aiohttp import ClientError, StreamReader

from swarm_agent.manager.events import Event, event_of
from swarm_agent.model import times
from swarm_agent.store.view import Change
from swarm_agent.system.background import end
from swarm_agent.system.engine import lines

from .context import LocalContext
from .filters import Filters, has_labels, is_in, parse_filters
from .message import Stream, begin_stream

PAUSE = 0.1  # seconds without an engine event after which its past events count as complete
_MOMENT = re.compile(r"(\d{1,11})(?:\.(\d{1,9}))?")
_STAMP = re.compile(rb'"timeNano": ?(\d+)')

_ACTOR_FILTERS = ("container", "plugin", "volume", "network", "daemon", "node", "service", "secret", "config")


def matches(event: Event, filters: Filters) -> bool:
    """Whether an event of the cluster passes the filters. Actors match by id prefix or name prefix."""
    actor = event["Actor"]
    for key, value in (("scope", "swarm"), ("type", event["Type"]), ("event", event["Action"])):
        if not is_in(value, filters.get(key)):
            return False
    if filters.get("image") or not has_labels(actor["Attributes"], filters.get("label")):
        return False
    for key in _ACTOR_FILTERS:
        wanted = tuple(filters.get(key) or ())
        if wanted and not actor["ID"].startswith(wanted) and not actor["Attributes"]["name"].startswith(wanted):
            return False
    return True


def moment(text: str) -> int:
    """Convert `since` or `until` to nanoseconds; 0 if unset. The engine has already rejected invalid values."""
    found = _MOMENT.fullmatch(text)
    return int(found[1]) * times.SECOND + int((found[2] or "0").ljust(9, "0")) if found is not None else 0


def _time_of(line: bytes) -> int:
    """The timestamp of an event in the engine's stream; 0 if it has none."""
    found = _STAMP.search(line)
    return int(found[1]) if found is not None else 0


def _line(event: Event) -> bytes:
    return msgspec.json.encode(event) + b"\n"


async def open_events(context: LocalContext) -> Stream:
    """The merged event stream. Raises ClusterError, also if the engine rejects the request."""
    return await begin_stream(_merged(context))


async def _merged(context: LocalContext) -> AsyncGenerator[bytes, None]:
    """Yield JSON lines until the engine's stream ends. The first item is empty: the engine accepted the request."""
    request = context.request
    manager = context.node.manager() if request.version >= (1, 30) else None  # older clients get no cluster events
    filters = parse_filters(request, None)
    queue: asyncio.Queue[bytes | None] = asyncio.Queue(1000)

    def changed(changes: list[Change]) -> None:
        for change in changes:
            event = event_of(change, time.time_ns())
            if event is not None and matches(event, filters) and not queue.full():
                queue.put_nowait(_line(event))

    async def read(content: StreamReader) -> None:
        with contextlib.suppress(ClientError, ConnectionError):  # the engine went away
            async for line in lines(content):
                await queue.put(line + b"\n")
        await queue.put(None)

    events = context.engine.stream("GET", request.versioned("/events"), request.query)
    async with events as content, contextlib.AsyncExitStack() as cleanup:
        past: deque[Event] = deque()
        if manager is not None:
            cleanup.callback(manager.store.subscribe(changed))
            since, until = moment(request.query.get("since", "")), moment(request.query.get("until", ""))
            if since or until:
                past.extend(event for event in manager.history.between(since, until) if matches(event, filters))
        cleanup.push_async_callback(end, asyncio.create_task(read(content), name="engine-events"))
        yield b""
        line: bytes | None = b""
        while line is not None:
            try:
                async with asyncio.timeout(PAUSE if past else None):
                    line = await queue.get()
            except TimeoutError:
                line = b""
            while past and (not line or past[0]["timeNano"] <= _time_of(line)):
                yield _line(past.popleft())
            yield line or b""
