"""Turns state backups on, and changes their password.

A client generates the first password without being asked, so its user may have lost it, or may prefer another. Such a
password is provisional: a given one replaces it, until an off-site copy depends on it. With another password, the
repository `cluster` begins anew, and the hosts set the former one aside.
"""

from __future__ import annotations

import base64
import hmac

from msgspec.structs import replace

from swarm_agent.manager.backups import cluster_state, jobs, offsite, steps
from swarm_agent.manager.control import secrets
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import CLUSTER, STATE, STATE_KEEP, STATE_SCHEDULE, BackupPlan, BackupState
from swarm_agent.model.backup.default_backups import GENERATED_STATE_SECRET, DefaultBackups
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Secret
from swarm_agent.model.specs import SecretSpec
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .objects import RNG

GIVEN_SECRET = "swarm-state-password"
_FIRST_LABELS = {
    backup_labels.REPOSITORY: CLUSTER,
    backup_labels.SCHEDULE: STATE_SCHEDULE,
    backup_labels.KEEP: STATE_KEEP,
}


def read_secret(view: Reader, name: str) -> bytes:
    """Return the password in a secret; b"" if there is no such secret."""
    secret = view.by_name(Secret, name) if name else None
    return base64.b64decode(secret.spec.data).strip() if secret is not None else b""


def holds(view: Reader, name: str, password: bytes) -> bool:
    return hmac.compare_digest(read_secret(view, name), password.strip())


def store_secret(tx: Tx, name: str, password: bytes) -> str:
    """Return the name of a secret with this password. It begins with `name`."""
    if not holds(tx, name, password):
        name += f"-{new_id(RNG)[:6]}" if tx.by_name(Secret, name) else ""
        secrets.create(tx, Secret, SecretSpec(name=name, data=base64.b64encode(password).decode()), RNG)
    return name


def choose(view: Reader, given: str) -> bytes:
    """Return the password that state backups have after a request with this one; b"" if the request must give one.

    Raises BadRequest."""
    state = view.get(BackupState, STATE)
    if state is not None and not _is_provisional(view, state.plan):
        return offsite.read_state_password(view, given)
    password, defaults = given.strip().encode(), view.get(DefaultBackups, DefaultBackups.ID)
    if password and len(password) < cluster_state.MIN_SECRET:
        raise BadRequest(f"the password of the state backups must have at least {cluster_state.MIN_SECRET} bytes")
    if password and defaults is not None and holds(view, defaults.password_secret, password):
        raise BadRequest("that is the password of the default backups, which workers get; the state needs another")
    return password


def _is_provisional(view: Reader, plan: BackupPlan) -> bool:
    is_generated = plan.password_secret.startswith(GENERATED_STATE_SECRET)
    return is_generated and plan.repository == CLUSTER and offsite.get_setting(view) is None


def turn_on(tx: Tx, password: bytes, *, is_generated: bool = False) -> bool:
    """Give the state backups a password from `choose`. Returns whether that has changed anything."""
    state = tx.get(BackupState, STATE)
    if state is not None and holds(tx, state.plan.password_secret, password):
        return False
    name = store_secret(tx, GENERATED_STATE_SECRET if is_generated else GIVEN_SECRET, password)
    if state is None:
        set_plan(tx, cluster_state.read_state_plan(tx, _FIRST_LABELS | {backup_labels.PASSWORD: name}))
    else:
        set_plan(tx, replace(state.plan, password_secret=name))
    return True


def set_plan(tx: Tx, plan: BackupPlan | None) -> None:
    """Set the plan of the state backups; None turns them off. Raises Conflict."""
    before = tx.get(BackupState, STATE)
    steps.declare_state(tx, plan)
    state = tx.get(BackupState, STATE)
    if before is None or state is None or not _is_provisional(tx, before.plan) or state.plan.repository != CLUSTER:
        return
    if not holds(tx, before.plan.password_secret, read_secret(tx, state.plan.password_secret)):
        state = jobs.end_job(state, tx.now, "the password has changed") if state.job else state
        # Without a last backup, the next job may create the repository.
        tx.update(replace(state, last=None, snapshots=[], identity="", failure=None, failures=0, retry_at=tx.now))
