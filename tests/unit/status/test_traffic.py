"""A service's requests: from the routers' counters to the page's charts and to the metrics."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import msgspec
import pytest

from swarm_agent.model.routing.traffic import STEPS, TrafficHistory
from swarm_agent.node import router_metrics
from swarm_agent.node.traffic import TrafficSamples
from swarm_agent.router.statistics import BOUNDS, Traffic
from swarm_agent.status.traffic import charts
from tests.prometheus import promtool, samples


def counted(good=0, missing=0, failed=0, within=0.02):
    """The totals of the service shop. Each good response took nearly `within` seconds."""
    traffic = Traffic(service_name="shop", seconds=good * within)
    traffic.responses.update({"2xx": good, "4xx": missing, "5xx": failed})
    traffic.latency[BOUNDS.index(within) if within in BOUNDS else -1] = good
    return {"s1": traffic}


def history(*readings):
    """What a manager gets from a router that took these readings."""
    sampler = TrafficSamples(None)
    for reading in readings:
        sampler.take(reading)
    return msgspec.json.decode(msgspec.json.encode(sampler.history("s1")), type=TrafficHistory)


def test_the_routers_requests_are_added_up_at_their_ends():
    old = history(counted(500), counted(600), counted(600), counted(680, 10, 20))
    young = history({}, counted(20, within=1.0))
    found = charts([("host1", old), ("host2", young), ("host3", None)])
    assert (found.routers, found.silent) == (2, ["host3"])
    assert (found.requests, found.client_errors, found.server_errors) == ([10, 0, 13], [0, 0, 1], [0, 0, 2])
    # The last step has 80 responses of 10 to 20 ms from one router, and 20 of 500 to 1,000 ms from the other.
    assert (found.median, found.slow) == ([15, None, pytest.approx(16.25, abs=0.06)], [19.5, None, 875])


def test_a_latency_above_all_bounds_is_shown_as_the_highest_one():
    assert charts([("host1", history({}, counted(5, within=60)))]).slow == [1000 * BOUNDS[-1]]


def test_a_failed_reading_and_counters_that_start_again_give_no_peak():
    found = history(counted(), counted(10), None, counted(900), counted(910), counted(0))
    assert charts([("host1", found)]).requests == [1, 0, 0, 1, 0]


def test_only_the_last_hour_is_kept():
    busy = history(*(counted(10 * step) for step in range(STEPS + 50)))
    assert len(busy.steps) == STEPS and charts([("host1", busy)]).requests == [1] * STEPS
    assert history(counted(), *[counted(1)] * (STEPS + 1)).steps == []


def router(statistics, *, serves=True):
    return SimpleNamespace(serves=serves, up=serves, statistics=statistics)


async def test_the_metrics_have_requests_errors_and_latency_by_service():
    async def statistics():
        return counted(7, 2, 1)

    text = "".join(await router_metrics.read(router(statistics)))
    assert promtool("check", "metrics", text=text).stderr == ""
    found = samples(text)
    assert found["swarm_router_up"] == 1
    assert [found[f'swarm_http_requests_total{{service="shop",code="{n}xx"}}'] for n in (2, 4, 5)] == [7, 2, 1]
    bucket = 'swarm_http_response_seconds_bucket{{service="shop",le="{}"}}'
    assert [found[bucket.format(bound)] for bound in ("0.01", "0.02", "10", "+Inf")] == [0, 7, 7, 7]


async def test_a_proxy_that_hangs_is_down_and_other_hosts_have_no_samples(monkeypatch):
    monkeypatch.setattr(router_metrics, "TIMEOUT", 0)
    hangs = asyncio.Event().wait
    assert samples("".join(await router_metrics.read(router(hangs)))) == {"swarm_router_up": 0}
    assert samples("".join(await router_metrics.read(router(hangs, serves=False)))) == {}
