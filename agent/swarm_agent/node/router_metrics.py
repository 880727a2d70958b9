"""The metrics of this host's router. Other hosts give the same families without samples."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from itertools import accumulate

from swarm_agent.router.router import Router
from swarm_agent.router.statistics import BOUNDS, Traffic

from .metrics import counters, family, labelled

TIMEOUT = 2.0  # seconds for the proxy's counters
_BUCKETS = (*(f"{bound:g}" for bound in BOUNDS), "+Inf")


async def read(router: Router) -> list[str]:
    """Ask the proxy. One that does not answer in time counts as down."""
    if not router.serves:
        return families(None, ())
    try:
        async with asyncio.timeout(TIMEOUT):
            services = await router.statistics()
    except OSError:  # includes TimeoutError
        return families(False, ())
    return families(router.up, services.values())


def families(up: bool | None, services: Iterable[Traffic]) -> list[str]:
    """`up` is None if this host is no router."""
    named = sorted({one.service_name: one for one in services}.items())
    requests = {labelled(service=name, code=code): n for name, one in named for code, n in one.responses.items()}
    latency = {key: value for name, one in named if any(one.latency) for key, value in _latency(name, one)}
    retries = {name: one.retries for name, one in named}
    received, sent = {name: one.bytes_in for name, one in named}, {name: one.bytes_out for name, one in named}
    return [
        family("swarm_router_up", "gauge", "1 while this router serves its routes.", {} if up is None else {"": up}),
        family("swarm_http_requests_total", "counter", "Requests, by the class of their status.", requests),
        family("swarm_http_response_seconds", "histogram", "Time until a response begins.", latency),
        counters("swarm_http_retries_total", "Requests that the router sent again.", "service", retries),
        counters("swarm_http_received_bytes_total", "Bytes from clients.", "service", received),
        counters("swarm_http_sent_bytes_total", "Bytes to clients.", "service", sent),
    ]


def _latency(name: str, traffic: Traffic) -> Iterator[tuple[str, float]]:
    for bound, count in zip(_BUCKETS, accumulate(traffic.latency), strict=True):
        yield f"_bucket{labelled(service=name, le=bound)}", count
    yield f"_sum{labelled(service=name)}", traffic.seconds
    yield f"_count{labelled(service=name)}", sum(traffic.latency)
