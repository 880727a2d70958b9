"""Plans how a release gives a project the data of a backup: download it, stop the services, and replace all volumes.

All services stop, also those without data. One that kept running could finish work whose first half is gone.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from ..api import polling
from ..api.errors import ClientError
from ..api.parts import labels_of
from ..api.schema import DeploymentBackup, ProjectBackup, ProjectBackups, Started, StepSpec, VolumeRestoreRequest
from ..deploy.changes import DeclareService, Plan
from ..deploy.data.ways_back import (
    advise_data_restore,
    find_undone_release,
    has_restored_data,
    list_finished_backups,
    list_way_back,
)
from ..deploy.deployed import collect_specs, is_one_shot, order_dependencies
from ..deploy.rollout.steps import PlannedStep, describe_stop
from ..deploy.scaling import read_replicas
from ..deploy.state import State, list_mounts
from ..deploy.stopped_specs import make_stopped, without_stop
from ..resources import project_backups
from ..resources.backup_jobs import ID, Jobs
from ..resources.origins import Entry
from ..rules.job_labels import CRON
from ..rules.words import format_age, format_count, format_stamp


@dataclass(frozen=True)
class DataRestore:
    """The checked restore of a backup. `plans` has one entry for each volume, and `stops` are in their order."""

    project: ProjectBackups
    backup: ProjectBackup
    plans: list[Started]
    stops: list[DeclareService]

    @property
    def volumes(self) -> list[str]:
        return list(self.backup["Volumes"])

    def list_users(self, state: State, plan: Plan) -> set[str]:
        """Return the services that get restored data, also those that the plan brings back under a former name."""
        sources = {it["Source"] for it in self.project["Volumes"] if it["IsFolder"] and it["Name"] in self.volumes}
        sources.update(self.volumes)
        mounts = {change.name: list_mounts(change.spec) for change in plan.services.values()}
        planned = {name for name, own in mounts.items() if any(mount.get("Source") in sources for mount in own)}
        return planned | {user for it in state.volumes if it["Name"] in sources for user in it["Services"]}

    def list_steps(self) -> list[PlannedStep]:
        """Return the steps before the services start again."""
        requests = {
            plan["Volumes"][0]: VolumeRestoreRequest(
                Snapshot=plan["Snapshot"]["ID"], ReplaceGeneration=plan.get("Generation", 0)
            )
            for plan in self.plans
        }
        download = StepSpec(Action="download", Kind="volume", Restores=requests)
        return [(download, None), *map(describe_stop, self.stops), (StepSpec(Action="restore", Kind="volume"), None)]

    def describe(self) -> Iterator[str]:
        """Yield the lines that say which writes are discarded, and which data stays."""
        backup, volumes = self.backup, self.project["Volumes"]
        age = format_age(project_backups.measure_age(backup, time.time()))
        yield f"These volumes go back to backup {backup['ID'][:ID]}: {', '.join(self.volumes)}."
        yield f"That discards all that was written there since {format_stamp(backup['Time'])}, in the last {age}."
        yield from (
            f"Warning: {plan['Volumes'][0]}: {text}" for plan in self.plans for text in plan.get("Warnings", ())
        )
        restored = [volume for volume in volumes if volume["Name"] in backup["Volumes"]]
        if not all(volume["IsFolder"] for volume in restored):
            yield "The present data is set aside; `swarm volume inspect` shows where."
        if folders := [f"{it['Source']} on {it['Hostname']}" for it in restored if it["IsFolder"]]:
            yield f"The present files of {', '.join(folders)} are copied to swarm-volumes/replaced-folders."
        staying = [volume["Name"] for volume in project_backups.list_lacking(self.project, backup)]
        sources = {"", *(volume["Source"] for volume in restored)}  # they are unprotected while backups are off
        staying += [data["Source"] for data in self.project["Unprotected"] if data["Source"] not in sources]
        if staying:
            yield f"Warning: the backup lacks {', '.join(dict.fromkeys(staying))}, so that data stays as it is now."
        if backup["Removed"]:
            former = [it["Name"] for it in volumes if it["IsFolder"] and not it["IsCovered"] and it not in restored]
            yield from (f"`swarm volume files {name}` shows the backups of a former folder." for name in former)
            yield f"Warning: the backup also had {format_count(backup['Removed'], 'volume')} removed since."
        if self.stops:
            yield f"These services stop until the data is back: {', '.join(sorted(it.short for it in self.stops))}."


def _refuse_dumps(project: ProjectBackups, backup: ProjectBackup, last_step: str) -> None:
    """Raise ClientError if a database would keep its present data, while the other volumes go back."""
    parts = {name: f"{name} {snapshot['ID'][:ID]}" for name, snapshot in backup["Volumes"].items()}
    dumps = [name for name, snapshot in backup["Volumes"].items() if snapshot["Dump"]]
    steps = [f"run `swarm volume restore --together {part}`" for name, part in parts.items() if name not in dumps]
    steps += [f"load the output of `swarm volume dump {parts[name]}` into an empty database" for name in dumps]
    remedy = ", then ".join(filter(None, [*steps, last_step]))
    if dumps:
        raise ClientError(f"the cluster cannot load the dump of {', '.join(dumps)}; nothing was changed", remedy=remedy)
    if lacking := [it["Name"] for it in project_backups.list_lacking(project, backup) if it["IsDump"]]:
        cause = f"the backup has no dump of {', '.join(lacking)}, whose data would stay as it is; nothing was changed"
        raise ClientError(cause, remedy=f"to take only the other volumes back, {remedy}")


def plan_restore(
    jobs: Jobs, state: State, project: ProjectBackups, backup: ProjectBackup, last_step: str = ""
) -> DataRestore:
    """Let the leader check the restore. `last_step` ends the advice for a restore by hand. Raises ClientError."""
    _refuse_dumps(project, backup, last_step)
    client, path = jobs.client, project_backups.make_path(state.stack, "restore")
    plans: list[Started] = polling.retry_request(
        lambda: client.post(path, {"Backup": backup["ID"]}), lambda error: error.transient, client.retry_seconds
    )
    return DataRestore(project, backup, plans, _plan_stops(state))


def _plan_stops(state: State) -> list[DeclareService]:
    """Return a stop for each lasting service that has tasks, the dependents first."""
    specs, lasting = collect_specs(state), {}
    for short, spec in specs.items():
        is_job = CRON in labels_of(spec) or is_one_shot(state.services[spec["Name"]], state)
        if not is_job and read_replicas(without_stop(spec)) != 0:
            lasting[short] = spec
    return [
        DeclareService(short, spec["Name"], make_stopped(spec), state.services[spec["Name"]], {}, {})
        for short, spec in ((it, specs[it]) for it in reversed(order_dependencies(lasting, specs)))
    ]


def plan_way_back(jobs: Jobs, state: State, entry: Entry, number: int) -> DataRestore | None:
    """Return the restore for a rollback to `entry`; None if the last command has done just this. Raises ClientError."""
    release, backups = find_undone_release(state.history, number), list_way_back(state.history, number)
    if release is None or not backups:
        raise _explain_missing_backup(state, number, release)
    last, names = state.history[-1], {backup["Volume"] for backup in backups}
    project = project_backups.refresh_backups(jobs, state.stack)
    backup = next((it for it in project["Backups"] if it["ID"] == backups[0]["Job"]), None)
    if backup is None:
        cause = f"the backup before deployment {release.number} does not have all volumes at one instant, or is gone"
        advice = advise_data_restore(state.history, number, state.volumes) if _is_in_parts(backups) else []
        raise ClientError("\n".join([f"{cause}; nothing was changed", *advice]))
    is_repeated = last.kept and last.restores and entry.number in (last.number, last.restores)
    own = [volume for volume in state.volumes if volume["Name"] in names]
    if is_repeated and backup["IsRestored"] and all(has_restored_data(state.history, [it]) for it in own):
        return None
    return plan_restore(jobs, state, project, backup, f"run `swarm rollback -p {state.stack} {number}`")


def _is_in_parts(backups: Collection[DeploymentBackup]) -> bool:
    """Return whether release 0.10 has made these backups, which saved each service on its own."""
    return not any(backup["Snapshot"].get("Members") for backup in backups)


def _explain_missing_backup(state: State, number: int, release: Entry | None) -> ClientError:
    remedy = f"roll back without --with-data, or choose a backup from `swarm backup ls -p {state.stack}`"
    if release is None:
        return ClientError(f"no deployment after {number} has made a backup, so nothing was changed", remedy=remedy)
    cause = f"no backup was made before deployment {release.number}, which this rollback undoes; nothing was changed"
    if later := next((it for it in state.history if it.number > release.number and list_finished_backups(it)), None):
        cause += f". The backup before deployment {later.number} has what later versions have written"
    return ClientError(cause, remedy=remedy)
