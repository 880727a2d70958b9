"""`swarm run`: a command in a new task, which the cluster makes from a deployed service."""

from __future__ import annotations

import argparse
import contextlib
import shlex
import threading
from dataclasses import dataclass
from functools import partial

from swarm_cli.arguments import Commands, add_allow, add_needless, add_timeout, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.answers import Json
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.objects import list_tasks
from swarm_client.api.polling import poll
from swarm_client.api.schema import Task
from swarm_client.transport.streams import open_stream

from . import attach
from .files import has_files
from .stack import Stack

RUNS = "/swarm-agent/v1/runs"
RENEWAL, POLL = 10.0, 0.1  # seconds
_ENDED = ("complete", "failed", "rejected", "shutdown", "orphaned")


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "run", run, "run a command in a new task of a service")
    add = parser.add_argument
    add("--entrypoint", type=shlex.split, metavar="COMMAND", help="override the service's entrypoint")
    add(
        "--share-volumes",
        action="store_true",
        help="allow writes to managed volumes while the service's own task uses them",
    )
    add_needless(parser, "--rm", "--no-deps")
    add("-p", "--publish", type=_no_ports, help=argparse.SUPPRESS)
    add_allow(parser)
    add_timeout(parser, "the task to start")
    attach.add_arguments(parser)


def _no_ports(_text: str) -> None:
    raise argparse.ArgumentTypeError("`swarm run` cannot publish ports; for a project's name, put -p before `run`")


def run(session: Session, options: argparse.Namespace, output: Output) -> int:
    """Run a command with the deployed image, variables, secrets, networks and volumes of a service.

    A service under a profile need not be deployed: the command then reads the files, and builds its image.
    The task gets no traffic, and is removed afterwards. `swarm run` exits with the command's exit code.
    """
    request, stack = _request(options), Stack(session)
    client, subject = stack.client, _choose_service(session, stack, options.service)
    output.aside(f"In a new task of {options.service.replace('.', '-')}, {stack}")
    created = client.post(RUNS, {**request, **subject})
    output.warn(f"{text}; use `swarm exec` or --share-volumes to write" for text in created["Warnings"])
    job, over = _Job(client, created["ID"], options.timeout, output), threading.Event()
    threading.Thread(target=job.renew_until, args=(over,), daemon=True).start()
    session.callback(over.set)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(job.remove)
        task_id = job.reach("ready")["ID"]
        if not options.detach:
            return _attend(job, stack.manager.socket, task_id, request["TTY"])
        job.start()
        cleanup.pop_all()
    output.line(created["Name"].removeprefix(f"{stack.name}_"))
    return 0


def _choose_service(session: Session, stack: Stack, name: str) -> Json:
    """Return the fields of the request that name a deployed service, or that describe a tool under a profile."""
    deployed = set(map(stack.short, stack.services()))
    if name.replace(".", "-") not in deployed and has_files(session.options):
        from .tools import request_tool  # it is slow to load, and few runs need it

        if tool := request_tool(session, name, deployed):
            return tool
    return {"Service": stack.services([name])[0]["ID"]}


def _request(options: argparse.Namespace) -> Json:
    return {
        "Slot": options.index or 1,
        "Entrypoint": options.entrypoint,
        "Args": options.command,
        "Env": attach.variables(options),
        "User": options.user,
        "Dir": options.workdir,
        "TTY": attach.wants_terminal(options),
        "Stdin": not options.detach,
        "Detach": options.detach,
        "ShareVolumes": options.share_volumes,
    }


def _attend(job: _Job, path: str, task_id: str, terminal: bool) -> int:
    container, marking = f"/containers/{task_id}", attach.ask_for_end_mark(job.client, terminal)
    with contextlib.closing(attach.Witness(path, task_id)) as witness:
        stream = open_stream(path, "POST", f"{container}/attach", {}, stream=1, stdin=1, stdout=1, stderr=1, **marking)
        job.start()
        try:
            attach.carry(stream, terminal, partial(job.client.post, f"{container}/resize"), has_end_mark=bool(marking))
        except KeyboardInterrupt:
            with contextlib.suppress(ClientError):
                job.client.post(f"{container}/kill", signal="INT")
            raise
        witness.confirm()
        task = job.reach("complete")
        witness.confirm()
    return task["Status"].get("ContainerStatus", {}).get("ExitCode", 0)


@dataclass
class _Job:
    client: Client
    id: str
    timeout: int
    output: Output

    def renew_until(self, over: threading.Event) -> None:
        while not over.wait(RENEWAL):
            with contextlib.suppress(ClientError):
                self.client.post(f"{RUNS}/{self.id}/renew")

    def start(self) -> None:
        self.client.post(f"{RUNS}/{self.id}/start")
        self.reach("starting", "running", "complete")

    def reach(self, *states: str) -> Task:
        """Wait for one of these states, or for the command's own failure. Raises ClientError for any other end."""
        told = ""
        for waited in poll(self.timeout, POLL):
            task = next(iter(list_tasks(self.client, filters={"service": {self.id: True}})), Task())
            status = task.get("Status", {})
            state, error = status.get("State") or "new", status.get("Err", "")
            if state in states or (state == "failed" and "non-zero exit" in error):
                return task
            if state in _ENDED or task.get("DesiredState") in ("shutdown", "remove"):
                raise ClientError(
                    error or "the cluster has stopped the task, because its host or its volume is leaving"
                )
            error = error or ("another task uses its volume" if task.get("DesiredState") == state == "ready" else "")
            if waited > 2 and error not in ("", told):
                self.output.aside(told := error)
        raise ClientError(f"the task is {state} after {self.timeout} s: {error}".removesuffix(": "))

    def remove(self) -> None:
        try:
            self.client.delete(f"/services/{self.id}")
        except ClientError as error:
            if error.status != 404:
                self.output.warn(["cannot remove the task now; the cluster will remove it in a minute"])
