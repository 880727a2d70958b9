"""What the backup commands share: they start a job, wait for it, describe backups and ask for consent."""

from __future__ import annotations

import time
from typing import Any

from rich.console import Console

from swarm_agent.model.backup.backup_api import BUSY, START_WITHIN, STARTING
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.words import age_text, size_text
from swarm_client.api.client import Client, join_path
from swarm_client.api.errors import ClientError

ID = 8  # characters of a backup's id that are shown, as in restic
POLL = 0.3  # seconds
PATIENCE = 60.0  # seconds without an answer that a wait tolerates, as during an election

Json = dict[str, Any]


def path(name: str, action: str) -> str:
    return join_path("/swarm-agent/v1/volumes", name, action)


def start(client: Client, console: Console, name: str, action: str, request: Json) -> Json:
    """Start a job as soon as the volume has no other one, and has the task that a backup command needs."""
    told, deadline = "", time.monotonic() + START_WITHIN
    while True:
        try:
            started: Json = client.post(path(name, action), request)
        except ClientError as error:
            if error.kind == BUSY:
                deadline = time.monotonic() + START_WITHIN
            elif error.kind != STARTING or time.monotonic() > deadline:
                raise
            if told != error.kind:
                console.print(f"waiting: {error.text}")
            told = error.kind
            time.sleep(1)
        else:
            return started


def wait(client: Client, console: Console | None, name: str, job: str) -> Json:
    """The job's outcome. With a console, it prints each step."""
    step = ""
    while True:
        found = read(client, name)
        for outcome in found["Outcomes"]:
            if outcome["Job"] == job:
                return dict(outcome)
        running = found.get("Job") or {}
        if running.get("ID") != job:
            raise ClientError("the job's result is not known any more", remedy=f"see swarm volume backups {name}")
        if console is not None and running.get("Step", step) != step:
            step = running["Step"]
            console.print(f"{name}: {step}")
        time.sleep(POLL)


def read(client: Client, name: str) -> Json:
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return dict(client.get(path(name, "backups")))
        except ClientError as error:
            if time.monotonic() > deadline:
                raise ClientError(f"{error.text}; the job may still run, see swarm volume backups {name}") from None
            time.sleep(1)


def run(client: Client, console: Console, name: str, action: str, request: Json) -> Json:
    """Start a job and wait for its success. Returns the answer to the start."""
    started = start(client, console, name, action, request)
    if error := wait(client, console, name, started["Job"]).get("Error"):
        raise ClientError(f"{name}: {error}")
    return started


def refresh(client: Client, console: Console, name: str, node: str = "") -> None:
    """Let a host read the volume's repository."""
    started = start(client, console, name, "backups/refresh", {"Node": node})
    if error := wait(client, None, name, started["Job"]).get("Error"):
        raise ClientError(f"cannot list the backups of {name} on {started['Hostname']}: {error}")


def moment(stamp: str) -> str:
    return f"{stamp[:10]} {stamp[11:19]} UTC"


def age(stamp: str) -> str:
    return age_text((time.time_ns() - parse_rfc3339(stamp)) // SECOND)


def described(snapshot: Json) -> str:
    kind = "dump" if snapshot["Dump"] else "backup"
    return f"{kind} {snapshot['ID'][:ID]} of {moment(snapshot['Time'])} ({age(snapshot['Time'])} old)"


def place(copy: Json) -> str:
    """Where a copy of a repository in the cluster is."""
    return f"{copy.get('Hostname')}:{copy.get('Path')} ({size_text(copy['Size'])})"
