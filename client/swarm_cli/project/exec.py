"""`swarm exec`: a command in a running task on any host."""

from __future__ import annotations

import argparse
import contextlib
import os
from functools import partial

from swarm_cli.arguments import Commands, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.answers import Json
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.polling import poll
from swarm_client.transport.streams import open_stream

from . import attach
from .stack import Stack

GRACE = 5.0  # seconds for an interrupted command to end, and for the engine to learn an exit code


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "exec", execute, "run a command in a running task")
    parser.add_argument("--privileged", action="store_true", help="give the command all capabilities")
    attach.add_arguments(parser)


def execute(session: Session, options: argparse.Namespace, output: Output) -> int:
    """Run a command in a task of a service, and exit with the command's code.

    swarm exec web ./manage.py createsuperuser
    swarm exec db pg_dump -U postgres > dump.sql
    """
    if not options.command:
        raise ClientError(f"name a command, as in: swarm exec {options.service} sh")
    request, stack = _request(options), Stack(session)
    [service], client, path = stack.services([options.service], runs=True), stack.client, stack.manager.socket
    task = stack.running_task(service, options.index)
    output.aside(f"In {stack.label(service, task)} on {stack.host(task)}, {stack}")
    id_ = client.post(f"/containers/{task['ID']}/exec", request)["Id"]
    if options.detach:
        client.post(f"/exec/{id_}/start", {"Detach": True})
        return 0
    with contextlib.closing(attach.Witness(path, task["ID"])) as witness:
        try:
            stream = open_stream(path, "POST", f"/exec/{id_}/start", {"Tty": request["Tty"]})
            attach.carry(stream, request["Tty"], partial(client.post, f"/exec/{id_}/resize"))
            witness.confirm()
            code = None
            with contextlib.suppress(ClientError):
                code = _exit_code(client, id_)
            witness.confirm()
            if code is None:
                raise ClientError(attach.LOST)
        except BaseException:
            _interrupt(client, task, id_, output)
            raise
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
    for _waited in poll(GRACE, 0.1):
        if not (found := client.get(f"/exec/{id_}/json"))["Running"]:
            break
    return None if found["Running"] else found["ExitCode"]


def _interrupt(client: Client, task: Json, id_: str, output: Output) -> None:
    """The engine would let the command run on."""
    path = f"/swarm-agent/v1/nodes/{task['NodeID']}/execs/{id_}/interrupt"
    try:
        client.post(path)
        if _exit_code(client, id_) is None:
            client.post(path, kill=True)
    except ClientError:
        output.warn(["the command may still run in the task"])
