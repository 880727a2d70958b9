"""`swarm exec`: a command in a running task on any host."""

from __future__ import annotations

import argparse
import contextlib
import os
from collections.abc import Callable
from functools import partial

from swarm_cli.arguments import Commands, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.answers import Json
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.polling import poll_until, retry_request
from swarm_client.api.schema import Service, Task
from swarm_client.resources.backup_jobs import Jobs
from swarm_client.transport.streams import open_stream

from . import attach
from .stack import Stack

GRACE = 5.0  # seconds for an interrupted command to end, and for the engine to learn an exit code
PAUSE = 30.0  # seconds to wait for a container that a backup has paused


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "exec", execute, "run a command in a running task")
    parser.add_argument("--privileged", action="store_true", help="give the command all capabilities")
    purpose = 'run it in a temporary copy of the service on a backup: an id, "latest", or a time such as "yesterday"'
    parser.add_argument("--backup", dest="snapshot", metavar="BACKUP", help=purpose)
    attach.add_arguments(parser)


def execute(session: Session, options: argparse.Namespace, output: Output) -> int:
    """Run a command in a task of a service, and exit with the command's code.

    swarm exec web ./manage.py createsuperuser
    swarm exec db pg_dump -U postgres > dump.sql
    swarm exec --backup yesterday db pg_dump -U postgres --table orders > orders.sql

    With --backup, the service starts on that backup, without a network. The copy is removed when the command ends.
    """
    if not options.command:
        raise ClientError(f"name a command, as in: swarm exec {options.service} sh")
    if options.snapshot and (options.detach or options.privileged):
        raise ClientError("--backup does not work with --detach or --privileged")
    request, stack = _request(options), Stack(session)
    [service], client, path = stack.services([options.service], runs=True), stack.client, stack.manager.socket
    if options.snapshot:
        return _run_on_backup(stack, service, request, options, output)
    task = stack.running_task(service, options.index)
    output.aside(f"In {stack.label(service, task)} on {stack.host(task)}, {stack}")
    create = partial(client.post, f"/containers/{task['ID']}/exec", request)
    id_ = retry_request(create, lambda error: "is paused" in error.reason, PAUSE)["Id"]
    if options.detach:
        client.post(f"/exec/{id_}/start", {"Detach": True})
        return 0
    with contextlib.closing(attach.Witness(path, task["ID"])) as witness:
        try:
            return _run_attached(stack, id_, request["Tty"], witness.confirm)
        except BaseException:
            _interrupt(client, task, id_, output)
            raise


def _run_on_backup(stack: Stack, service: Service, command: Json, options: argparse.Namespace, output: Output) -> int:
    from . import backup_copy  # it loads the agent's model, which other commands need not wait for

    slot = options.index or 1
    backups = backup_copy.choose_backups(Jobs(stack.client, tell=output.aside), service, slot, options.snapshot)
    request = {"Snapshots": {name: backup.id for name, backup in backups.items()}, "Slot": slot, "Command": command}
    copy = backup_copy.BackupCopy(stack.manager.socket, service["ID"], request, output.aside)
    with contextlib.closing(copy):
        output.aside(f"In a temporary copy of {stack.short(service)}, {stack}. Changes in it are discarded.")
        return _run_attached(stack, copy.exec_id, command["Tty"], copy.confirm)


def _run_attached(stack: Stack, id_: str, terminal: bool, confirm: Callable[[], None]) -> int:
    """Start an exec, and return its exit code. `confirm` raises if the way to its container has broken."""
    marking = attach.ask_for_end_mark(stack.client, terminal)
    stream = open_stream(stack.manager.socket, "POST", f"/exec/{id_}/start", {"Tty": terminal}, **marking)
    resize = partial(stack.client.post, f"/exec/{id_}/resize")
    attach.carry(stream, terminal, resize, lambda: _exit_code(stack.client, id_) != 0, has_end_mark=bool(marking))
    confirm()
    code = None
    with contextlib.suppress(ClientError):
        code = _exit_code(stack.client, id_)
    confirm()
    if code is None:
        raise ClientError(attach.LOST)
    return code


def _request(options: argparse.Namespace) -> Json:
    terminal = attach.wants_terminal(options)
    return {
        **dict.fromkeys(("AttachStdin", "AttachStdout", "AttachStderr"), not options.detach),
        **({"ConsoleSize": list(reversed(os.get_terminal_size(1)))} if terminal else {}),
        "Tty": terminal,
        "Cmd": options.command,
        "Env": attach.variables(options),
        "User": options.user,
        "WorkingDir": options.workdir,
        "Privileged": options.privileged,
    }


def _exit_code(client: Client, id_: str) -> int | None:
    found = poll_until(lambda: client.get(f"/exec/{id_}/json"), lambda it: not it["Running"], GRACE, 0.1)
    return None if found["Running"] else found["ExitCode"]


def _interrupt(client: Client, task: Task, id_: str, output: Output) -> None:
    """The engine would let the command run on."""
    path = f"/swarm-agent/v1/nodes/{task['NodeID']}/execs/{id_}/interrupt"
    try:
        client.post(path)
        if _exit_code(client, id_) is None:
            client.post(path, kill=True)
    except ClientError:
        output.warn(["the command may still run in the task"])
