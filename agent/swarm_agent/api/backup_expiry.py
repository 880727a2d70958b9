"""Predicts what a backup with --expire-now deletes, from the lists that the last jobs found. Pure."""

from __future__ import annotations

from swarm_agent.backups import retention
from swarm_agent.manager.backups import cluster_state, jobs, spared
from swarm_agent.model.backup.backup_messages import Access, Part
from swarm_agent.model.backup.backups import BackupCause, Job, Snapshot
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader


def predict_expiry(view: Reader, volume: Volume, now: str) -> dict[str, list[Snapshot]]:
    """Return the backups that would expire, for this volume and those that are saved with it. Raises ClusterError."""
    use = cluster_state.list_coverages(view).get(volume.name)
    names = use.together if use is not None else [volume.name]
    job, repositories = Job(id="next", cause=BackupCause.MANUAL, expire_now=True), []
    for name in names:
        state = jobs.require_state(view, cluster_state.find_subject(view, name))
        number = jobs.compute_next_number(state)
        new = Snapshot(time=now, series=state.series, job=job.id, number=number, cause=job.cause)
        part = Part(
            volume_id=state.id,
            name=name,
            series=state.series,
            job=job,
            plan=state.plan,
            access=Access("", b""),
            spared=spared.list_protected_jobs(view, state, name),
        )
        repositories.append((part, [new, *state.snapshots]))
    return dict(zip(names, retention.choose_expired(repositories), strict=True))
