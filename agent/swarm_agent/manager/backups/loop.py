"""The leader's loop for backups. It takes the steps of steps.py, each volume in a transaction of its own."""

from __future__ import annotations

import contextlib
import logging
import random
from collections.abc import Mapping
from functools import partial

from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.control import default_plans
from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.reconcile.key_loop import Clock
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.backup.backup_labels import PREFIX
from swarm_agent.model.backup.backup_messages import BackupReport, JobProgress
from swarm_agent.model.backup.backups import STATE, BackupState, Job
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.backup.offsite import Offsite
from swarm_agent.model.errors import Conflict, NotFound
from swarm_agent.model.objects import FeatureLevel, Secret, Service, Task
from swarm_agent.model.stack.releases import Release
from swarm_agent.model.times import SECOND, rfc3339, seconds_between
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change, Reader

from . import (
    cluster_state,
    former_keep,
    jobs,
    offsite,
    offsite_steps,
    passwords,
    places,
    replication,
    schedule,
    search,
    steps,
)
from .cluster_state import get_subject

log = logging.getLogger(__name__)

PERIOD = 5.0  # seconds between checks of the schedules and of hosts that are down
FORGET_AFTER = 90 * 86400.0  # seconds
REPORT_LAG = 5 * SECOND  # how long a result waits for the report of the host that took the second copy


class BackupLoop(SingleLoop):
    """Starts and tracks backup jobs. It runs on the leader."""

    NAME = "backups"
    KINDS = (Service, Task, Volume, BackupState, Offsite, DefaultBackups, Secret, FeatureLevel, Release)

    def __init__(self, store: Store, reports: HostReports, *, clock: Clock, rng: random.Random) -> None:
        super().__init__(store)
        self._reports, self._clock, self._rng = reports, clock, rng
        self._waiting: dict[str, int] = {}  # since when a result waits, by volume id
        reports.listen(BackupReport, lambda _: self.wake())

    def concerns(self, change: Change) -> bool:
        if change.kind is Service:
            specs = [service.spec for service in (change.old, change.new) if service is not None]
            has_mounts = any(spec.task_template.container.mounts for spec in specs)
            if has_mounts and default_plans.find_setting(self._store.view()):
                return True
            return any(label.startswith(PREFIX) for spec in specs for label in spec.labels)
        if change.kind is Task:  # its host may have got a folder
            has_started = change.new and change.new.container_id and not (change.old and change.old.container_id)
            return bool(has_started and change.new.spec.container.mounts)
        if change.kind is Release:  # a backup may wait for its end, and a restore ends with it
            return bool(change.old and change.old.is_open and not (change.new and change.new.is_open))
        if change.kind is Secret:
            secret = change.new or change.old
            return any(plans.may_mean(state.plan, secret) for state in self._store.view().all(BackupState))
        return super().concerns(change)

    async def reconcile(self) -> None:
        view, now = self._store.view(), rfc3339(self._clock())
        uses = cluster_state.list_coverages(view)
        for state in view.all(BackupState):
            if get_subject(view, state.id) is None or _is_forgotten(state, uses, now):
                await self._store.update(partial(Tx.delete, kind=BackupState, id_=state.id))
        folders = {use.folder.id: cluster_state.make_folder_volume(use.folder) for use in uses.values() if use.folder}
        folders |= {folder.id: folder for folder in cluster_state.list_folders(self._store.view())}
        volumes = [*view.all(Volume), *folders.values(), *filter(None, [get_subject(view, STATE)])]
        for volume in volumes:
            known, use = view.get(BackupState, volume.id), uses.get(volume.name)
            has_news = known is not None and (
                known.job is not None or self._apply_reports(view, known, volume) != known
            )
            if has_news or steps.apply_labels(known, volume, use, now) != known:
                _log_outcome(volume, known, await self._store.update(partial(self._advance_volume, volume.id, use)))
        for volume in volumes:
            known, use = self._store.view().get(BackupState, volume.id), uses.get(volume.name)
            if known is not None and search.is_running(known):
                with contextlib.suppress(jobs.HasJob):
                    await self._store.update(partial(search.advance_search, volume=volume, rng=self._rng))
            elif known is not None and passwords.needs_test(self._store.view(), known, volume):
                await self._store.update(partial(passwords.start_test, volume=volume, rng=self._rng))
            elif known is not None and use is not None and schedule.is_due(known, now):
                await self._start_backup(volume.id, uses)
            elif known is not None and replication.needs_copy(self._store.view(), known, volume, now):
                await self._store.update(partial(jobs.start_copy, volume=volume, rng=self._rng))
        for volume in volumes if offsite.get_setting(self._store.view()) is not None else ():
            if self._plan_offsite_step(self._store.view(), volume.id, now) is not None:
                await self._store.update(partial(self._advance_offsite, volume))
        self.every = PERIOD if self._store.view().all(BackupState) else None

    def _advance_volume(self, volume_id: str, use: plans.Coverage | None, tx: Tx) -> BackupState | None:
        volume, known = get_subject(tx, volume_id), tx.get(BackupState, volume_id)
        if volume is None and use is not None and use.folder is not None:
            volume = cluster_state.make_folder_volume(use.folder)
        if volume_id == STATE and known is not None:
            use = cluster_state.make_coverage(known.plan)  # a user may have changed it since `use` was read
        if volume is None or (state := steps.apply_labels(known, volume, use, tx.now)) is None:
            return None
        if known is None:
            return tx.create(state)
        if state.plan.repository != known.plan.repository and volume_id != STATE:
            state = places.track_repository_change(known, state)
        if state.plan != known.plan and volume_id != STATE:
            state = passwords.track_password_change(known, state)
        state = former_keep.remember_rules(tx, known, state)
        progress = self._find_progress(state.job)
        timely_progress = None if self._is_early(state, volume, progress) else progress
        state = steps.follow_job(tx, state, volume, timely_progress, self._rng)
        state = self._apply_reports(tx, state, volume)
        return tx.update(state) if state != known else known

    def _plan_offsite_step(self, view: Reader, volume_id: str, now: str) -> BackupState | None:
        """Return the state after the next step of its off-site copy; None if there is no step."""
        volume, known = get_subject(view, volume_id), view.get(BackupState, volume_id)
        if volume is None or known is None:
            return None
        progress = self._find_progress(offsite.get_copy(known).job)
        state = offsite_steps.advance_copy(view, known, volume, progress, now, self._rng)
        return state if state != known else None

    def _advance_offsite(self, volume: Volume, tx: Tx) -> None:
        if (state := self._plan_offsite_step(tx, volume.id, tx.now)) is not None:
            before, error = tx.get(BackupState, volume.id), offsite.get_copy(state).error
            if before is not None and error not in ("", offsite.get_copy(before).error):
                log.warning("the off-site copy of %s failed: %s", volume.name, error)
            tx.update(state)

    def _apply_reports(self, view: Reader, state: BackupState, volume: Volume) -> BackupState:
        return replication.apply_reports(view, state, volume, self._reports.latest(BackupReport))

    def _is_early(self, state: BackupState, volume: Volume, progress: JobProgress | None) -> bool:
        """Return whether a result has arrived before its peer's report, so that the backup would seem to lack a
        copy."""

        def read_digest(node_id: str) -> str:
            report = self._reports.latest(BackupReport).get(node_id, BackupReport())
            return copy.digest if (copy := (report.repositories or {}).get(volume.name)) else ""

        peer = next((it.keeper for it in progress.results if it.volume_id == volume.id), "") if progress else ""
        since = self._waiting.pop(volume.id, self._clock())
        is_peer_behind = state.job and peer and read_digest(peer) != read_digest(state.job.node_id)
        if is_peer_behind and self._clock() - since < REPORT_LAG:
            self._waiting[volume.id] = since
        return volume.id in self._waiting

    def _find_progress(self, job: Job | None) -> JobProgress | None:
        """Return the job's progress. Only the report of the job's own host counts."""
        if job is None or (report := self._reports.latest(BackupReport).get(job.node_id)) is None:
            return None
        return next((progress for progress in report.jobs if progress.id == job.id), None)

    async def _start_backup(self, volume_id: str, uses: Mapping[str, plans.Coverage]) -> None:
        def record_start(tx: Tx, error: str = "") -> None:
            if (volume := get_subject(tx, volume_id)) is not None and error:
                schedule.record_failed_start(tx, volume, error)
            elif volume is not None:
                schedule.start_due_backup(tx, volume, uses, self._rng)

        try:
            await self._store.update(record_start)
        except jobs.Busy:
            return  # it stays due
        except (Conflict, NotFound) as error:
            log.warning("a scheduled backup cannot start: %s", error)
            await self._store.update(partial(record_start, error=str(error)))


def _is_forgotten(state: BackupState, uses: Mapping[str, plans.Coverage], now: str) -> bool:
    """Return whether it is about a folder that no service has had for long. Its repository stays."""
    if state.folder is None or state.folder.name in uses or state.job is not None:
        return False
    return state.last is None or seconds_between(state.last.time, now) > FORGET_AFTER


def _log_outcome(volume: Volume, before: BackupState | None, after: BackupState | None) -> None:
    if before is not None and after is not None and after.copy_error not in ("", before.copy_error):
        log.warning("cannot copy the backups of %s to another host: %s", volume.name, after.copy_error)
    if before is not None and after is not None and after.outcomes[:1] != before.outcomes[:1]:
        outcome = after.outcomes[0]
        level, result = (logging.WARNING, f"failed: {outcome.error}") if outcome.error else (logging.INFO, "succeeded")
        log.log(level, "%s %s of volume %s %s", outcome.action, outcome.job, volume.name, result)
