"""Fixtures for tests that run with each balancer."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from swarm_agent.network.kernel import ipvs
from tests.support.network_bed import Bed, Container, Host

LACKING = {"iptables": "", "ipvs": ipvs.available()}
BALANCERS = [pytest.param(name, marks=pytest.mark.skipif(bool(why), reason=why)) for name, why in LACKING.items()]


@pytest.fixture(scope="module", params=BALANCERS)
def made(request: pytest.FixtureRequest) -> Iterator[Bed]:
    """A bed for each balancer that this kernel has."""
    with Bed(balancer=request.param) as bed:
        yield bed


@pytest.fixture
def remote(bed: Bed) -> Container:
    """A published task on h2; h1 and h3 have none."""
    task = bed.container(bed.hosts[1], "c2", 22)
    bed.rows.append(("h2", bed.row("c2", 22)))
    bed.update()
    return task


def call(bed: Bed, source: Host | Container | str, address: str, port: int = 8080, **more: object) -> list[str]:
    namespace = source if isinstance(source, str) else source.namespace
    return bed.ask(namespace, address, port, **more)  # type: ignore[arg-type]
