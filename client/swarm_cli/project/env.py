"""`swarm env`: the variables that the cluster keeps for a project. No output has a value."""

from __future__ import annotations

import argparse
import getpass
import os
import re
import sys
from functools import partial

from swarm_agent.model import limits
from swarm_cli.arguments import Commands, add_format, add_group, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.compose.env_import import imported
from swarm_client.compose.finding import working_folder
from swarm_client.deploy.rollout.lock import this_user
from swarm_client.resources.stack_variables import (
    Changes,
    Stored,
    apply_changes,
    list_variables,
    plan_changes,
    read_variables,
)

from .files import name_elsewhere, project_folder, read_file
from .known import check_name
from .stack import Stack, moment

_NAME = re.compile(r"[\w.\[\]-]+")


def add_commands(commands: Commands) -> None:
    verbs = add_group(commands, "env", "keep the project's variables in the cluster")
    setting = add_verb(verbs, "set", set_variables, "store variables")
    setting.add_argument(
        "entries", metavar="NAME[=VALUE]", nargs="+", help="without a value, ask for it or read a pipe"
    )
    importing = add_verb(verbs, "import", import_variables, "store the variables of an env file")
    source = importing.add_mutually_exclusive_group(required=True)
    source.add_argument("file", metavar="FILE", nargs="?", help="an env file; - is standard input")
    source.add_argument("--from", dest="source", metavar="STACK", help="copy the variables of another stack")
    importing.add_argument("--raw", action="store_true", help="quotes, $ and # are parts of the values")
    for parser in (setting, importing):
        parser.add_argument("--force", action="store_true", help="replace values that came from another file")
        parser.add_argument("--for", dest="target", metavar="ENV_FILE", help="the env_file that they stand in for")
        parser.add_argument("--allow-empty", action="store_true", help="accept an empty value")
    listing = add_verb(verbs, "ls", list_names, "list the stored variables, without their values")
    listing.add_argument("--all", dest="is_all", action="store_true", help="those of all stacks")
    add_format(listing)
    removing = add_verb(verbs, "rm", remove_variables, "delete stored variables")
    removing.add_argument("names", metavar="NAME", nargs="*", help="the variables")
    add = partial(removing.add_argument, action="store_true")
    add("--all", dest="is_all", help="all variables of the stack")
    add("-y", "--yes", help="do not ask before --all")
    for parser in (setting, importing, removing):
        parser.add_argument("--dry-run", action="store_true", help="print the changes and make none")


def set_variables(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Store variables for the project's stack. The next deployment uses them.

    A NAME alone takes its value from a prompt, or else every byte of standard input. Use that for passwords: a command
    line stays in the shell's history.
    """
    entries = [entry.partition("=") for entry in options.entries]
    asked = [name for name, sign, _value in entries if not sign]
    if not all(_NAME.fullmatch(name) for name, _sign, _value in entries) or (asked and len(entries) > 1):
        raise ClientError("give NAME=VALUE for each variable, or one NAME alone")  # a word may be a misplaced value
    names = [name for name, _sign, _value in entries]
    if twice := sorted({name for name in names if names.count(name) > 1}):
        raise ClientError(f"{', '.join(twice)} is given twice; nothing was changed")
    stack = Stack(session)
    values = {name: value if sign else _ask(name, options.allow_empty, output) for name, sign, value in entries}
    files = [os.path.normpath(options.target)] if options.target else []
    changes = plan_changes(read_variables(stack.client, stack.name), {it: Stored(values[it], files) for it in values})
    changes.require_consent(options.allow_empty, options.force)
    _store(session, stack, changes)


def _ask(name: str, allow_empty: bool, output: Output) -> str:
    if sys.stdin.isatty():
        value = _prompt(name)
    else:
        data = sys.stdin.buffer.read(limits.VARIABLE_VALUE.most + 1)
        if len(data) > limits.VARIABLE_VALUE.most:
            raise ClientError(f"the value of {name} is over the limit of {limits.VARIABLE_VALUE.most:,} bytes")
        value = data.decode(errors="surrogateescape")
    if not value.strip() and not allow_empty:
        raise ClientError(f"the value of {name} is empty", remedy="check its source, or use --allow-empty")
    if value.endswith("\n") and value.count("\n") == 1:
        output.warn([f"the value of {name} ends with a line break, which is kept; printf adds none, but echo does"])
    return value


def _prompt(name: str) -> str:
    """The second prompt catches a typing error, and a pasted value that has several lines."""
    try:
        value = getpass.getpass(f"Value of {name}: ")
        if getpass.getpass("Once more: ") == value:
            return value
    except EOFError:
        raise ClientError("no value was given") from None
    raise ClientError("the two values differ", remedy="give a value with several lines through a pipe")


def import_variables(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Store the variables of an env file, as Compose reads them. Other stored variables stay.

    They also stand in for that file, where a service names it under env_file.
    """
    if options.source and (options.raw or options.target):
        raise ClientError("--raw and --for are about a file, so they do not go with --from")
    wanted = {} if options.source else _from_file(options, output)
    stack = Stack(session)
    wanted = wanted or read_variables(stack.client, options.source)
    if not wanted:
        raise ClientError(f"stack {options.source} has no stored variables", remedy="see `swarm env ls --all`")
    present = read_variables(stack.client, stack.name)
    changes = plan_changes(present, wanted)
    changes.require_consent(options.allow_empty, options.force)
    _store(session, stack, changes)
    files = {file for variable in wanted.values() for file in variable.files}
    if left := [name for name, it in present.items() if name not in wanted and files.intersection(it.files)]:
        output.warn([f"{', '.join(left)} is no longer in the file, but stays stored; `swarm env rm NAME` deletes it"])
    if not options.project_name and name_elsewhere(options) != stack.name:
        output.warn(
            [f"the stack's name comes from a variable, so other machines must name it: --project-name {stack.name}"]
        )


def _from_file(options: argparse.Namespace, output: Output) -> dict[str, Stored]:
    warnings: list[str] = []
    shown = "standard input" if options.file == "-" else options.file
    values = imported(read_file(options, options.file), shown, options.raw, warnings)
    output.warn(warnings)
    path = os.path.normpath(os.path.join(working_folder(), options.file))
    is_pipe = options.file == "-" or os.path.dirname(path) in ("/dev", "/dev/fd", "/proc/self/fd")
    files = [] if is_pipe else [os.path.relpath(path, project_folder(options))]
    return {
        name: Stored(value, [os.path.normpath(options.target)] if options.target else files)
        for name, value in values.items()
    }


def list_names(session: Session, output: Output, is_all: bool, form: str) -> None:
    """List the stored variables: who has set each, when, and from which file."""
    stack = None if is_all else Stack(session)
    entries = list_variables(session.client, stack.name if stack else "")
    if stack and not entries:
        check_name(session, stack)
    if form == "json":
        output.json([{key: it[key] for key in ("Stack", "Name", "UpdatedAt", "User", "Files")} for it in entries])
    elif entries:
        first = 1 if stack else 0
        rows = [
            (
                it["Stack"],
                it["Name"],
                f"{moment(it['UpdatedAt']).astimezone():%Y-%m-%d %H:%M %Z}",
                it["User"],
                ", ".join(it["Files"]),
            )
            for it in entries
        ]
        output.table(("STACK", "NAME", "SET", "BY", "FILES")[first:], (row[first:] for row in rows))
    else:
        output.aside(f"No variable is stored for {stack or 'any stack'}")


def remove_variables(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Delete stored variables. Running services and the history keep the values that they have."""
    if bool(options.names) == options.is_all:
        raise ClientError("name the variables, or give --all")
    stack = Stack(session)
    present = read_variables(stack.client, stack.name)
    if unknown := [name.partition("=")[0] + "=…" * ("=" in name) for name in options.names if name not in present]:
        raise ClientError(f"{stack} has no variable {', '.join(unknown)}; nothing was changed")
    if options.is_all and present:
        output.confirm(f"Delete all {len(present)} variables of {stack}?", options.yes or options.dry_run)
    _store(session, stack, plan_changes(present, {}, options.names or present))


def _store(session: Session, stack: Stack, changes: Changes) -> None:
    options, output = session.options, session.output
    if options.project_name:
        check_name(session, stack, may_be_absent=True)
    apply_changes(stack.client, stack.name, changes, this_user(), options.dry_run)
    lines = [f"{'+' if name in changes.added else '~'} {name}" for name in changes.written]
    lines += [f"- {name}" for name in changes.removed]
    output.heading(f"Variables of {stack}")
    output.diff(lines or ["  no changes"])
    output.warn(changes.warnings)
    if lines:
        output.line(
            "Nothing was changed." if options.dry_run else "The services get this with the next `swarm deploy`."
        )
