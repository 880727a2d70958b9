"""Takes volumes back to the data that a deployment has left: to each one's first backup after it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass

from ..api.answers import Json
from ..api.errors import ClientError
from ..api.parts import image_of, labels_of, spec_of
from ..deploy.changes import Plan
from ..deploy.data.backup_plans import advise_data_restore, find_first_backups, has_restored_data
from ..deploy.deployed import is_one_shot
from ..deploy.state import State
from ..resources.backup_jobs import Jobs, RestorePlan
from ..resources.origins import Entry
from ..rules.job_labels import CRON
from ..rules.words import format_age, format_stamp, parse_stamp
from . import volume_restore


@dataclass(frozen=True)
class DataRestore:
    """The restore of one volume, with those that were saved together with it."""

    name: str
    request: Json
    plan: RestorePlan

    @property
    def volumes(self) -> list[str]:
        return [self.name, *(partner.volumes[0] for partner in self.plan.partners)]


def plan_restores(jobs: Jobs, state: State, entry: Entry, number: int) -> list[DataRestore]:
    """Return no restore if the last command has done just this. Raises ClientError if the data cannot return."""
    backups = [backup for _entry, backup in find_first_backups(state.history, number).values()]
    if not backups:
        cause = f"no deployment after {number} has made a backup, so nothing was changed"
        raise ClientError(cause, remedy="roll back without --with-data, or see `swarm volume backups`")
    if any(backup["Snapshot"]["Dump"] for backup in backups):
        advice = advise_data_restore(state.history, number, state.volumes)
        raise ClientError("\n".join(["the cluster cannot load a dump, so nothing was changed", *advice]))
    last, names = state.history[-1], {backup["Volume"] for backup in backups}
    own = [volume for volume in state.volumes if volume["Name"] in names]
    is_repeated = last.kept and last.restores and entry.number in (last.number, last.restores)
    if is_repeated and all(has_restored_data(state.history, [it]) for it in own):
        return []
    restores: list[DataRestore] = []
    for backup in backups:
        if not any(backup["Volume"] in it.volumes for it in restores):
            has_partners = sum(it["Snapshot"].get("Job") == backup["Snapshot"].get("Job") for it in backups) > 1
            request: Json = {"Snapshot": backup["Snapshot"]["ID"], "Together": has_partners}
            plan = volume_restore.plan_restore(jobs, backup["Volume"], request)
            restores.append(DataRestore(backup["Volume"], request | {"ReplaceGeneration": plan.generation}, plan))
    return restores


def warn_of_other_versions(state: State, entry: Entry, number: int) -> Iterator[str]:
    """Yield a line for each backup whose data another version than that of deployment `number` may have written."""
    for name, (maker, _backup) in find_first_backups(state.history, number).items():
        between = [it for it in state.history if number < it.number < maker.number and it.number not in entry.repeats]
        if others := [
            str(it.number) for it in between if it.failed_images or (it.images and it.images != entry.images)
        ]:
            fact = f"deployment {', '.join(others)} has brought other images without a backup of {name}"
            yield f"Warning: {fact}. So this backup has what they have written, and may not fit deployment {number}."


def describe_restores(state: State, restores: list[DataRestore]) -> Iterator[str]:
    """Yield the lines that say which writes are discarded, and which volumes stay."""
    users = {volume["Name"]: ", ".join(volume["Services"]) or "any program" for volume in state.volumes}
    for restore in restores:
        for name, plan in zip(restore.volumes, (restore.plan, *restore.plan.partners), strict=True):
            moment = plan.snapshot.time
            period = f"since {format_stamp(moment)}, in the last {format_age(time.time() - parse_stamp(moment))}"
            yield f"Volume {name} goes back to backup {plan.snapshot.short_id}."
            yield f"That discards all that {users.get(name)} has written there {period}."
            yield from (f"Warning: {text}" for text in plan.warnings)
    restored = {name for restore in restores for name in restore.volumes}
    if restored:
        yield "The present data is set aside; `swarm volume inspect` shows where."
    own = (it["Name"] for it in state.volumes if not state.services.keys().isdisjoint(it["Services"]))
    if others := sorted(set(own) - restored):
        yield f"These volumes keep their present data: {', '.join(others)}."


def list_services_to_stop(state: State, plan: Plan, restores: list[DataRestore]) -> list[str]:
    """A new image would convert the restored data again, also from another service. Returns the names in the file."""
    restored = {name for restore in restores for name in restore.volumes}
    names = {user for volume in state.volumes if volume["Name"] in restored for user in volume["Services"]}
    names |= {
        it.name for it in plan.services.values() if it.current and image_of(it.spec) != image_of(spec_of(it.current))
    }
    names |= set(plan.removed_services)
    services = {name: state.services[name] for name in sorted(names & state.services.keys())} if restores else {}
    lasting = (name for name, it in services.items() if CRON not in labels_of(it) and not is_one_shot(it, state))
    return [state.to_short_name(name) for name in lasting]
