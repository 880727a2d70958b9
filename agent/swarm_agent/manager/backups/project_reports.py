"""Describes the backups of a project for its users. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backups import BackupState, JobAction, Snapshot
from swarm_agent.model.backup.project_backups import ProjectBackup, ProjectBackups, ProjectVolume
from swarm_agent.model.backup.proofs import ProofOutcome, ProofState
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import projects
from .health import assess_backups
from .unprotected import list_unprotected


def describe_project(view: Reader, stack: str, uses: projects.Uses, now: int) -> ProjectBackups:
    subjects = projects.list_subjects(view, stack, uses)
    states = {volume.name: state for state, volume in subjects}
    return ProjectBackups(
        stack=stack,
        backups=[_describe_set(view, found, states) for found in projects.list_sets(view, stack, uses)],
        volumes=[_describe_volume(view, state, volume, volume.name in uses, now) for state, volume in subjects],
        unprotected=list_unprotected(view, uses, stack),
    )


def _describe_set(view: Reader, found: dict[str, Snapshot], states: Mapping[str, BackupState]) -> ProjectBackup:
    first = projects.pick_snapshot(found)
    proofs = {name: view.get(ProofState, states[name].id) or ProofState() for name in found}

    def select_texts(outcomes: Mapping[str, ProofOutcome | None]) -> dict[str, str]:
        return {name: it.text for name, it in outcomes.items() if it and it.snapshot and it.snapshot.job == first.job}

    return ProjectBackup(
        id=first.job,
        time=first.time,
        cause=first.cause,
        deployment=first.deployment,
        before=first.before,
        size=sum(snapshot.size for snapshot in found.values()),
        volumes=found,
        removed=max(len(projects.split_marks(first.members)) - len(found), 0),
        proven=select_texts({name: proof.proven for name, proof in proofs.items()}),
        refuted=select_texts({name: proof.failure for name, proof in proofs.items()}),
        is_restored=all(states[name].restored_from == first.job for name in found),
    )


def _describe_volume(view: Reader, state: BackupState, volume: Volume, is_covered: bool, now: int) -> ProjectVolume:
    health, job, folder = assess_backups(view, state.id, now), state.job, state.folder
    return ProjectVolume(
        name=volume.name,
        hostname=volume.hostname,
        generation=volume.generation,
        source=folder.volume or folder.path if folder is not None else volume.name,
        is_folder=folder is not None,
        is_dump=bool(state.plan.command),
        is_covered=is_covered,
        is_unread=bool(volume.node_id) and (not state.listed_at or records.data_is_lost(view, volume)),
        schedule=state.plan.schedule,
        last_time=health.last_time,
        problem=health.problem,
        step=(job.step or "starting") if job is not None and job.action is JobAction.BACKUP else "",
    )
