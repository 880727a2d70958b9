"""Failures that leave all hosts alive, while clients write to the tutorial's application.

    pytest -s tests/lab/test_quiet_failures.py      prints the seconds until each failure is named

Each must become a problem that names its hosts and cause within a minute, and that ends by itself with the failure.
"""

import random

import pytest

from tests.support import story
from tests.support.quiet_faults import NAMES, QuietFaults

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def faults(lab, tmp_path_factory):
    with story.deployed(lab, tmp_path_factory.mktemp("home")) as reader:
        lab.images("alpine")
        with story.under_load(lab, reader, random.Random(story.seed()), QuietFaults) as faults:
            yield faults


@pytest.mark.parametrize("name", NAMES)
def test_a_failure_is_named_and_loses_no_record(faults, name):
    faults.settle()  # a test that failed may have left a task restarting
    known = len(faults.writers.requests)
    excuses = getattr(faults, name)()
    faults.settle()
    assert story.broken_rules(faults, excuses, since=known) == {}
