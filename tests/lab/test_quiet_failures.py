"""Failures that leave all hosts alive, while clients write to the tutorial's application.

    ALL_FAILURES=1 pytest -s tests/lab/test_quiet_failures.py      prints the seconds until each failure is named

Each must become a problem that names its hosts and cause within a minute, and that ends by itself with the failure.
"""

import os
import random

import pytest

from tests.support import story
from tests.support.quiet_faults import NAMES, QuietFaults

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

COVERED_ELSEWHERE = {
    "hang_engine",  # test_story.py
    "lose_link",  # test_floating_address.py on hosts, test_network_paths.py with real packets
    "lose_large_packets",  # test_network_paths.py
}
CHOSEN = [name for name in NAMES if name not in COVERED_ELSEWHERE or os.environ.get("ALL_FAILURES")]


@pytest.fixture(scope="module")
def faults(lab, tmp_path_factory):
    with (
        story.deployed_on_installed(lab, tmp_path_factory.mktemp("home")) as reader,
        story.under_load(lab, reader, random.Random(story.seed()), QuietFaults, pause=0.4) as faults,
    ):
        yield faults


@pytest.mark.parametrize("name", CHOSEN)
def test_a_failure_is_named_and_loses_no_record(faults, name):
    known = len(faults.writers.requests)
    excuses = getattr(faults, name)()
    faults.settle()
    assert story.broken_rules(faults, excuses, since=known) == {}
