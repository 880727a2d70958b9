"""Finds the backups that retention (`swarm.backup.keep`) never deletes.

These are the backups that a rollback may need, the one last restored, and the last complete set of each place."""

from __future__ import annotations

from swarm_agent.model.backup.backups import BackupState, Job, JobAction, Snapshot
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.store.view import Reader


def list_protected_jobs(view: Reader, state: BackupState, volume: str) -> list[str]:
    """Return the jobs of the backups that a rollback may need, and of the backup last restored."""
    return sorted({*list_deployment_jobs(view, volume), state.restored_from} - {""})


def list_held_sets(view: Reader, state: BackupState, job: Job) -> list[str]:
    """Return the job of the newest set that is complete in the place to which this job copies.

    Each volume is copied on its own. If the first deleted that set's backup there, and the copy of the second were
    interrupted, no complete set would be left."""
    others = [other for id_ in state.saved_with if (other := view.get(BackupState, id_)) is not None]
    if not others or job.expire_now:
        return []
    theirs = [{it.job for it in _list_copied_backups(other, job)} for other in others]
    return [it.job for it in _list_copied_backups(state, job) if all(it.job in jobs for jobs in theirs if jobs)][:1]


def _list_copied_backups(state: BackupState, job: Job) -> list[Snapshot]:
    if job.action is JobAction.OFFSITE:
        return state.offsite.snapshots if state.offsite is not None else []
    copies = [copy for copy in state.copies if copy.node_id != job.node_id]
    return [it for it in state.snapshots if any(copy.has(it) for copy in copies)]


def list_deployment_jobs(view: Reader, volume: str) -> list[str]:
    """Return the jobs of the volume's first backup after each kept deployment, and of its newest one."""
    jobs: set[str] = set()
    for stack in {one.stack for one in view.all(Deployment) if any(it.volume == volume for it in one.backups)}:
        is_needed, newest = False, list[str]()
        for entry in sorted(view.find(Deployment, stack=stack), key=lambda one: one.number):
            is_running = entry.result is DeploymentResult.RUNNING
            made = [it.job for it in entry.backups if it.volume == volume and (it.snapshot or is_running)]
            if made and is_needed:
                jobs.add(made[0])
            is_needed, newest = entry.kept or (is_needed and not made), made or newest
        jobs.update(newest)
    return sorted(jobs)
