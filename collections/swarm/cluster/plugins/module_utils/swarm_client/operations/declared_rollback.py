"""The rollback of playbooks and programs, which nobody confirms and which may run any number of times.

Each `swarm rollback` without a number goes one deployment further back. This one undoes a deployment, and never
goes on from a rollback. It submits nothing if the wanted version runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from ..api.client import Client
from ..api.levels import require_release
from ..api.polling import ignore
from ..deploy.changes import Change, DeclareService, Plan
from ..deploy.data.ways_back import has_restored_data, list_way_back
from ..deploy.rollback import NO_DATA_CHANGES
from ..deploy.rollout.following import Follower, plan_again_if_overtaken
from ..resources import history
from ..resources.origins import Entry
from ..resources.volumes import list_managed_volumes
from ..rules.findings import Consent
from ..rules.levels import RELEASE_OBJECTS
from .stack_rollback import RollbackOptions, StackRollback


@dataclass(frozen=True)
class RolledBack:
    """What a rollback has done, or in a dry run would do. `number` is the deployment whose version then runs."""

    number: int
    changes: Sequence[Change] = ()
    restores_data: bool = False
    has_followed: bool = False  # a release that was already running has done the work

    @property
    def is_changed(self) -> bool:
        return bool(self.changes) or self.restores_data or self.has_followed


def declare_rollback(follower: Follower, options: RollbackOptions, consent: Consent, wait: bool = True) -> RolledBack:
    """Roll a stack back unless that is done. Without `wait`, return after the submission. Raises ClientError."""
    require_release(follower.client, RELEASE_OBJECTS, "a rollback")
    return plan_again_if_overtaken(lambda: _roll_back(follower, options, consent, wait))


def _roll_back(follower: Follower, options: RollbackOptions, consent: Consent, wait: bool) -> RolledBack:
    joiner = StackRollback(follower, options, consent)
    if not options.dry_run and joiner.join_running_release(ignore):
        return RolledBack(joiner.entry.restores or joiner.entry.number, has_followed=follower.outcome.has_followed)
    entries = history.read_history(follower.client, follower.stack)
    last, later = history.find_last_success(entries), history.list_since_success(entries)
    if _has_restored(last, options.number, entries) and all(it.restores for it in later):
        if not options.with_data and options.number is None and not later:
            return RolledBack(last.restores)  # also if it had to leave a service on a newer image
        lacks_data = options.with_data and not _has_data_of(follower.client, entries, last.restores)
        # The rollback may have taken the restored deployment's place among the kept ones.
        options = replace(options, number=last.restores if lacks_data else last.number, with_data=lacks_data)
    rollback = StackRollback(follower, options, consent)
    plan, number = rollback.plan(), rollback.entry.restores or rollback.entry.number
    restores_data = NO_DATA_CHANGES not in plan.notes
    if history.find_running(entries) and not (restores_data or _changes_version(plan) or plan.errors):
        return RolledBack(number)
    rollback.check()
    if not options.dry_run:
        (rollback.run if wait else rollback.submit)()
    return RolledBack(number, plan.changes, restores_data)


def _has_restored(entry: Entry, number: int | None, entries: Sequence[Entry]) -> bool:
    """Return whether an entry is a rollback: to that deployment, or without a number to any."""
    repeats = next((it.repeats for it in entries if it.number == entry.restores), ())
    return bool(entry.restores) and number in (None, entry.restores, *repeats)


def _has_data_of(client: Client, entries: list[Entry], number: int) -> bool:
    """Return whether the volumes have got the backups that were made after a deployment."""
    names = {backup["Volume"] for backup in list_way_back(entries, number)}
    volumes = [it for it in list_managed_volumes(client) if it["Name"] in names]
    return bool(volumes) and all(has_restored_data(entries, [it]) for it in volumes)


def _changes_version(plan: Plan) -> bool:
    """After a failed deployment, even the plan for the version that runs has the smoke test."""
    return any(not (isinstance(it, DeclareService) and it.short in plan.smoke_tests) for it in plan.changes)
