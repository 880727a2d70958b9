"""Two of the tutorial's three managers are lost, and `swarm recover` brings the site back. Then both return.

The database's host only loses its network, so its PostgreSQL keeps running. The other one loses its power. The tests
are the steps of one story.
"""

from __future__ import annotations

import time
from typing import NamedTuple

import pytest

from tests.support.disasters import VOLUME, NotesCluster, notes_cluster
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(3000)]


class Loss(NamedTuple):
    survivor: Host
    cut_off: Host
    dead: Host


@pytest.fixture(scope="module")
def notes(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> NotesCluster:
    return notes_cluster(lab, tmp_path_factory.mktemp("notes"))


@pytest.fixture(scope="module")
def loss(notes: NotesCluster) -> Loss:
    """The survivor has the second copy of the backups, and the application's image."""
    owner = notes.lab.host(notes.owner())
    others = [host for host in notes.lab if host is not owner]

    def has_backups() -> list[Host]:
        copies = notes.run(f"swarm volume backups {VOLUME} --json").json["Copies"]
        return [host for host in others if host.name in {copy["Hostname"] for copy in copies}]

    [survivor] = eventually(has_backups, 60)
    [dead] = (host for host in others if host is not survivor)
    owner.exec("ip link set eth0 down")
    dead.kill()
    eventually(lambda: "does not have a leader" in survivor.docker("node ls", check=False).err, 60)
    return Loss(survivor, owner, dead)


def tasks_on(host: Host) -> list[str]:
    return host.engine("ps", "--filter", "label=com.docker.swarm.task.id", "--format", "{{.Names}}").lines


def test_it_refuses_while_there_is_a_quorum(notes: NotesCluster) -> None:
    assert "the cluster has a quorum" in notes.run("swarm recover --yes", code=1).err


def test_status_names_the_way_out_without_a_long_wait(notes: NotesCluster, loss: Loss) -> None:
    began = time.monotonic()
    assert "`swarm recover`" in notes.run("swarm status", code=1).err
    assert time.monotonic() - began < 25  # a few seconds on an idle machine


def test_one_command_brings_back_the_records_of_the_last_backup(notes: NotesCluster, loss: Loss) -> None:
    told = notes.agree("swarm recover")
    assert f"{loss.survivor.name} becomes the only manager" in told
    assert f"Volume {VOLUME} of {loss.cut_off.name} is recovered from backup" in told and " old)" in told
    notes.check(loss.survivor.name)
    [folder] = notes.config.glob("swarm/clusters/*")
    for file in ("inventory.yml", "managers"):
        text = (folder / file).read_text()
        assert [host.address in text for host in loss] == [True, False, False], text


def test_the_old_managers_return_and_form_no_second_cluster(notes: NotesCluster, loss: Loss) -> None:
    assert any(name.startswith("notes_db") for name in tasks_on(loss.cut_off))
    loss.dead.start()
    loss.cut_off.exec("ip link set eth0 up")
    for host in (loss.cut_off, loss.dead):
        eventually(
            lambda host=host: "was removed from its cluster" in host.exec("swarmctl status", check=False).out, 120
        )
        eventually(lambda host=host: "was removed from its cluster" in host.docker("node ls", check=False).err, 60)
        eventually(lambda host=host: not tasks_on(host), 60)
        eventually(lambda host=host: not host.exec("ss -Hltn sport = :443").out, 60)
    assert VOLUME in loss.cut_off.engine("volume", "ls", "--quiet").lines

    notes.write(through=loss.survivor)
    notes.back_up()
    notes.check(loss.survivor.name)
