"""The backup jobs that a host gets. They carry a repository's secrets, so a host has those only during a job."""

from __future__ import annotations

import contextlib

from msgspec.structs import replace

from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.feeds import Feed
from swarm_agent.model.backup_messages import BackupOrders, JobOrder, Part
from swarm_agent.model.backups import BackupState
from swarm_agent.model.objects import Node
from swarm_agent.model.volumes import DataOrigin, Volume
from swarm_agent.store.view import Reader


def orders_for(view: Reader, node: Node) -> BackupOrders | None:
    """None in a cluster without backups."""
    # A restored folder stays until the host has made it the volume's data.
    kept = [it for it in view.find(Volume, node_id=node.id) if it.origin is DataOrigin.RESTORE]
    parts: dict[str, list[Part]] = {volume.copy_id: [] for volume in kept}
    for state in view.find(BackupState, node_id=node.id):
        volume = view.get(Volume, state.id)
        if volume is not None and state.job is not None and not state.job.committed:
            with contextlib.suppress(ValueError):  # a secret is gone, so the loop ends the job
                access, job = plans.access(view, state.plan, volume.name), replace(state.job, step="")
                part = Part(
                    volume_id=volume.id, name=volume.name, series=state.series, job=job, plan=state.plan, access=access
                )
                parts.setdefault(job.id, []).append(part)
    if not parts and not view.all(BackupState):
        return None
    orders = [JobOrder(id=id_, parts=sorted(parts[id_], key=lambda part: part.name)) for id_ in sorted(parts)]
    return BackupOrders(orders=orders)


FEED = Feed(kinds=(BackupState, Volume), compute=orders_for)
