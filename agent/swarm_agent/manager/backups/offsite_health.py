"""Checks whether the off-site copy is up to date, and what it lacks. It reads only the store. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.backup.backups import STATE, BackupState, JobAction, Snapshot
from swarm_agent.model.backup.offsite import Offsite, OffsiteHealth, OffsiteStatus
from swarm_agent.model.objects import Service
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.volume import volume_labels
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import jobs, offsite, offsite_steps
from .cluster_state import get_subject, list_folders
from .health import GRACE, GRACE_WHILE_RUNNING
from .offsite import Phase, derive_phase, get_copy

UNCHECKED = int(2 * offsite_steps.CHECK_EVERY) * SECOND
"""A copy that no host has checked for so long counts as late."""


def build_status(view: Reader, now: int) -> OffsiteStatus:
    """Return the status of all off-site copies. `now` is in nanoseconds since the epoch."""
    setting, of_state = offsite.get_setting(view), view.get(BackupState, STATE)
    password = of_state.plan.password_secret if of_state is not None else ""
    if setting is None:
        return OffsiteStatus(password_secret=password)
    ids = [STATE, *(it.id for it in sorted([*view.all(Volume), *list_folders(view)], key=lambda it: it.name))]
    copies = [assess_copy(view, id_, now) for id_ in ids] + _list_unmanaged_volumes(view)
    return OffsiteStatus(
        repository=setting.repository,
        paused=setting.paused,
        password_secret=password,
        copies=copies,
        append_only=setting.append_only,
    )


def _list_unmanaged_volumes(view: Reader) -> list[OffsiteHealth]:
    names = set()
    for service in view.all(Service):
        if not volume_labels.is_managed(service.spec.labels):
            names |= {mount.source for mount in volume_labels.local_mounts(service.spec.task_template)}
    names -= {it.name for it in view.all(Volume)} | {it.folder.volume for it in view.all(BackupState) if it.folder}
    return [OffsiteHealth(volume=name, reason="it is not managed, so it has no backups") for name in sorted(names)]


def find_newest_backup(view: Reader, volume_id: str) -> Snapshot | None:
    """Return the newest backup of the present data that a restore would find after the loss of all hosts."""
    state = view.get(BackupState, volume_id)
    if state is None or (volume_id != STATE and not _is_described(view, state)):
        return None
    found = jobs.find_newest_backup(replace(state, snapshots=offsite.list_snapshots(view, state)))
    return replace(found, offsite=True) if found is not None else None


def _is_described(view: Reader, state: BackupState) -> bool:
    """Return whether the newest off-site state backup knows this volume and its password."""
    saved, copy = find_newest_backup(view, STATE), get_copy(state)
    return saved is not None and bool(copy.description) and saved.number >= copy.state_number


def assess_copy(view: Reader, volume_id: str, now: int) -> OffsiteHealth:
    setting, state, volume = offsite.get_setting(view), view.get(BackupState, volume_id), get_subject(view, volume_id)
    name = volume.name if volume is not None else volume_id
    if setting is None:
        return OffsiteHealth(volume=name, reason="the cluster has no off-site copy")
    if state is None or volume is None:
        return OffsiteHealth(volume=name, reason="it has no backups")
    if not offsite.is_covered(view, state):
        return OffsiteHealth(volume=name, reason=f"its backups go to {state.plan.repository}")
    if not offsite_steps.can_open(view, state, volume):
        return OffsiteHealth(volume=name, reason=f"the secret {state.plan.password_secret} with its password is gone")
    copy, last = get_copy(state), find_newest_backup(view, volume_id)
    last_time = state.find_last_time(last, copy.snapshots)
    if setting.paused:
        return OffsiteHealth(volume=name, state="paused", last=last, last_time=last_time)
    word, problem = _judge_copy(view, setting, state, now)
    is_busy = _is_busy(view, setting, state)
    return OffsiteHealth(
        volume=name,
        state="copying" if is_busy and not problem else word,
        busy=is_busy,
        last=last,
        last_time=last_time,
        problem=problem,
        step=copy.job.step if copy.job is not None else "",
    )


def _judge_copy(view: Reader, setting: Offsite, state: BackupState, now: int) -> tuple[str, str]:
    copy = get_copy(state)
    if copy.error:
        return "failed", copy.error
    if copy.foreign_at > setting.claimed_at:
        return "failed", (
            f"another cluster wrote to {setting.repository} at {copy.foreign_at[:16]}Z, so a restore may use that "
            "cluster's data; turn the off-site copy off in one cluster, and run swarm offsite resume in the other"
        )
    if state.id == STATE and state.failure is not None and offsite_steps.needs_state_backup(view, state):
        error = state.failure.error
        return "failed", f"the off-site copy needs a new backup of the cluster state, but that backup failed: {error}"
    if offsite_steps.is_lacking(view, state):
        since = copy.behind_since or state.updated_at
        if now > parse_rfc3339(since) + (GRACE_WHILE_RUNNING if copy.job is not None else GRACE):
            return "late", f"it has lacked the last backup since {since[:16]}Z"
        return "copying", ""
    if state.last is None:
        return "waiting", ""
    if copy.checked_at and now > parse_rfc3339(copy.checked_at) + UNCHECKED:
        return "late", f"no manager has checked it since {copy.checked_at[:16]}Z"
    if state.id != STATE and not _is_described(view, state):
        return "copying", ""
    return "ok" if find_newest_backup(view, state.id) is not None else "waiting", ""


def _is_busy(view: Reader, setting: Offsite, state: BackupState) -> bool:
    copy, phase = get_copy(state), derive_phase(state, setting)
    if phase is Phase.RUNNING or phase.needs_job_now:
        return True
    if state.id == STATE and offsite_steps.needs_state_backup(view, state):
        is_running = state.job is not None and state.job.action is not JobAction.COPY
        awaits_retry = bool(state.retry_at) and not state.failures
        is_coming = copy.asked != offsite_steps.make_request_id(view, state) or awaits_retry
        if is_running or is_coming:
            return True
    awaits_first_state = phase is Phase.NO_BACKUP and state.id == STATE
    return awaits_first_state and copy.description != offsite_steps.digest_description(view, setting, state)
