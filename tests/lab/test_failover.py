"""Hosts fail while a client writes numbered records to examples/notes-ha through the floating address. Nobody acts."""

import time

import pytest

from tests.support import failover
from tests.support.faults import WAIT
from tests.support.mail import mail_server
from tests.support.records import SAVED
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(2400)]


@pytest.fixture(scope="module")
def notes(lab, tmp_path_factory):
    with failover.deployed(lab, tmp_path_factory.mktemp("user")) as notes:
        yield notes


@pytest.fixture(scope="module")
def box(lab, notes):
    with mail_server(lab.machine_address) as box:
        notes.hosts[0].exec("swarmctl notify set - --after 8s", stdin=box.address)
        yield box


def survive(notes, box, host, fault):
    """Writes resume while the host is lost. One message tells of the loss, and one of its end."""
    known = len(box.subjects)

    def told():
        return ["Ended" in subject for subject in box.subjects[known:] if f"{host.name}: the host is down" in subject]

    try:
        fault()
        notes.wait_until_down(host)
        notes.writes()
        notes.check_records()
        eventually(told, WAIT)
    finally:
        notes.lab.restore()
    notes.settle()
    eventually(lambda: True in told(), WAIT)
    print(*box.subjects[known:], sep="\n")
    assert told() == [False, True]
    notes.check_records()


@pytest.mark.parametrize("name", ["host1", "host2", "host3"])
def test_each_host_loses_its_power_in_turn(lab, notes, box, name):
    """So the primary, the address and the leader are each hit at least once."""
    survive(notes, box, lab.host(name), lab.host(name).kill)


def test_the_host_with_the_primary_and_the_address_is_cut_off(lab, notes, box):
    """The client still reaches it, and its database keeps running."""
    host = notes.primary()
    notes.give_address_to(host)
    survive(notes, box, host, lambda: lab.cut(host.name))


def test_the_primary_loses_its_link_to_one_standby(lab, notes):
    """Requests that need this link fail while it is cut, so the saved ones are not in a row."""
    host = notes.primary()
    lab.cut(host.name, notes.others(host)[0].name)
    begun = time.time()
    try:
        eventually(lambda: sum(it.begun > begun and it.outcome == SAVED for it in notes.writers.requests) > 10, WAIT)
    finally:
        lab.heal()
    notes.settle()
    notes.check_records()
