"""Adds up the routers' histories of one service to the charts of its page."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from math import inf

from swarm_agent.model.routing.traffic import STEP, TrafficHistory

from .schema import TrafficCharts


def charts(histories: Sequence[tuple[str, TrafficHistory | None]]) -> TrafficCharts:
    """`histories`: each router's name with its answer, or None. The routers' steps begin at different moments, so a
    sum mixes times that are up to one step apart."""
    known = [history for _, history in histories if history is not None]
    length = max((history.length for history in known), default=0)
    requests, client_errors, server_errors = ([0] * length for _ in range(3))
    latencies: list[Counter[float]] = [Counter() for _ in range(length)]
    for history in known:
        for step in history.steps:
            if 0 <= (at := length - 1 - step.age) < length:
                requests[at] += step.requests
                client_errors[at] += step.client_errors
                server_errors[at] += step.server_errors
                latencies[at].update(dict(zip((*history.bounds, inf), step.latency, strict=False)))
    return TrafficCharts(
        step=STEP,
        routers=len(known),
        silent=sorted(name for name, history in histories if history is None),
        requests=[count / STEP for count in requests],
        client_errors=[count / STEP for count in client_errors],
        server_errors=[count / STEP for count in server_errors],
        median=[estimate_quantile(0.5, counts) for counts in latencies],
        slow=[estimate_quantile(0.95, counts) for counts in latencies],
    )


def estimate_quantile(part: float, counts: Counter[float]) -> float | None:
    """Milliseconds, interpolated in a bucket as by Prometheus' histogram_quantile. `counts`: by upper bound."""
    rank, lower = part * counts.total(), 0.0
    for upper, count in sorted(counts.items()):
        if count and rank <= count:
            return round(1000 * (lower if upper == inf else lower + (upper - lower) * rank / count), 1)
        rank, lower = rank - count, upper
    return None
