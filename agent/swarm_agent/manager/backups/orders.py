"""The backup jobs that a host gets. They carry a repository's secrets, so a host has those only during a job."""

from __future__ import annotations

import contextlib

from msgspec.structs import replace

from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.feeds import Feed
from swarm_agent.model.backup.backup_messages import Access, BackupOrders, JobOrder, Mirroring, Part, RepositoryGrant
from swarm_agent.model.backup.backups import CLUSTER, BackupState, Job, JobAction, JointPause
from swarm_agent.model.backup.offsite import Offsite
from swarm_agent.model.backup.proofs import ProofState
from swarm_agent.model.objects import Node
from swarm_agent.model.transfers import Source
from swarm_agent.model.volume.volume_messages import DataOrigin
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import former_keep, offsite, places, spared
from .cluster_state import get_subject, list_folders


def build_orders(view: Reader, node: Node) -> BackupOrders | None:
    """Return the node's backup orders, or None in a cluster without backups."""
    # A restored folder stays until the host has made it the volume's data.
    kept = [it for it in view.find(Volume, node_id=node.id) if it.origin is DataOrigin.RESTORE]
    parts: dict[str, list[Part]] = {volume.copy_id: [] for volume in kept}
    for state in view.find(BackupState, node_id=node.id):
        volume = get_subject(view, state.id)
        if volume is not None and state.job is not None and (not state.job.committed or _installs_folder(state)):
            with contextlib.suppress(ValueError):  # a secret is gone, so the loop ends the job
                part = _build_part(view, places.adapt_state_to_job(state, state.job), state.job, volume)
                parts.setdefault(state.job.id, []).append(part)
    parts |= _build_offsite_parts(view, node)
    if not parts and not view.all(BackupState):
        return None
    orders = [
        JobOrder(id=id_, parts=sorted(parts[id_], key=lambda part: part.name), joint_pause=view.get(JointPause, id_))
        for id_ in sorted(parts)
    ]
    grants = _list_job_grants(view, node) + _list_proof_grants(view, node)
    return BackupOrders(orders=orders, grants=grants, volume_ids=_list_own_subjects(view, node))


def _installs_folder(state: BackupState) -> bool:
    return state.folder is not None and state.job is not None and not state.job.to


def _list_own_subjects(view: Reader, node: Node) -> list[str]:
    managed = [volume.id for volume in view.find(Volume, node_id=node.id) if view.get(BackupState, volume.id)]
    return sorted([*managed, *(folder.id for folder in list_folders(view) if folder.node_id == node.id)])


def _build_offsite_parts(view: Reader, node: Node) -> dict[str, list[Part]]:
    parts = {}
    for state in view.all(BackupState) if node.manager_status is not None else ():
        job = offsite.get_copy(state).job
        if job is not None and job.node_id == node.id and (volume := get_subject(view, state.id)) is not None:
            with contextlib.suppress(ValueError):
                order = replace(offsite.make_order(view, state, volume.name), check=offsite.get_copy(state).job_checks)
                parts[job.id] = [replace(_build_part(view, state, job, volume), offsite=order)]
    return parts


def _build_part(view: Reader, state: BackupState, job: Job, volume: Volume) -> Part:
    needs_secrets = job.action not in (JobAction.COPY, JobAction.PREPARE) and not job.committed
    access = plans.access(view, state.plan, volume.name) if needs_secrets else Access(CLUSTER, b"")
    order = offsite.make_order(view, state, volume.name) if job.offsite and needs_secrets else None
    return Part(
        volume_id=volume.id,
        name=volume.name,
        series=state.series,
        job=replace(job, step=""),
        plan=former_keep.get_effective_plan(state),
        access=order.access if order is not None else access,
        mirroring=_build_mirroring(view, state, job) if state.plan.repository == CLUSTER and order is None else None,
        offsite=order,
        spared=spared.list_protected_jobs(view, state, volume.name),
        held=spared.list_held_sets(view, state, job),
        folder=state.folder,
    )


def _build_mirroring(view: Reader, state: BackupState, job: Job) -> Mirroring:
    def list_hosts(ids: list[str]) -> list[Source]:
        return [Source(id_, it.description.hostname, it.status.addr) for id_ in ids if (it := view.get(Node, id_))]

    needed = job.snapshot or state.last
    needed_id = needed.id if needed and not needed.offsite else ""
    holders = list_hosts(job.holders)
    return Mirroring(identity=state.identity, needed=needed_id, holders=holders, keepers=list_hosts(job.keepers))


def _list_job_grants(view: Reader, node: Node) -> list[RepositoryGrant]:
    grants = []
    for state in view.all(BackupState):
        for job in filter(None, (state.job, offsite.get_copy(state).job)):
            is_peer = node.id in job.holders or node.id in job.keepers
            if is_peer and (volume := get_subject(view, state.id)):
                grants.append(RepositoryGrant(volume.name, job.id, job.node_id))
    return sorted(grants)


def _list_proof_grants(view: Reader, node: Node) -> list[RepositoryGrant]:
    runs = filter(None, (state.run for state in view.all(ProofState)))
    grants = []
    for run in runs:
        for source in run.sources:
            if node.id in source.holders and (volume := get_subject(view, source.volume_id)):
                grants.append(RepositoryGrant(volume.name, run.id, run.node_id))
    return sorted(grants)


FEED = Feed(kinds=(BackupState, JointPause, ProofState, Volume, Offsite), compute=build_orders)
