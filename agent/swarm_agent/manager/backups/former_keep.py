"""Delays a lower `swarm.backup.keep`, so that a typo in a deployment deletes no backup at once. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.backup.backups import BackupPlan, BackupState, FormerKeep
from swarm_agent.model.times import seconds_between
from swarm_agent.store.tx import Tx
from swarm_client.rules.keep_rules import GRACE_DAYS, is_lowered, merge_keep


def get_effective_plan(state: BackupState) -> BackupPlan:
    """Return the plan with the retention rules that apply now."""
    if state.former_keep is None:
        return state.plan
    return replace(state.plan, keep=merge_keep(state.former_keep.keep, state.plan.keep))


def remember_rules(tx: Tx, before: BackupState, state: BackupState) -> BackupState:
    """Return the state with the rules of `before` if its plan has lowered them."""
    if not is_lowered(before.plan.keep, state.plan.keep):
        return state
    return replace(state, former_keep=FormerKeep(keep=get_effective_plan(before).keep, lowered_at=tx.now))


def drop_outdated_rules(state: BackupState, now: str) -> BackupState:
    """Return the state without its former retention rules if they have expired, or the plan keeps as much again."""
    if (former := state.former_keep) is None:
        return state
    is_recent = seconds_between(former.lowered_at, now) < GRACE_DAYS * 86400
    return state if is_recent and is_lowered(former.keep, state.plan.keep) else replace(state, former_keep=None)
