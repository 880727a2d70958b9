"""The tutorial's application under faults, for the fault test and the outage benchmark."""

import os
from contextlib import closing, contextmanager

from tests.support.alarms import Alarms, unnamed
from tests.support.checked_out import commit_number
from tests.support.clusterkit import cluster
from tests.support.faults import WAIT, Faults, is_whole
from tests.support.reader import Reader
from tests.support.records import PAUSE, Site, Writers, violations
from tests.support.routers import routers
from tests.support.tutorial import PAGE
from tests.support.waiting import eventually


def seed():
    return int(os.environ.get("SEED") or commit_number())


@contextmanager
def deployed(home, preparation=PAGE["On this machine"]):
    """Yield somebody who has followed the tutorial up to the first deployment."""
    with closing(Reader(XDG_CONFIG_HOME=str(home), no_proxy="notes.test")) as reader:
        reader.follow(preparation)
        reader.type("swarm encryption on")  # as on rented servers, whose addresses are public
        assert "ssh://" in reader.type("swarm cluster ls")
        reader.type(f"HOME={home}")
        if preparation[0].command != "make up":
            reader.type("swarm backup on --yes")
        reader.follow(PAGE["Deploy"])
        yield reader


@contextmanager
def deployed_on_installed(lab, home):
    """Like `deployed`, on hosts that have the agent. Their cluster is formed without `make up`."""
    make_up, *preparation = PAGE["On this machine"]
    assert make_up.command == "make up"
    with routers(cluster(lab), lab), deployed(home, preparation) as reader:
        yield reader


@contextmanager
def under_load(lab, reader, rng, kind=Faults, pause=PAUSE):
    """Make all hosts managers, start a client at each, and yield the faults."""
    first = lab.host("host1")
    first.docker("node promote host2 host3")
    eventually(lambda: is_whole(first), WAIT)
    root = first.exec("swarmctl route ca").out
    with Writers(lab, root, pause=pause) as writers, Alarms(lab) as alarms:
        faults = kind(lab, reader, writers, alarms, root, rng)
        faults.settle()
        yield faults


def broken_rules(faults, excuses, since=None):
    """The violations among the clients' requests. With `since`, only from that index on, while they write."""
    requests = faults.writers.requests[since:]
    with closing(Site(faults.first, faults.root)) as site:
        status, text = site.ask("GET")
    assert status == 200, text
    stored = [line.removeprefix("- ") for line in text.splitlines() if line.startswith("- record ")]
    if since is not None:
        sent = {request.record for request in requests}
        stored = [record for record in stored if record in sent]
    silent = unnamed(requests, faults.causes, faults.alarms.seen)
    return violations(requests, excuses, stored) | ({"no problem named the cause": silent} if silent else {})
