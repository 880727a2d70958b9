"""The whole story on three hosts: the commands of the tutorial, then faults while clients write to its application.

    FAULT_MINUTES=30 SEED=7 pytest -s tests/lab/test_story.py -k faults

By default each main fault happens once. The seed chooses the faults and their victims, but not the cluster's decisions.
"""

import os
import random
import time
from collections import Counter
from contextlib import closing

import pytest

from tests.support.faults import WAIT, Faults, is_whole
from tests.support.reader import Reader
from tests.support.records import SAVED, Site, Writers, violations
from tests.support.tutorial import AFTER_DEPLOY, PAGE, start_over
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab  # overloaded hosts can lose requests, so run no other lab beside it

MINUTES = float(os.environ.get("FAULT_MINUTES", "0"))
SEED = int(os.environ.get("SEED", "1"))


@pytest.fixture(scope="module")
def reader(lab, tmp_path_factory):
    """Somebody who has followed the tutorial up to the first deployment."""
    start_over(lab)
    home, inventory = tmp_path_factory.mktemp("home"), lab.home.inventory.read_text()
    with closing(Reader(no_proxy="notes.test")) as reader:
        try:
            reader.follow(PAGE["On this machine"])
            reader.type(f"HOME={home}")
            reader.follow(PAGE["Deploy"])
            yield reader
        finally:
            lab.home.inventory.write_text(inventory)  # `make up` has turned the routers on
            start_over(lab)


def owner(lab):
    [line] = [line for line in lab.host("host1").exec("swarmctl volume ls").lines if line.startswith("notes_data")]
    return next(word for word in line.split() if word in lab.hosts)


@pytest.mark.timeout(1800)
def test_the_tutorial_works_as_written(lab, reader):
    before = owner(lab)
    reader.follow(AFTER_DEPLOY)
    assert owner(lab) != before
    assert "a mistake" not in reader.type("notes")
    print(f"the tutorial's commands took {reader.seconds:.0f} s")


@pytest.mark.timeout(1800 + 60 * MINUTES)
def test_faults_lose_no_record_and_fail_only_the_requests_that_they_hit(lab, reader):
    first = lab.host("host1")
    first.docker("node promote host2 host3")
    eventually(lambda: is_whole(first), WAIT)
    root, excuses, done = first.exec("swarmctl route ca").out, [], Counter()
    begun = time.time()
    with Writers(lab, root) as writers:
        faults = Faults(lab, reader, writers, root, random.Random(SEED))
        faults.settle()
        for fault in faults.sequence():
            print(f"{time.strftime('%T')} {fault.__name__}", flush=True)
            known = len(writers.requests)
            excuses += fault()
            faults.settle()
            done[fault.__name__] += 1
            report(writers.requests[known:], excuses)
            if done.total() >= len(faults.main) and time.time() - begun >= 60 * MINUTES:
                break
    with closing(Site(first, root)) as site:
        status, text = site.ask("GET")
    assert status == 200, text
    stored = [line.removeprefix("- ") for line in text.splitlines() if line.startswith("- record ")]
    outcomes = Counter(request.outcome for request in writers.requests)
    print(f"seed {SEED}, {time.time() - begun:.0f} s: {dict(done)}; {dict(outcomes)}; {len(stored)} records stored")
    assert violations(writers.requests, excuses, stored) == {}


def report(requests, excuses):
    """Print the failures during one fault."""
    failed = [request for request in requests if request.outcome != SAVED]
    print(f"  {len(failed)} of {len(requests)} requests failed", flush=True)
    for request in failed:
        if not any(excuse.covers(request) for excuse in excuses):
            when = time.strftime("%T", time.localtime(request.begun))
            print(f"  without cause: {when}, {request.ended - request.begun:.1f} s, {request.host}: {request.detail}")
