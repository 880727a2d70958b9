"""The proofs that a host gets. They carry the secrets of a repository and a service, only while they run."""

from __future__ import annotations

import contextlib

from msgspec.structs import replace

from swarm_agent.manager.backups.cluster_state import get_subject
from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.feeds import Feed
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.model.backup.backup_labels import proof_plan_of
from swarm_agent.model.backup.backup_messages import Mirroring, Part
from swarm_agent.model.backup.backups import CLUSTER, BackupState, Job, JobAction
from swarm_agent.model.backup.proof_messages import ProofOrder, ProofOrders, ServiceCopy
from swarm_agent.model.backup.proofs import ProofRun, ProofSource, ProofState
from swarm_agent.model.objects import Config, Node, NodeDescription, Secret, Service
from swarm_agent.model.transfers import Source
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader


def orders_for(view: Reader, node: Node) -> ProofOrders | None:
    """None in a cluster without proofs."""
    orders = []
    for state in view.find(ProofState, node_id=node.id):
        with contextlib.suppress(ValueError):  # the loop ends the proof
            orders += [order_of(view, state, state.run)] if state.run is not None else []
    return ProofOrders(orders=orders) if view.all(ProofState) else None


def order_of(view: Reader, state: ProofState, run: ProofRun) -> ProofOrder:
    """Raises ValueError if a volume or a secret is gone."""
    service = view.get(Service, run.service_id)
    parts = [_part(view, run, source) for source in run.sources]
    copy = describe_copy(view, state, run, service) if service is not None else None
    return ProofOrder(id=run.id, parts=parts, copy=copy, spare=measure_next_backup(view, run.node_id))


def measure_next_backup(view: Reader, node_id: str) -> int:
    """Return the bytes that the largest backup of a host's volumes needs on its disk."""
    owned = (view.get(BackupState, volume.id) for volume in view.find(Volume, node_id=node_id))
    return max((it.last.size for it in owned if it is not None and it.last is not None), default=0)


def _part(view: Reader, run: ProofRun, source: ProofSource) -> Part:
    backups, volume = view.get(BackupState, source.volume_id), get_subject(view, source.volume_id)
    if backups is None or volume is None:
        raise ValueError("the volume was removed")
    nodes = filter(None, (view.get(Node, id_) for id_ in source.holders))
    holders = [Source(it.id, it.description.hostname, it.status.addr) for it in nodes]
    mirroring = Mirroring(identity=backups.identity, needed=source.snapshot.id, holders=holders)
    return Part(
        volume_id=volume.id,
        name=volume.name,
        series=backups.series,
        job=Job(id=run.id, action=JobAction.RESTORE, node_id=run.node_id, snapshot=source.snapshot),
        plan=backups.plan,
        access=plans.access(view, backups.plan, volume.name),
        mirroring=mirroring if backups.plan.repository == CLUSTER else None,
    )


def describe_copy(view: Reader, state: ProofState, run: ProofRun, service: Service) -> ServiceCopy:
    spec, plan = service.spec.task_template.container, proof_plan_of(service.spec.labels)
    proven, node = state.proven, view.get(Node, run.node_id)
    return ServiceCopy(
        task=replace(new_task(service, run.id, run.started_at), slot=run.slot, node_id=run.node_id, endpoint=None),
        node=Node(id=run.node_id, description=node.description if node is not None else NodeDescription()),
        secrets=list(filter(None, (view.get(Secret, it.secret_id) for it in spec.secrets))),
        configs=list(filter(None, (view.get(Config, it.config_id) for it in spec.configs))),
        command=plan.command,
        within=plan.within,
        earlier=proven.verdict if proven is not None and proven.setup == run.setup else None,
    )


FEED = Feed(kinds=(ProofState,), compute=orders_for)
