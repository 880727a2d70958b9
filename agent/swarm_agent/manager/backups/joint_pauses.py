"""The leader's side of a backup on several hosts: it opens each gate once all hosts have reached it.

No host ends its pause before the gate PAUSED opens. So there is an instant at which the writers of all hosts were
paused, and each host's copy shows that instant. backups/meeting.py has the hosts' side.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.backup.backup_messages import BackupReport, JobProgress
from swarm_agent.model.backup.backups import BackupState, JobAction, JointPause, PauseGate
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

LONGEST_TICKET = 32


def advance_pause(joint: JointPause, reports: Sequence[JobProgress | None], now: str) -> JointPause:
    """Return the pause after the reports of its hosts. A host without a session has None."""
    heard = [report for report in reports if report is not None and not report.results]
    tickets = sorted(report.ticket[:LONGEST_TICKET] for report in heard)
    if joint.gate is PauseGate.CAPTURED:
        return joint
    if joint.tickets and not set(joint.tickets).issuperset(tickets):  # a host has begun anew
        return replace(joint, tickets=[], gate=PauseGate.NONE, instant="")
    if len(heard) < len(reports):
        return joint
    if not joint.tickets:  # a host that is further on has paused for an earlier attempt
        is_ready = all(report.gate is PauseGate.COPIED for report in heard)
        return replace(joint, tickets=tickets, gate=PauseGate.COPIED) if is_ready else joint
    gate = max(joint.gate, min(report.gate for report in heard))
    return replace(joint, gate=gate, instant=joint.instant or (now if gate >= PauseGate.PAUSED else ""))


def is_captured(view: Reader, job_id: str) -> bool:
    joint = view.get(JointPause, job_id)
    return joint is not None and joint.gate is PauseGate.CAPTURED


def _list_hosts(view: Reader) -> dict[str, set[str]]:
    """Return the nodes of each backup on several hosts, by its job. There are none once a part has failed early."""
    hosts: dict[str, set[str]] = {}
    for job in filter(None, (state.job for state in view.all(BackupState))):
        if job.action is JobAction.BACKUP and job.partner_jobs and job.id not in hosts:
            states = (view.get(BackupState, id_) for id_ in job.partner_jobs)
            others = [it.job.node_id for it in states if it and it.job and it.job.id == job.id]
            hosts[job.id] = {job.node_id, *others} if len(others) == len(job.partner_jobs) else set()
    return hosts


class JointPauseLoop(SingleLoop):
    """Containers wait for its writes, so it is apart from `BackupLoop`, whose writes are large."""

    NAME = "joint pauses"
    KINDS = (BackupState,)

    def __init__(self, store: Store, reports: HostReports) -> None:
        super().__init__(store)
        self._reports = reports
        reports.listen(BackupReport, lambda _node_id: self.wake())

    async def reconcile(self) -> None:
        view = self._store.view()
        hosts = _list_hosts(view)
        for job_id, node_ids in (it for it in hosts.items() if it[1]):
            known = view.get(JointPause, job_id) or JointPause(id=job_id)
            if advance_pause(known, self._read_reports(job_id, node_ids), "-") != known:
                await self._store.update(partial(self._store_step, job_id, node_ids))
        for joint in (it for it in view.all(JointPause) if it.id not in hosts):
            await self._store.update(partial(Tx.delete, kind=JointPause, id_=joint.id))

    def _read_reports(self, job_id: str, node_ids: set[str]) -> list[JobProgress | None]:
        reports = (self._reports.latest(BackupReport).get(node_id, BackupReport()) for node_id in sorted(node_ids))
        return [next((it for it in report.jobs if it.id == job_id), None) for report in reports]

    def _store_step(self, job_id: str, node_ids: set[str], tx: Tx) -> None:
        known = tx.get(JointPause, job_id)
        joint = advance_pause(known or JointPause(id=job_id), self._read_reports(job_id, node_ids), tx.now)
        tx.update(joint) if known is not None else tx.create(joint)
