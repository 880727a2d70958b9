"""`swarm logs --purge`: deletes a stack's logs, and says what is left."""

from __future__ import annotations

from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.errors import ClientError
from swarm_client.api.schema import Task
from swarm_client.resources.logs import GAP, Search, purge_logs

from .known import check_name
from .log_streams import EngineLog
from .stack import Stack


def purge_stack(session: Session, stack: Stack, has_consent: bool) -> None:
    """Purge the logs. Raises ClientError if some lines may still exist."""
    output = session.output
    caller.require_administrator(stack.client, "`swarm logs --purge`")
    if not Search(stack.client, stack.name, tail=0).services:
        check_name(session, stack)
    output.line(f"This deletes all logs of {stack}, also those of running tasks. It cannot be undone.")
    output.confirm("Delete them?", has_consent)
    confirmation = purge_logs(stack.client, stack.name)
    waiting = {notice.host: notice.text for notice in confirmation.notices if notice.kind != GAP}
    left = [f"{host} deletes its logs as soon as it can ({reason})" for host, reason in waiting.items()]
    for service in stack.listed(runs=True) if confirmation.unkept else ():
        tasks = [task for task in stack.tasks([service]) if task["ID"] in confirmation.unkept]
        if any(_has_other_lines(stack, task) for task in tasks if stack.host(task) not in waiting):
            left.append(f"the log driver of {stack.short(service)} still has lines; delete them there")
    if left:
        raise ClientError("\n".join(["the logs are deleted, with these exceptions:", *left]))
    output.line("The logs are deleted on all hosts.")


def _has_other_lines(stack: Stack, task: Task) -> bool:
    """Tell whether a task that no host keeps has a log. Its spec does not name the engine's default driver."""
    driver = task.get("Spec", {}).get("LogDriver", {}).get("Name")
    if driver and driver != "json-file":
        return driver != "none"
    log = EngineLog(stack.manager.socket, task, "", {"tail": 1})
    return bool(list(log.lines(follow=False)) or log.problem)
