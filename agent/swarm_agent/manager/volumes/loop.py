"""The leader's loop for volumes: it stores the hosts' reports, and runs a `VolumePlan` on them."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.base import encode_stored
from swarm_agent.model.objects import Cluster, FeatureLevel, Node, Service, Task
from swarm_agent.model.stack.previews import Preview
from swarm_agent.model.volume.volume_labels import LABEL, LOCAL, local_mounts, mounts_of
from swarm_agent.model.volume.volume_messages import VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change

from .plan import VolumePlan
from .records import by_name, report_of
from .reports import bounded

log = logging.getLogger(__name__)

CHECK = 5.0
"""Seconds between passes while a step depends on time or on the nodes' load."""

GAP, BYTES_PER_SECOND = 0.05, 200_000
"""A node's next report waits GAP seconds, and longer after a large one. So no node can flood the log."""


class VolumeLoop(SingleLoop):
    """Runs while this manager leads. `clock`: nanoseconds since the epoch."""

    NAME = "volumes"

    def __init__(self, store: Store, reports: HostReports, *, clock: Callable[[], int], rng: random.Random) -> None:
        super().__init__(store)
        self._clock, self._rng = clock, rng
        self._latest = reports.latest(VolumeReport)
        self._unstored = set(self._latest)
        self._current: set[str] = set()  # nodes whose stored report is from their present session
        self._free_at: dict[str, float] = {}
        reports.listen(VolumeReport, self._reported)

    def _reported(self, node_id: str) -> None:
        if node_id in self._latest:
            self._unstored.add(node_id)
            self.wake()
        else:
            self._unstored.discard(node_id)
            self._current.discard(node_id)

    def concerns(self, change: Change) -> bool:
        kind, old, new = change
        if kind is Task:
            task = new or old
            names = mounts_of(task)
            is_local = task.service_labels.get(LABEL) == LOCAL
            return bool(names) and (not is_local or any(by_name(self._store.view(), name) for name in names))
        if kind is Service:
            return any(local_mounts(it.spec.task_template) for it in (old, new) if it is not None)
        if kind is Node:
            return old is None or new is None or (old.spec, old.status) != (new.spec, new.status)
        return kind in (Volume, FeatureLevel, Preview, Cluster)

    async def reconcile(self) -> None:
        pause = await self._store_reports()
        plan = await self._store.update(lambda tx: VolumePlan(tx, self._current, self._clock(), self._rng).run())
        for line in plan.events:
            log.info("%s", line)
        if plan.more:
            self.wake()
        self.every = pause if pause is not None else CHECK if plan.waits else None

    async def _store_reports(self) -> float | None:
        """Store the reports that are due, and drop those of removed nodes. Returns the seconds until the next one."""
        view, now = self._store.view(), asyncio.get_running_loop().time()
        self._free_at = {node_id: at for node_id, at in self._free_at.items() if at > now}
        sent = {node_id: self._latest[node_id] for node_id in sorted(self._unstored - self._free_at.keys())}
        reports = {node_id: bounded(report) for node_id, report in sent.items()}
        changed = [node_id for node_id, report in reports.items() if report != report_of(view, node_id)]
        gone = [host.id for host in view.all(HostVolumes) if view.get(Node, host.id) is None]

        def write(tx: Tx, part: Sequence[str]) -> None:
            for node_id in part:
                _put(tx, node_id, reports.get(node_id))

        await self._store.update_in_parts([*changed, *gone], write)
        for node_id in changed:
            self._free_at[node_id] = now + GAP + len(encode_stored(reports[node_id])) / BYTES_PER_SECOND
        for node_id, report in sent.items():
            if self._latest.get(node_id) is report:
                self._unstored.discard(node_id)
                self._current.add(node_id)
        return min((self._free_at.get(node_id, now) - now for node_id in self._unstored), default=None)


def _put(tx: Tx, node_id: str, report: VolumeReport | None) -> None:
    stored = tx.get(HostVolumes, node_id)
    if report is None or tx.get(Node, node_id) is None:
        if stored is not None:
            tx.delete(HostVolumes, node_id)
    elif stored is None:
        tx.create(HostVolumes(id=node_id, report=report))
    else:
        tx.update(replace(stored, report=report))
