"""`swarm cp`: copies files between this machine and a task on any host. The docker CLI packs and unpacks them."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Callable
from functools import partial

from swarm_cli.arguments import Commands, add_verb, positive
from swarm_cli.docker_cli import run_docker
from swarm_cli.output import Output
from swarm_cli.questions import add_yes, ask_on_terminal, is_attended
from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.errors import ApiError, ClientError
from swarm_client.api.schema import Task

from .cp_mounts import check_source, check_target
from .stack import Stack

_IN_TASK = re.compile(r"(?P<service>\w[\w.-]*):(?P<path>.*)", re.DOTALL)


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "cp", copy, "copy files from or to a service's tasks")
    parser.add_argument("source", metavar="SOURCE", help="SERVICE:PATH, or a path on this machine")
    parser.add_argument(
        "target", metavar="TARGET", help="a path on this machine, or SERVICE:PATH; - means a tar stream"
    )
    parser.add_argument("--index", type=positive, metavar="N", help="only this replica")
    parser.add_argument(
        "-a", "--archive", action="store_true", help="as in docker cp: the task's user owns the copied files"
    )
    parser.add_argument("-L", "--follow-link", action="store_true", help="follow a symbolic link in SOURCE")
    add_yes(parser)


def copy(session: Session, options: argparse.Namespace, output: Output) -> int:
    """Copy from the first replica of a service, or to all running replicas.

    Copied files are lost when the task is replaced, unless they are in a volume.

    swarm cp web:/app/report.csv .
    swarm cp ./logo.png web:/app/uploads/
    """
    source, target = _IN_TASK.fullmatch(options.source), _IN_TASK.fullmatch(options.target)
    remote = source or target
    if remote is None:
        raise ClientError("one side must be SERVICE:PATH", remedy="try `swarm cp web:/app/report.csv .`")
    if source and target:
        remedy = "copy to this machine first, or begin a local path that has a colon with ./"
        raise ClientError("only one side can be SERVICE:PATH", remedy=remedy)
    if not remote["path"]:
        raise ClientError(f"{remote[0]} lacks a path", remedy=f"write one after the colon, as in {remote[0]}/tmp")
    stack = Stack(session)
    if stack.manager.uses_key:
        remedy = "use a pipe, as in `swarm exec SERVICE cat PATH > FILE`"
        caller.require_administrator(stack.client, "`swarm cp`", remedy)
    [service] = stack.services([remote["service"]], runs=True)
    tasks = [stack.running_task(service, options.index)]
    if target and not options.index:
        tasks = stack.list_running_tasks(service) or tasks
    if options.source == "-" and len(tasks) > 1:
        raise ClientError("standard input can go to only one replica", remedy="choose it with --index")
    lacking = check_source(tasks[0], remote["path"]) if source else []
    for task in tasks if target else ():
        output.warn(check_target(task, options.source, remote["path"]))
    if is_attended() and not options.yes and "-" not in (options.source, options.target):
        if target:
            existing = _find_overwritten(options.source, remote["path"], partial(_exists_in_tasks, stack, tasks))
        else:
            existing = _find_overwritten(remote["path"], options.target, os.path.lexists)
        where = f"in {remote['service']} of {stack}" if target else "on this machine"
        ask_on_terminal(f"{existing} exists {where}. Overwrite files of the same name?", yes=not existing)
    flags = [*["--archive"] * options.archive, *["--follow-link"] * options.follow_link]
    codes = []
    for task in tasks:
        output.aside(f"{'To' if target else 'From'} {stack.label(service, task)} on {stack.host(task)}, {stack}")
        inside = f"{task['ID']}:{remote['path']}"
        sides = [options.source, inside] if target else [inside, options.target]
        code = run_docker(stack.manager, ["cp", *flags, "--", *sides])
        codes.append((stack.label(service, task), code))  # during an update, two tasks have one name
        if lacking and not code:
            raise ClientError("\n".join(lacking), remedy="get them with `swarm exec SERVICE tar -c PATH > FILE`")
        if code > 128 or len(tasks) == 1:  # a signal has ended it, or the CLI has said all
            return code
    if failed := [name for name, code in codes if code]:
        reached = ", ".join(name for name, code in codes if not code)
        raise ClientError(f"the copy failed for {', '.join(failed)}; it succeeded for {reached or 'no replica'}")
    return 0


def _find_overwritten(source: str, target: str, exists: Callable[[str], bool]) -> str:
    """Return the path that the copy would write to, if it exists already; else ""."""
    if exists(f"{target}/."):  # a folder
        target = os.path.join(target, os.path.basename(source.rstrip("/")))
    return target if exists(target) else ""


def _exists_in_tasks(stack: Stack, tasks: list[Task], path: str) -> bool:
    for task in tasks:
        try:
            stack.client.call("HEAD", f"/containers/{task['ID']}/archive", {"path": path})
        except ApiError:
            continue
        return True
    return False
