"""Stores the faults that hosts report in their nodes, where the scheduler and every manager find them.

Only a result ends a fault. So a node keeps its faults while it has no session, while its agent starts, and when the
leader changes. The leader adds two checks of its own: that a host reports at all, and that its clock agrees.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.reconcile.single_loop import BackgroundLoop
from swarm_agent.model.host.checks import CLOCK, REPORT, CheckReport, bounded
from swarm_agent.model.objects import Fault, Node
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

from .clocks import Clocks

PERIOD = 5.0  # seconds between looks at the clocks and for missing reports
PATIENCE = 12  # periods in which a connected host must have a result of each check
PAUSE = 0.5  # seconds between writes, so that no host floods the raft log


def merged(stored: Sequence[Fault], report: CheckReport | None, clock: str | None, overdue: bool) -> list[Fault]:
    """A node's faults. `clock`: how its clock differs; None if that is unknown. `overdue`: its report is late."""
    reported = [fault for fault in report.faults if fault.check not in (CLOCK, REPORT)] if report else []
    fresh = {fault.key for fault in reported}

    def stays(fault: Fault) -> bool:
        if fault.check == CLOCK:
            return clock is None
        if fault.check == REPORT:
            return not _is_complete(report) and not overdue
        return report is None or (fault.check in report.pending and fault.key not in fresh)

    own = [Fault(check=CLOCK, detail=clock)] if clock else []
    own += [Fault(check=REPORT)] if overdue else []
    return bounded([*own, *filter(stays, stored), *reported])


def _is_complete(report: CheckReport | None) -> bool:
    return report is not None and not report.pending


class FaultRecorder(BackgroundLoop):
    """Runs on the leader. `connected(node_id)`: whether the node has a session."""

    NAME = "dispatcher-faults"

    def __init__(self, store: Store, reports: HostReports, clocks: Clocks, connected: Callable[[str], bool]) -> None:
        super().__init__(every=PERIOD)
        self._store, self._clocks, self._connected = store, clocks, connected
        self._reports = reports.latest(CheckReport)
        self._unreported: dict[str, int] = {}  # periods for which a node's results are missing
        self._differences: dict[str, str] = {}
        self._next_look = 0.0
        reports.listen(CheckReport, lambda _: self.wake())

    async def reconcile(self) -> None:
        view, now = self._store.view(), asyncio.get_running_loop().time()
        nodes = view.all(Node)
        if now >= self._next_look:
            self._next_look = now + 0.9 * PERIOD
            self._look(nodes)
        self.every = self._next_look + 0.1 * PERIOD - now
        if outdated := [node.id for node in nodes if self._wanted(node) != node.faults]:
            await self._store.update_in_parts(outdated, self._write)
            await asyncio.sleep(PAUSE)

    def _look(self, nodes: Sequence[Node]) -> None:
        names = {node.id: node.display_name for node in nodes}
        self._differences = self._clocks.judge(lambda id_: names.get(id_, id_))
        missing = (id_ for id_ in names if not _is_complete(self._reports.get(id_)) and self._connected(id_))
        self._unreported = {id_: self._unreported.get(id_, 0) + 1 for id_ in missing}

    def _wanted(self, node: Node) -> list[Fault]:
        report, clock = self._reports.get(node.id), self._differences.get(node.id)
        overdue = self._unreported.get(node.id, 0) > PATIENCE and not _is_complete(report)
        if not (node.faults or clock or overdue or (report and report.faults)):  # nearly always
            return []
        return merged(node.faults, report, clock, overdue)

    def _write(self, tx: Tx, node_ids: Sequence[str]) -> None:
        for node_id in node_ids:
            node = tx.get(Node, node_id)
            if node is not None and (faults := self._wanted(node)) != node.faults:
                tx.update(replace(node, faults=faults))
