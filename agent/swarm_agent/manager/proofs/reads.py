"""Plans a read from a backup: which hosts may do it, and what they get. Pure. The functions raise ClusterError."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.manager.backups import findings, jobs, offsite, places, replication
from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.scheduler.filters import Demand, objections
from swarm_agent.manager.scheduler.node_set import NodeInfo
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backups import CLUSTER, Job
from swarm_agent.model.backup.proofs import ProofRun, ProofState
from swarm_agent.model.backup.reads import ReadOrder, ReadSource
from swarm_agent.model.errors import BadRequest, Conflict, NotFound, refusing
from swarm_agent.model.host.disks import disk_is_short
from swarm_agent.model.objects import Node, Service
from swarm_agent.model.volume.volume_labels import mounts_of
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import orders

ATTEMPTS = 2  # hosts that are tried in turn

ReadPlan = list[tuple[Node, ReadOrder]]
"""The hosts with their orders, the best first."""


def find_source(view: Reader, volume: Volume, snapshot_id: str) -> ReadSource:
    """Return a backup of the volume's files with its repository: the present one, a former one or the off-site copy."""
    state, name = jobs.require_state(view, volume), volume.name
    readable = findings.list_readable_backups(view, state, volume)
    known = (*state.snapshots, *readable, *offsite.list_snapshots(view, state))
    snapshot = next((it for it in known if it.id == snapshot_id), None)
    if snapshot is None:
        raise NotFound(f"volume {name} has no backup {snapshot_id[:8]}", remedy=f"see swarm volume backups {name}")
    if snapshot.dump:
        raise Conflict(
            f"backup {snapshot.id[:8]} of {name} is the output of swarm.backup.command, so it has no files",
            remedy=f"print it with `swarm volume dump {name} {snapshot.id[:8]}`, and pipe that into the database's "
            "own tool, which can also pick one table",
        )
    state = places.adapt_state_to_job(state, Job(repository=snapshot.repository))
    with refusing(f"cannot open the backups of volume {name}: ", Conflict):
        access = (
            offsite.make_order(view, state, name).access if snapshot.offsite else plans.access(view, state.plan, name)
        )
    return ReadSource(name, snapshot, access, in_cluster=state.plan.repository == CLUSTER and not snapshot.offsite)


def is_of_present_data(view: Reader, volume: Volume, source: ReadSource) -> bool:
    """Return whether the backup is not one of an earlier volume with the same name."""
    return findings.find_newest_backup(jobs.require_state(view, volume), volume, [source.snapshot]) is not None


def require_writable(view: Reader, volume: Volume) -> None:
    """Refuse a volume that cannot take files now."""
    records.check_idle(volume)
    if not volume.is_usable or records.data_is_lost(view, volume):
        raise Conflict(f"volume {volume.name} is not ready", remedy=f"see swarm volume inspect {volume.name}")


def plan_files(view: Reader, order: ReadOrder) -> ReadPlan:
    """Plan a listing or an archive. Managers have all secrets anyway, so each of them may read."""
    use = plans.uses(view).get(order.sources[0].name)
    service = view.get(Service, use.service_id) if use is not None else None
    nodes = view.all(Node)
    objected = {it.id: "" if it.manager_status is not None else _find_objection(service, it) for it in nodes}
    return [(node, order) for node in _choose_hosts(view, order.sources, objected)]


def plan_exec(view: Reader, order: ReadOrder, service: Service, slot: int, now: str) -> ReadPlan:
    """Plan the start of one replica on the order's backups."""
    mounted = mounts_of(replace(new_task(service, order.id, now), slot=slot))
    if not order.sources or any(source.name not in mounted for source in order.sources):
        raise BadRequest(f"choose backups of volumes that service {service.spec.name} mounts")
    plan = []
    for node in _choose_hosts(view, order.sources, {it.id: _find_objection(service, it) for it in view.all(Node)}):
        run = ProofRun(id=order.id, node_id=node.id, started_at=now, slot=slot)
        # A proof's command tests the data. This user may be looking for the backup in which the data is still there.
        copy = replace(orders.describe_copy(view, ProofState(id=order.id), run, service), command="")
        plan.append((node, replace(order, copy=copy, spare=orders.measure_next_backup(view, node.id))))
    return plan


def _find_objection(service: Service | None, node: Node) -> str:
    """Return why the service's tasks may not run on a node, or "". Such a node must not see their data."""
    if service is None:
        return "it is neither the volume's owner nor a manager"
    return next(iter(objections(Demand(new_task(service, "read", ""), {}), NodeInfo(node))), "")


def _choose_hosts(view: Reader, sources: list[ReadSource], objected: Mapping[str, str]) -> list[Node]:
    name = sources[0].name
    owner = records.find_volume(view, name).node_id
    able, refusals = [], []
    for node in sorted(view.all(Node), key=lambda it: (disk_is_short(it), it.id != owner, it.id)):
        reasons = [_find_obstacle(view, source, node) for source in sources]
        reasons += [objected[node.id]] if node.id != owner else []
        if any(reasons):
            refusals.append(f"{node.description.hostname}: {next(filter(None, reasons))}")
        else:
            able.append(node)
    if not able:
        raise Conflict(
            f"no host can read that backup of {name} ({'; '.join(refusals[:3])})",
            remedy="try restoring the backup into a new volume instead: "
            f"swarm volume restore {name} {sources[0].snapshot.id[:8]} --to NEW_VOLUME",
        )
    return able[:ATTEMPTS]


def _find_obstacle(view: Reader, source: ReadSource, node: Node) -> str:
    """Return why a node cannot open the backup, or ""."""
    snapshot, state = source.snapshot, jobs.require_state(view, records.find_volume(view, source.name))
    if node_is_lost(node):
        return "it is down"
    if snapshot.offsite:
        return "" if node.manager_status is not None else "only managers read the off-site copy"
    if source.in_cluster and not snapshot.repository:  # the copies of a former repository are not recorded
        return "" if node.id in replication.find_holders(view, state, snapshot) else "it has no copy of the backup"
    is_elsewhere = places.is_elsewhere(snapshot, node.description.hostname)
    return f"the backup is on the disk of {snapshot.hostname}" if is_elsewhere else ""
