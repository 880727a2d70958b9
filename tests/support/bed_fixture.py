"""The `bed` fixture. It has its own module because the VM of `make test-kernel` lacks the conftest's dependencies."""

from __future__ import annotations

import pytest

from tests.support.network_bed import Bed


@pytest.fixture
def bed(made: Bed) -> Bed:
    """Hosts in network namespaces, without containers. The test module defines the hosts in a `made` fixture."""
    made.reset()
    return made
