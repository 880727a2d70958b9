"""Hosts fail while a client writes numbered records to examples/notes-ha through the floating address.

At first nobody acts. Then the user types the commands of docs/how-to/database-failover.md.
"""

import time

import pytest

from tests.support import failover
from tests.support.faults import WAIT
from tests.support.mail import mail_server
from tests.support.new_hosts import renew_hosts
from tests.support.records import SAVED
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(2400)]

REWIND = "/usr/lib/postgresql/17/bin/pg_rewind"
STUCK_REWIND = """#!/bin/sh
[ "$1" = --help ] && exit
for file in /data/postgres/pg_wal/0*; do [ "${file##*.}" = history ] || : > "$file"; done
touch /tmp/rewinding
exec sleep 1000
"""
"""A pg_rewind that has truncated files, as the real one does, and never gets to copy them."""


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


def test_the_primary_stays_through_a_backup_that_pauses_all_of_etcd(notes):
    primary, host = notes.primary(), notes.hosts[0]
    timeline = notes.patroni(primary, "/patroni")["timeline"]
    host.docker("service update --detach --label-rm swarm.backup.default notes-ha_etcd")
    said = notes.user.type("HOME=$XDG_CONFIG_HOME swarm backup on --yes && swarm backup create && swarm backup create")
    host.docker("service update --detach --label-add swarm.backup.default=false notes-ha_etcd")
    assert "notes-ha_db-3, notes-ha_etcd-1, notes-ha_etcd-2, notes-ha_etcd-3" in said
    notes.writes()
    assert notes.primary() == primary and notes.patroni(primary, "/patroni")["timeline"] == timeline
    notes.check_records()


def test_the_host_with_the_primary_and_the_address_loses_its_power(notes, box):
    host = notes.primary()
    notes.give_address_to(host)
    survive(notes, box, host, host.kill)


def test_the_host_with_the_primary_and_the_address_is_cut_off(lab, notes, box):
    """The client still reaches it, and its database keeps running."""
    host = notes.primary()
    notes.give_address_to(host)
    survive(notes, box, host, lambda: lab.cut(host.name))


def test_a_former_primary_that_is_stopped_during_its_rewind_copies_the_database(notes):
    """The cluster stops the old tasks of a host that returns, just when Patroni begins to rewind there."""
    host = notes.primary()
    container = notes.container(host)
    host.engine("exec", "-i", "--user=root", container, "tee", REWIND, stdin=STUCK_REWIND)
    pid = host.engine("inspect", "--format={{.State.Pid}}", container).out
    host.exec(f"nsenter --net --target {pid} iptables -A OUTPUT ! -o lo -j DROP")
    eventually(lambda: "primary" in [notes.patroni(it, "/patroni")["role"] for it in notes.others(host)], WAIT, every=1)
    host.exec(f"nsenter --net --target {pid} iptables -D OUTPUT ! -o lo -j DROP")
    eventually(lambda: host.exec(f"test -e /proc/{pid}/root/tmp/rewinding"), WAIT)
    host.engine("stop", container, timeout=WAIT)
    notes.settle()
    notes.check_records()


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


def test_an_upgrade_drains_a_host_whose_slots_cannot_move(notes):
    host = notes.primary()
    before = notes.container(host)
    host.exec("echo '# outdated' >> /etc/systemd/system/swarm-agent.service")
    notes.user.type("swarm upgrade --drain")
    assert notes.container(host) != before
    notes.settle()
    notes.check_records()


def test_a_new_host_replaces_a_lost_one_and_a_backup_outlives_it(lab, notes):
    user, lost, new = notes.user, lab.host("host1"), renew_hosts(lab, "host4").host("host4")  # host1 is the builder
    slot = notes.patroni(lost, "/patroni")["patroni"]["name"]
    saved = notes.stored()
    user.type(f"swarm volume backup notes-ha_{slot}")
    lost.kill()
    notes.wait_until_down(lost)
    user.type(f"swarm host add root@{new.address} --manager")
    user.type(f"swarm volume recover {lost.name} --empty --yes")
    user.type(f"swarm host rm {lost.name}")
    notes.hosts = [*notes.others(lost), new]
    notes.settle()
    assert slot in user.type("swarm exec db patronictl list")
    assert user.type("swarm exec etcd etcdctl member list").count(", started,") == 3
    notes.give_address_to(new)
    notes.check_records()

    print(user.type(f"swarm volume backups notes-ha_{slot}"))
    user.type("swarm exec db sh on-primary createdb trial")
    restore = "swarm exec db sh on-primary pg_restore -d trial --clean --if-exists --single-transaction"
    [backup] = [line.rpartition("-")[2] for line in new.engine("volume ls -q").lines if "-dump-" in line]
    user.type(f"swarm volume dump notes-ha_{slot} {backup} | {restore}")
    assert {*saved} <= {*user.type("swarm exec db sh on-primary psql trial -Atc 'SELECT note FROM notes'").splitlines()}
