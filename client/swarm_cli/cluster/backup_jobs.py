"""What the backup commands share: they start a job, wait for it, describe backups and ask for consent."""

from __future__ import annotations

import sys
import time
from typing import Any
from urllib.parse import quote

from rich.console import Console

from swarm_agent.model.backup.backup_api import BUSY, START_WITHIN, STARTING
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.words import age_text, size_text

from .client import Agent, CommandError

ID = 8  # characters of a backup's id that are shown, as in restic
POLL = 0.3  # seconds
PATIENCE = 60.0  # seconds without an answer that a wait tolerates, as during an election

Json = dict[str, Any]


def path(name: str, action: str) -> str:
    return f"/swarm-agent/v1/volumes/{quote(name, safe='')}/{action}"


def start(agent: Agent, console: Console, name: str, action: str, request: Json) -> Json:
    """Start a job as soon as the volume has no other one, and has the task that a backup command needs."""
    told, deadline = "", time.monotonic() + START_WITHIN
    while True:
        try:
            started: Json = agent.json(path(name, action), request)
        except CommandError as error:
            if error.kind == BUSY:
                deadline = time.monotonic() + START_WITHIN
            elif error.kind != STARTING or time.monotonic() > deadline:
                raise
            if told != error.kind:
                console.print(f"waiting: {error}")
            told = error.kind
            time.sleep(1)
        else:
            return started


def wait(agent: Agent, console: Console | None, name: str, job: str) -> Json:
    """The job's outcome. With a console, it prints each step."""
    step = ""
    while True:
        found = read(agent, name)
        for outcome in found["Outcomes"]:
            if outcome["Job"] == job:
                return dict(outcome)
        running = found.get("Job") or {}
        if running.get("ID") != job:
            raise CommandError("the job's result is not known any more", remedy=f"see swarm volume backups {name}")
        if console is not None and running.get("Step", step) != step:
            step = running["Step"]
            console.print(f"{name}: {step}")
        time.sleep(POLL)


def read(agent: Agent, name: str) -> Json:
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return dict(agent.json(path(name, "backups")))
        except CommandError as error:
            if time.monotonic() > deadline:
                raise CommandError(f"{error}; the job may still run, see swarm volume backups {name}") from None
            time.sleep(1)


def run(agent: Agent, console: Console, name: str, action: str, request: Json) -> Json:
    """Start a job and wait for its success. Returns the answer to the start."""
    started = start(agent, console, name, action, request)
    if error := wait(agent, console, name, started["Job"]).get("Error"):
        raise CommandError(f"{name}: {error}")
    return started


def refresh(agent: Agent, console: Console, name: str, node: str = "") -> None:
    """Let a host read the volume's repository."""
    started = start(agent, console, name, "backups/refresh", {"Node": node})
    if error := wait(agent, None, name, started["Job"]).get("Error"):
        raise CommandError(f"cannot list the backups of {name} on {started['Hostname']}: {error}")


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


def ask_consent(question: str, *, given: bool) -> None:
    """Raise CommandError unless the user agrees."""
    if given:
        return
    if not sys.stdin.isatty():
        raise CommandError("nothing was changed", remedy="consent with --yes")
    try:
        answer = input(f"{question} [y/N] ")
    except EOFError:
        answer = ""
    if answer.strip().lower() not in ("y", "yes"):
        raise CommandError("nothing was changed")
