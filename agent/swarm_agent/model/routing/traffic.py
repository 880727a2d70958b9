"""What a router tells a manager about a service's recent requests: GET /swarm-agent/v1/traffic/SERVICE_ID."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

STEP = 10  # seconds
STEPS = 360  # that a router keeps
BOUNDS = (0.001, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0)
"""Upper bounds of the latency buckets, in seconds. Each has one significant digit. The usage history stores them."""


class TrafficStep(NamedTuple):
    """The requests of STEP seconds. `age`: 0 for the latest step."""

    age: int
    requests: int
    client_errors: int  # status 4xx
    server_errors: int  # status 5xx
    latency: list[int]  # responses up to each bound, not cumulative, and then the slower ones


class TrafficHistory(msgspec.Struct, frozen=True):
    """`length`: how many steps the router has watched. `bounds`: of latencies, in seconds. `steps` omits idle ones."""

    length: int
    bounds: tuple[float, ...]
    steps: list[TrafficStep]
