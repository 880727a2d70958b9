"""The leader's next step for one off-site copy. Pure.

Its job is stored separately from `BackupState.job`, so a long upload delays no backup and no restore."""

from __future__ import annotations

import hashlib
import random

from msgspec.structs import replace

from swarm_agent.model.backup.backup_messages import JobProgress, PartResult
from swarm_agent.model.backup.backups import CLUSTER, STATE, BackupState, Job, JobAction, OffsiteCopy
from swarm_agent.model.backup.offsite import Offsite
from swarm_agent.model.host.disks import rate_shortage
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Secret
from swarm_agent.model.times import seconds_between
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import jobs, offsite, replication, steps
from .offsite import Phase, derive_phase, get_copy

AT_ONCE = 2  # jobs of volumes; the state's does not wait for them
RETRY = 300.0  # seconds after a failure
CHECK_EVERY = 24 * 3600.0  # seconds within which the leader notices a repository that is gone or lacks files


def advance_copy(
    view: Reader, state: BackupState, volume: Volume, progress: JobProgress | None, now: str, rng: random.Random
) -> BackupState:
    """Return the state after the off-site copy's next step. `progress` comes from the host of the off-site job."""
    if (setting := offsite.get_setting(view)) is None or setting.paused:
        return state
    state = replace(state, offsite=_update_description(view, setting, state))
    state = replace(state, offsite=_follow_job(view, state, volume, progress, now))
    if state.id == STATE:
        state = _request_state_backup(view, state, now)
    copy = get_copy(state)
    since = (copy.behind_since or now) if is_lacking(view, state) else ""
    copy = replace(copy, behind_since=since)
    if _is_due(view, setting, state, volume, now) and (job := _make_job(view, state, volume, now, rng)) is not None:
        is_checked = copy.round == setting.round and not _has_passed(copy.checked_at, CHECK_EVERY, now)
        wanted = state.last.id if state.last is not None else ""
        copy = replace(copy, job=job, job_round=setting.round, job_checks=not is_checked, job_wants=wanted)
    return replace(state, offsite=copy)


# --- what the state backup must know ---------------------------------------------------------------------------------


def digest_description(view: Reader, setting: Offsite, state: BackupState) -> str:
    """Return a digest of what a restore needs to find and open these backups. A change triggers a state backup."""
    secrets = [view.by_name(Secret, name) for name in (state.plan.password_secret, state.plan.keys_secret)]
    facts = [state.series, state.plan.repository, *(it.id if it else "" for it in secrets)]
    facts += [str(setting.round)] if state.id == STATE else []
    return hashlib.sha256("\n".join(facts).encode()).hexdigest()[:16]


def _update_description(view: Reader, setting: Offsite, state: BackupState) -> OffsiteCopy:
    copy, of_state, digest = get_copy(state), view.get(BackupState, STATE), digest_description(view, setting, state)
    if digest == copy.description or of_state is None:
        return copy
    running = of_state.job.number if of_state.job is not None else 0
    return replace(copy, description=digest, state_number=max(jobs.compute_next_number(of_state), running + 1))


def compute_required_number(view: Reader, of_state: BackupState) -> int:
    """Return the lowest number that the last state backup must have.

    A restore uses the highest number, and a restored cluster may not have known all off-site backups."""
    numbers = [get_copy(it).state_number for it in view.all(BackupState) if it.id != STATE]
    copy, last = get_copy(of_state), of_state.last
    others = [it.number + 1 for it in copy.snapshots if last is None or it.origin != last.origin]
    return max(copy.state_number, *numbers, *others, 0)


def needs_state_backup(view: Reader, of_state: BackupState) -> bool:
    return of_state.last is None or of_state.last.number < compute_required_number(view, of_state)


def _request_state_backup(view: Reader, state: BackupState, now: str) -> BackupState:
    """Make a state backup due, once for each reason. If it fails, it is tried again like a scheduled one."""
    copy = get_copy(state)
    if state.job is not None and state.job.action is not JobAction.COPY:
        return state
    if not needs_state_backup(view, state) or copy.asked == make_request_id(view, state):
        return state
    return replace(state, retry_at=now, failures=0, offsite=replace(copy, asked=make_request_id(view, state)))


def make_request_id(view: Reader, of_state: BackupState) -> str:
    return f"{get_copy(of_state).description}-{compute_required_number(view, of_state)}"


def is_lacking(view: Reader, state: BackupState) -> bool:
    """Return whether the off-site copy lacks a backup that it should have."""
    if not offsite.is_covered(view, state):
        return False
    return offsite.is_behind(state) or (state.id == STATE and needs_state_backup(view, state))


# --- a running job ---------------------------------------------------------------------------------------------------


def _follow_job(
    view: Reader, state: BackupState, volume: Volume, progress: JobProgress | None, now: str
) -> OffsiteCopy:
    copy = get_copy(state)
    if (job := copy.job) is None:
        return copy
    result = next((it for it in progress.results if it.volume_id == state.id), None) if progress else None
    if result is not None:
        return _finish_job(view, state, result, steps.describe_error(view, job, result), now)
    has_new_keys = copy.job_round != offsite.require_setting(view).round and bool(copy.error)
    if has_new_keys or _is_restoring(state) or not can_open(view, state, volume) or not _is_on_manager(view, job):
        return replace(copy, job=None)  # it begins again when it can
    return replace(copy, job=replace(job, step=steps.sanitize_text(progress.step))) if progress is not None else copy


def _is_on_manager(view: Reader, job: Job) -> bool:
    return any(it.id == job.node_id for it in offsite.rank_managers(view))


def _is_restoring(state: BackupState) -> bool:
    """Return whether a restore is running. It takes no lock, so nothing may be pruned meanwhile."""
    return state.job is not None and state.job.action is JobAction.RESTORE


def can_open(view: Reader, state: BackupState, volume: Volume) -> bool:
    try:
        offsite.make_order(view, state, volume.name)
    except ValueError:
        return False
    return True


def _finish_job(view: Reader, state: BackupState, result: PartResult, error: str, now: str) -> OffsiteCopy:
    copy = get_copy(state)
    copy = replace(steps.record_offsite_list(copy, result), job=None, round=copy.job_round, ended_at=now)
    is_unchanged = state.last is not None and state.last.id == copy.job_wants
    if not error and is_unchanged and offsite.is_behind(replace(state, offsite=copy)):
        error = "no running host has the last backup; make a new one"
    if error:
        return replace(copy, error=error)
    checked_at = now if copy.job_checks else copy.checked_at
    writer = offsite.require_setting(view).writers[-1]
    return replace(copy, error="", checked_at=checked_at, behind_since="", writer=writer)


# --- a new job -------------------------------------------------------------------------------------------------------


def _has_passed(since: str, seconds: float, now: str) -> bool:
    return not since or seconds_between(since, now) >= seconds


def _is_due(view: Reader, setting: Offsite, state: BackupState, volume: Volume, now: str) -> bool:
    copy, phase = get_copy(state), derive_phase(state, setting)
    if phase in (Phase.RUNNING, Phase.NO_BACKUP) or _is_restoring(state) or not can_open(view, state, volume):
        return False
    if state.id == STATE:
        is_backed_up_next = state.job is not None or "" < state.retry_at <= now
        if is_backed_up_next:
            return False
    elif not _has_turn(view, setting):
        return False
    if phase is Phase.FAILED:
        return _has_passed(copy.ended_at, RETRY, now)
    return phase.needs_job_now or _has_passed(copy.checked_at, CHECK_EVERY, now)


def _has_turn(view: Reader, setting: Offsite) -> bool:
    """Return whether a volume's off-site job may start now.

    The state is copied first, because a restore accepts a volume's backups only from the writers that its state
    knows."""
    of_state = view.get(BackupState, STATE)
    if of_state is None or get_copy(of_state).writer != setting.writers[-1]:
        return False
    return sum(get_copy(it).job is not None for it in view.all(BackupState) if it.id != STATE) < AT_ONCE


def _make_job(view: Reader, state: BackupState, volume: Volume, now: str, rng: random.Random) -> Job | None:
    """Return a new job on a manager, if possible one that has free disk space and the backups."""
    managers = offsite.rank_managers(view)
    if not managers or state.last is None:
        return None
    is_here = state.plan.repository == CLUSTER
    holders = replication.find_holders(view, state, state.last) if is_here else {volume.node_id}
    # Only a repository in the cluster can be fetched from another host.
    node_id = min(managers, key=lambda it: (rate_shortage(it) if is_here else 0, it.id not in holders)).id
    return Job(
        id=new_id(rng),
        action=JobAction.OFFSITE,
        node_id=node_id,
        started_at=now,
        may_create=not get_copy(state).held,
        holders=sorted(holders) if is_here and node_id not in holders else [],
    )
