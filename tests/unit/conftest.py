"""Settings for all unit tests."""

from __future__ import annotations

from contextlib import nullcontext

import pytest
from hypothesis import settings

from tests.skipping_clock import CLOCK
from tests.suites import suite_of

# The time that an example takes depends more on the machine than on the code.
settings.register_profile("untimed", deadline=None)
settings.load_profile("untimed")


@pytest.fixture(autouse=True)
def skipping_clock(request):
    """Skip the waits for timers in the suite `check`. The other suites wait for engines and servers."""
    is_quick = suite_of(request.node.nodeid, request.fixturenames) == "check"
    with CLOCK.skipping() if is_quick and not request.node.get_closest_marker("real_time") else nullcontext():
        yield CLOCK
