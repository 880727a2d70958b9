"""Reads and writes the stored records. A service's records are those with its name and its stack."""

from __future__ import annotations

from collections.abc import Iterable

from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.ends import EndCause, EndRecord, EndSubject
from swarm_agent.model.service.extensions import CRON
from swarm_agent.model.service.runs import RUN_OF, stack_in
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.words import to_one_line

from .causes import collect_facts
from .retention import add_record, sort_records

MAX_NAME = 100  # characters of a host's name


def read_records(view: Reader, name: str, stack: str) -> list[EndRecord]:
    """Return the records of the services that have had this name, oldest first."""
    return sort_records(it for it in view.find(EndRecord, service=name) if it.stack == stack)


def read_own_records(view: Reader, service: Service) -> list[EndRecord]:
    """Return the records since the service was created, oldest first."""
    records = read_records(view, service.spec.name, stack_in(service.spec.labels))
    return [it for it in records if it.service_id == service.id]


def find_last_run(view: Reader, job: Service) -> int:
    """Return the number of the job's last recorded run; -1 if it has none."""
    runs = (it.run for it in read_own_records(view, job) if it.subject is EndSubject.RUN)
    return max((number for number in runs if number is not None), default=-1)


def find_open_run(view: Reader, job: Service) -> int | None:
    """Return the number of the run that has begun and has no result yet."""
    number = job.job_status.job_iteration.index if job.job_status is not None else -1
    has_begun = CRON not in job.spec.labels or job.released == number
    return number if has_begun and number > find_last_run(view, job) else None


def name_host(view: Reader, node_id: str) -> str:
    node = view.get(Node, node_id)
    return to_one_line(node.description.hostname if node is not None else "", MAX_NAME) or node_id[:12]


def build_record(view: Reader, task: Task, cause: EndCause) -> EndRecord:
    """Return the record of a task's end. That of a command belongs to the service whose settings it had."""
    ended_at = (task.status.state.is_terminal and task.status.timestamp) or task.updated_at
    return EndRecord(
        id=task.id,
        service=task.service_labels.get(RUN_OF, task.service_name),
        service_id=task.service_id,
        stack=stack_in(task.service_labels),
        subject=EndSubject.COMMAND if RUN_OF in task.service_labels else EndSubject.TASK,
        facts=collect_facts(task, cause),
        task_id=task.id,
        slot=task.slot,
        host=name_host(view, task.node_id),
        spec_version=task.spec_version.index if task.spec_version is not None else 0,
        run=task.job_iteration.index if task.job_iteration is not None else None,
        started_at=task.created_at,
        ended_at=ended_at,
        first_at=ended_at,
        first_task_id=task.id,
    )


def store_records(tx: Tx, ends: Iterable[EndRecord]) -> None:
    """Add ends, and write only the records that change."""
    by_service: dict[tuple[str, str], list[EndRecord]] = {}
    for end in sort_records(ends):
        if tx.get(EndRecord, end.id) is None:
            by_service.setdefault((end.service, end.stack), []).append(end)
    for (name, stack), added in by_service.items():
        records = read_records(tx, name, stack)
        stored = {it.id: it for it in records}
        for end in added:
            records = add_record(records, end)
        for record in records:
            if (old := stored.pop(record.id, None)) is None:
                tx.create(record)
            elif old is not record:
                tx.update(record)
        for id_ in stored:
            tx.delete(EndRecord, id_)


def forget_stack(tx: Tx, stack: str) -> None:
    for record in tx.find(EndRecord, stack=stack):
        tx.delete(EndRecord, record.id)
