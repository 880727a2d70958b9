"""Which backup `swarm rollback --with-data` takes, and that neither the history nor retention drops it."""

import pytest

from swarm_agent.backups import retention
from swarm_agent.manager import history
from swarm_agent.manager.backups import spared
from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.model.stack.deployments import (
    LISTED,
    Beginning,
    Deployment,
    DeploymentBackup,
    DeploymentResult,
    Ending,
)
from swarm_client.deploy.data.ways_back import list_way_back
from swarm_client.resources.origins import Entry
from swarm_client.rules.departures import find_departure
from tests.unit.access.world import RNG, World

GOOD, FAILED = {"result": "succeeded", "kept": True}, {"result": "failed"}
RETURNED = FAILED | {"undone": True}
SAVED = {"backups": ({"Volume": "data", "Snapshot": {"ID": "b"}},)}


def make_history(*later):
    """Return the good deployment 1, and the entries after it."""
    return [Entry(number=number, **fields) for number, fields in enumerate((GOOD, *later), start=1)]


@pytest.mark.parametrize(
    ("later", "number"),
    [
        pytest.param([], None, id="nothing to undo"),
        pytest.param([GOOD | SAVED, GOOD | SAVED], 2, id="two updates"),
        pytest.param([FAILED | SAVED, GOOD | SAVED], 2, id="a failure that has stayed"),
        pytest.param([RETURNED | SAVED], 2, id="an update that has returned"),
        pytest.param([RETURNED | SAVED, GOOD | SAVED], 3, id="writes after a return"),
        pytest.param([RETURNED | SAVED, GOOD], 3, id="writes after a return, and no new backup"),
        pytest.param([RETURNED | SAVED, RETURNED], 3, id="writes between two returns"),
        pytest.param([GOOD | SAVED, GOOD | {"restores": 1}], 2, id="a rollback without the data"),
        pytest.param([GOOD | SAVED, GOOD | {"restores": 1}, GOOD | SAVED], 4, id="writes after a rollback"),
        pytest.param([GOOD | SAVED, FAILED | {"restores": 1}, GOOD | SAVED], 2, id="a failed rollback"),
        pytest.param([{"result": "removed"}, GOOD | SAVED], 3, id="after swarm down"),
    ],
)
def test_a_rollback_undoes_the_release_that_has_last_left_its_deployment(later, number):
    entries = make_history(*later)
    departure = find_departure(entries, entries[0])
    assert (departure and departure.number) == number


def test_a_repeated_deployment_is_no_departure():
    entries = make_history(GOOD | SAVED | {"repeats": (1,)}, GOOD | SAVED)
    assert find_departure(entries, entries[1]).number == 3


def test_a_later_backup_is_no_way_back_past_a_version_without_one():
    entries = make_history(GOOD, GOOD | SAVED)
    assert list_way_back(entries, 1) == []
    assert list_way_back(entries, 2) == list(SAVED["backups"])


@pytest.mark.parametrize("has_returned", [False, True])
def test_the_backup_before_the_first_failure_outlasts_more_of_them_than_the_history_lists(has_returned):
    tx, made = World().tx, []
    tx.create(Deployment(id="good", stack="shop", number=1, result=DeploymentResult.SUCCEEDED, kept=True))
    for _ in range(LISTED + 2):
        entry = history.begin(tx, Beginning(stack="shop"), RNG)
        job = f"before-{entry.number}"
        made.append(Snapshot(id=job, job=job, time=tx.now, number=entry.number, before=entry.number))
        history.note_backups(tx, entry.id, job, [DeploymentBackup(volume="data", job=job, snapshot=made[-1])])
        history.finish(tx, entry.id, Ending(undone=has_returned))
    numbers = [entry.number for entry in history.of_stack(tx, "shop")]
    assert numbers[:2] == [1, 2] and 3 not in numbers
    expired = retention.expired(made, {"last": 1}, spared.list_deployment_jobs(tx, "data"), has_grace=False)
    assert made[0] not in expired and made[1] in expired
