"""Waits for the tasks that a command has restarted, so that the next command finds them running."""

from __future__ import annotations

import time
from collections.abc import Collection

from rich.console import Console

from swarm_agent.model.backup.backup_api import START_WITHIN, StartState
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError

from . import backup_jobs as jobs

QUIET_FOR = 5.0  # seconds before the wait shows its reason
REJECTED_FOR = 15.0  # seconds in which a host of an earlier release may try again


def await_tasks(client: Client, console: Console, names: Collection[str], done: str) -> None:
    """Wait until the tasks of these volumes run, and raise ClientError if they fail or take too long. `done` says what
    the command has achieved. A task that needs a user's next command, as for its other volume, gets a warning."""
    begun, told = time.monotonic(), set[str]()
    while True:
        waited = time.monotonic() - begun
        waits = {wait["Reason"]: wait["Outlook"] for name in names for wait in _waits(client, name, waited)}
        if failed := [reason for reason, outlook in waits.items() if outlook == StartState.FAILED]:
            raise ClientError(f"{done}, but {'; '.join(failed)}")
        starting = [reason for reason, outlook in waits.items() if outlook == StartState.STARTING]
        if not starting:
            break
        if waited > START_WITHIN:
            raise ClientError(f"{done}, but after {START_WITHIN / 60:.0f} minutes {'; '.join(starting)}")
        for reason in starting:
            if waited > QUIET_FOR and reason not in told:
                told.add(reason)
                console.print(f"waiting: {reason}")
        time.sleep(jobs.POLL)
    if told and not waits:
        console.print("the tasks run")
    for reason in waits:
        console.print(f"Warning: {reason}")


def _waits(client: Client, name: str, waited: float) -> list[jobs.Json]:
    found = jobs.read(client, name)
    if "Waits" in found:
        return list(found["Waits"])
    # A manager of an earlier release tells only whether the tasks have their containers.
    if not (unstarted := found.get("Unstarted")):
        return []
    has_failed = unstarted["Rejected"] and waited > REJECTED_FOR
    return [{"Reason": unstarted["Reason"], "Outlook": StartState.FAILED if has_failed else StartState.STARTING}]
