"""The whole story on three hosts: the commands of the tutorial, then faults while clients write to its application.

    FAULT_MINUTES=30 SEED=7 pytest -s tests/lab/test_story.py

By default each kind of fault happens once. A longer run also overlaps two faults. The seed follows the commit. It
chooses the order and the victims, but not the cluster's decisions.
"""

import os
import random
import time
from collections import Counter

import pytest

from tests.support import story
from tests.support.clusterkit import nodes
from tests.support.faults import WAIT
from tests.support.records import SAVED
from tests.support.tutorial import AFTER_DEPLOY, PAGE
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.story]

MINUTES = float(os.environ.get("FAULT_MINUTES", "0"))


@pytest.fixture(scope="module")
def reader(lab, tmp_path_factory):
    with story.deployed(tmp_path_factory.mktemp("home")) as reader:
        yield reader


def owner(lab):
    [line] = [line for line in lab.host("host1").exec("swarmctl volume ls").lines if line.startswith("notes_data")]
    return next(word for word in line.split() if word in lab.hosts)


@pytest.mark.timeout(1800)
def test_the_tutorial_works_as_written(lab, reader):
    assert any("demo.test:443:" in line for _when, line in reader.transcript), "`make up` shows no way to its demo"
    for heading in AFTER_DEPLOY:
        before = owner(lab)
        reader.follow(PAGE[heading])
        assert heading != "Move the database" or owner(lab) != before
        eventually(lambda: [node["Status"] for node in nodes(lab.host("host1"))] == ["Ready"] * 3, WAIT)
    assert "a mistake" not in reader.type("notes")
    print(f"the tutorial's commands took {reader.seconds:.0f} s")


@pytest.mark.timeout(1800 + 60 * MINUTES)
def test_faults_lose_no_record_and_fail_only_the_requests_that_they_hit(lab, reader):
    seed, excuses, done = story.seed(), [], Counter()
    print(f"\nThe faults have SEED={seed}", flush=True)
    with story.under_load(lab, reader, random.Random(seed)) as faults:
        writers, begun = faults.writers, time.time()
        for fault in faults.sequence():
            print(f"{time.strftime('%T')} {fault.__name__}", flush=True)
            known = len(writers.requests)
            excuses += fault()
            faults.settle()
            done[fault.__name__] += 1
            report(writers.requests[known:], excuses)
            if done.total() >= len(faults.single) and time.time() - begun >= 60 * MINUTES:
                break
    outcomes = Counter(request.outcome for request in writers.requests)
    print(f"seed {seed}, {time.time() - begun:.0f} s: {dict(done)}; {dict(outcomes)}")
    assert story.broken_rules(faults, excuses) == {}


def report(requests, excuses):
    """Print the failures during one fault."""
    failed = [request for request in requests if request.outcome != SAVED]
    print(f"  {len(failed)} of {len(requests)} requests failed", flush=True)
    for request in failed:
        if not any(excuse.covers(request) for excuse in excuses):
            when = time.strftime("%T", time.localtime(request.begun))
            print(f"  without cause: {when}, {request.ended - request.begun:.1f} s, {request.host}: {request.detail}")
