"""Restores a volume with regard to its partners (sets.py): all at once, or alone if no task then runs on a mix.

Each volume of a set has a restore job of its own. A job that has its data waits for the others, and the last one
commits all in one transaction. So a failed download changes no volume.
"""

from __future__ import annotations

import random
from functools import partial

from msgspec.structs import replace

from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backup_api import Started, VolumeRestoreRequest
from swarm_agent.model.backup.backups import BackupState, Job, Snapshot
from swarm_agent.model.errors import BadRequest, Conflict
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import findings, jobs, restores, sets


def start_restore(tx: Tx, volume: Volume, request: VolumeRestoreRequest, rng: random.Random) -> Started:
    """Check a restore, and start it unless it is a dry run. Raises ClusterError."""
    if sum(map(bool, (request.to, request.together, request.allow_mix))) > 1:
        raise BadRequest("--to, --together and --allow-mix exclude each other")
    if request.to or not sets.list_partners(tx, volume):
        return restores.start_restore(tx, volume, request, rng)
    choice = sets.SetChoice(None)
    if not request.snapshot and not request.allow_mix:
        is_recovery = records.data_is_lost(tx, volume) and not request.together
        settled = sets.find_settled(tx, volume) if is_recovery else {}
        choice = sets.choose_backup(tx, volume, partial(findings.list_readable_backups, tx), settled)
        if choice.note and choice.snapshot is not None:
            request = replace(request, snapshot=choice.snapshot.id)
    started = restores.start_restore(tx, volume, request, rng)
    assert started.snapshot is not None
    mix, advice = "", [] if request.together else _advise_rest(tx, volume, started.snapshot)
    if request.together:
        started = _start_partners(tx, volume, started, request, rng)
    elif not request.allow_mix:
        mix = _find_mix(tx, volume, started)
        mix = mix or (choice.mix and f"{choice.mix}. Name the backup to restore, or add --allow-mix")
    if mix and not request.dry_run:
        raise Conflict(mix)
    return replace(started, mix=mix, warnings=[*started.warnings, *advice, *filter(None, [choice.note])])


def _list_backups(view: Reader, state: BackupState, volume: Volume) -> list[Snapshot]:
    return [*findings.list_readable_backups(view, state, volume), *state.snapshots]


def _find_twin(view: Reader, state: BackupState, partner: Volume, snapshot: Snapshot) -> Snapshot | None:
    """Return the partner's backup of the same set."""
    return next((it for it in _list_backups(view, state, partner) if it.job == snapshot.job), None)


def _find_mix(view: Reader, volume: Volume, started: Started) -> str:
    """Return why a task would start on a mix after this restore, and what to do instead; "" if none would."""
    snapshot, settled, apart = started.snapshot, sets.find_settled(view, volume), []
    assert snapshot is not None
    for state, partner in sets.list_partners(view, volume):
        is_saved = _find_twin(view, state, partner, snapshot) or (state.last and not state.last.dump)
        if is_saved and settled.get(partner.name, snapshot.job) != snapshot.job:
            apart.append(partner.name)
    if not (services := sets.list_active_services(view, volume.name, apart)):
        return ""
    return (
        f"{sets.describe_mix(volume.name, snapshot, ', '.join(apart))}. Service {', '.join(services)} would run on "
        f"that mix, so nothing was changed. Add --together to restore all of these volumes, or --allow-mix to restore "
        f"only {volume.name}. Or stop the service, restore each volume, and start it again"
    )


def _advise_rest(view: Reader, volume: Volume, snapshot: Snapshot) -> list[str]:
    """Return what each partner still needs for data of the same instant."""
    advice = []
    for state, partner in sets.list_partners(view, volume):
        if sets.find_restored_job(view, state, partner, volume) == snapshot.job:
            continue
        if (twin := _find_twin(view, state, partner, snapshot)) is None:
            advice.append(f"{partner.name} is backed up with it, but has no backup of the same instant")
        else:
            command = f"swarm volume restore {partner.name} {twin.id[:8]}"
            advice.append(
                f"{partner.name} was backed up with it; to avoid data of different times, "
                f"run {command} before the service starts"
            )
    return advice


def _start_partners(
    tx: Tx, volume: Volume, started: Started, request: VolumeRestoreRequest, rng: random.Random
) -> Started:
    assert started.snapshot is not None
    others, members = [], [(volume, started.job)]
    for state, partner in sets.list_partners(tx, volume):
        if (twin := _find_twin(tx, state, partner, started.snapshot)) is None:
            raise Conflict(
                f"volume {partner.name} has no backup of {started.snapshot.time[:19]}Z, so nothing was changed",
                remedy=f"name another backup, or restore only {volume.name} with --allow-mix",
            )
        consent = request.partner_generations.get(partner.name)
        theirs = VolumeRestoreRequest(snapshot=twin.id, node=request.node, replace_generation=consent)
        others.append(restores.start_restore(tx, partner, replace(theirs, dry_run=request.dry_run), rng))
        members.append((partner, others[-1].job))
    for member, _ in () if request.dry_run else members:
        state = jobs.require_state(tx, member)
        assert state.job is not None
        partner_jobs = {other.id: job for other, job in members if other is not member}
        tx.update(replace(state, job=replace(state.job, partner_jobs=partner_jobs)))
    return replace(started, partners=others)


def find_failed_partner(view: Reader, job: Job) -> str:
    """Return why the job cannot be committed with its partners any more; "" while all of their jobs run."""
    for volume_id, job_id in job.partner_jobs.items():
        state, partner = view.get(BackupState, volume_id), view.get(Volume, volume_id)
        if state is None or partner is None:
            return "another volume of the restore was removed"
        if state.job is None or state.job.id != job_id:
            error = next((it.error for it in state.outcomes if it.job == job_id), "its job has ended")
            return f"no volume was changed, because the restore of {partner.name} failed: {error}"
        if partner.generation != state.job.generation:
            return f"volume {partner.name} was moved or replaced meanwhile"
    return ""


def commit_restore(tx: Tx, state: BackupState, volume: Volume, job: Job, rng: random.Random) -> BackupState:
    """Commit a job whose data is downloaded, with those of its partners. Raises ClusterError before it writes."""
    if not job.partner_jobs:
        return restores.commit_restore(tx, state, volume, job, rng)
    members = []
    for volume_id in job.partner_jobs:
        theirs, partner = tx.get(BackupState, volume_id), tx.get(Volume, volume_id)
        if theirs is None or partner is None or theirs.job is None or not theirs.job.is_downloaded:
            return replace(state, job=replace(job, is_downloaded=True, step="waiting for the other volumes"))
        members.append((theirs, partner, theirs.job))
    for _, member, its_job in (*members, (state, volume, job)):
        restores.check_commit(tx, member, its_job)
        records.check_idle(member)
    for theirs, partner, its_job in members:
        tx.update(_commit_member(tx, theirs, partner, its_job, rng))
    return _commit_member(tx, state, volume, job, rng)


def _commit_member(tx: Tx, state: BackupState, volume: Volume, job: Job, rng: random.Random) -> BackupState:
    state = restores.commit_restore(tx, state, volume, job, rng)
    # If one volume went back to its former data after a failed installation, the task would start on a mix.
    tx.update(replace(records.find_volume(tx, volume.name), fallback=None))
    return state
