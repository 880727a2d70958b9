"""Finds out whether a volume's password opens its backups. They are useless while it does not.

A new password is not refused, because the user may have added it with `restic key add`. One listing tests it."""

from __future__ import annotations

import contextlib
import random

from msgspec.structs import replace

from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backup_labels import PASSWORD
from swarm_agent.model.backup.backups import BackupState, Job, Snapshot
from swarm_agent.model.errors import Conflict
from swarm_agent.model.objects import Node
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import jobs, offsite

WRONG = "wrong password"  # restic's message


def track_password_change(before: BackupState, state: BackupState) -> BackupState:
    """Return the state after a change of its labels. A new password is marked for a test."""
    if state.plan.repository != before.plan.repository:
        return replace(state, password_is_new=False, password_refused=False, former_password="")
    if state.plan.password_secret == before.plan.password_secret or not (state.last or state.snapshots):
        return state
    former = before.former_password or before.plan.password_secret
    return replace(state, password_is_new=True, password_refused=False, former_password=former)


def needs_test(view: Reader, state: BackupState, volume: Volume) -> bool:
    return state.password_is_new and state.job is None and not records.data_is_lost(view, volume)


def start_test(tx: Tx, volume: Volume, rng: random.Random) -> None:
    state, owner = tx.get(BackupState, volume.id), tx.get(Node, volume.node_id)
    if state is not None and needs_test(tx, state, volume):
        tx.update(replace(state, password_is_new=False))
        with contextlib.suppress(Conflict):  # its secret is gone, which the next backup reports
            if owner is not None:
                jobs.start_listing(tx, volume, owner, rng)


def record_job_result(state: BackupState, job: Job, error: str) -> BackupState:
    """Return the state after a host's result. A job that began before a change has used the former password."""
    if job.offsite or job.repository or state.password_is_new:
        return state
    if WRONG in error:
        return replace(state, password_refused=True)
    return state if error else replace(state, password_refused=False, former_password="")


def describe_problem(state: BackupState, name: str) -> str:
    """Return a message if the password is known to be wrong, or ""."""
    if not state.password_refused:
        return ""
    return (
        f"secret {state.plan.password_secret} does not open the backups; {advise_password(state)}, "
        f"or add the new password with restic key add and run swarm volume backups {name}"
    )


def advise_password(state: BackupState) -> str:
    former = state.former_password
    return f"set the label {PASSWORD} to {former}" if former else "go back to the password that made the backups"


def is_unreadable(state: BackupState, backup: Snapshot) -> bool:
    return state.password_refused or (backup.offsite and WRONG in offsite.get_copy(state).error)
