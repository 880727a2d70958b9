"""`swarm env`: the variables that the cluster keeps for a project. No output has a value."""

from __future__ import annotations

import argparse
import getpass
import os
import re
import sys

from swarm_agent.model import limits
from swarm_cli.arguments import Commands, add_format, add_group, add_verb, positive
from swarm_cli.output import Output
from swarm_cli.questions import add_yes, ask_on_terminal
from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.errors import ClientError
from swarm_client.compose.env_import import read_imported_values
from swarm_client.compose.finding import find_working_folder
from swarm_client.resources import variable_history
from swarm_client.resources.origins import identify_user
from swarm_client.resources.stack_variables import (
    Changes,
    Stored,
    Variables,
    apply_changes,
    list_variables,
    plan_changes,
    read_variables,
)

from .files import name_elsewhere, project_folder, read_file
from .known import check_name
from .stack import Stack, format_local_time

_NAME = re.compile(r"[\w.\[\]-]+")


def add_commands(commands: Commands) -> None:
    verbs = add_group(commands, "env", "keep the project's variables in the cluster")
    setting = add_verb(verbs, "set", set_variables, "store variables")
    setting.add_argument(
        "entries",
        metavar="NAME[=VALUE]",
        nargs="+",
        help="with NAME alone, the value is read from a prompt or standard input",
    )
    importing = add_verb(verbs, "import", import_variables, "store the variables of an env file")
    source = importing.add_mutually_exclusive_group(required=True)
    source.add_argument("file", metavar="FILE", nargs="?", help="an env file; - is standard input")
    source.add_argument("--from", dest="source", metavar="STACK", help="copy the variables of another stack")
    importing.add_argument("--raw", action="store_true", help="read values literally, including quotes, $ and #")
    for parser in (setting, importing):
        parser.add_argument("--force", action="store_true", help="replace values that came from another file")
        parser.add_argument(
            "--for",
            dest="target",
            metavar="ENV_FILE",
            help="use the variables in place of this env_file of the compose file",
        )
        parser.add_argument("--allow-empty", action="store_true", help="accept an empty value")
    listing = add_verb(verbs, "ls", list_names, "list the stored variables, without their values")
    listing.add_argument("--all", dest="is_all", action="store_true", help="list the variables of all stacks")
    add_format(listing)
    removing = add_verb(verbs, "rm", remove_variables, "delete stored variables")
    removing.add_argument("names", metavar="NAME", nargs="*", help="the variables")
    history = add_verb(verbs, "history", list_history, "list who changed which variable, and when")
    add_format(history)
    restoring = add_verb(verbs, "restore", restore_variables, "restore earlier values")
    restoring.add_argument("--change", type=positive, metavar="N", help="the change to undo (default: the last)")
    purging = add_verb(verbs, "purge", purge_history, "delete earlier values, such as a leaked password")
    for parser in (history, restoring, purging):
        parser.add_argument("names", metavar="NAME", nargs="*", help="only these variables")
    for parser in (removing, purging):
        parser.add_argument("--all", dest="is_all", action="store_true", help="all variables of the stack")
    for parser in (setting, importing, removing, restoring, purging):
        add_yes(parser)
        parser.add_argument("--dry-run", action="store_true", help="print the changes without applying them")


def set_variables(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Store variables for the project's stack. The next deployment uses them.

    With NAME alone, the value is read from a prompt, or unchanged from standard input.
    Use that form for passwords, because a command line stays in the shell's history.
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
    present = read_variables(stack.client, stack.name)
    changes = plan_changes(present, {it: Stored(values[it], files) for it in values})
    changes.require_consent(options.allow_empty, options.force)
    _store(session, stack, present, changes)


def _ask(name: str, allow_empty: bool, output: Output) -> str:
    if sys.stdin.isatty():
        value = _prompt(name)
    else:
        data = sys.stdin.buffer.read(limits.VARIABLE_VALUE.most + 1)
        if len(data) > limits.VARIABLE_VALUE.most:
            raise ClientError(f"the value of {name} is over the limit of {limits.VARIABLE_VALUE.most:,} bytes")
        value = data.decode(errors="surrogateescape")
    if not value.strip() and not allow_empty:
        raise ClientError(
            f"the value of {name} is empty", remedy="check the file or command that supplies it, or use --allow-empty"
        )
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

    If a service lists that file under env_file, the stored variables are used in place of the file.
    """
    if options.source and (options.raw or options.target):
        raise ClientError("--raw and --for apply only to a file, so they cannot be combined with --from")
    wanted = {} if options.source else _from_file(options, output)
    stack = Stack(session)
    wanted = wanted or read_variables(stack.client, options.source)
    if not wanted:
        raise ClientError(f"stack {options.source} has no stored variables", remedy="see `swarm env ls --all`")
    present = read_variables(stack.client, stack.name)
    changes = plan_changes(present, wanted)
    changes.require_consent(options.allow_empty, options.force)
    _store(session, stack, present, changes)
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
    values = read_imported_values(read_file(options, options.file), shown, options.raw, warnings)
    output.warn(warnings)
    path = os.path.normpath(os.path.join(find_working_folder(), options.file))
    is_pipe = options.file == "-" or os.path.dirname(path) in ("/dev", "/dev/fd", "/proc/self/fd")
    files = [] if is_pipe else [os.path.relpath(path, project_folder(options))]
    env_files = [os.path.normpath(options.target)] if options.target else files
    return {name: Stored(value, env_files) for name, value in values.items()}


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
            (it["Stack"], it["Name"], format_local_time(it["UpdatedAt"]), it["User"], ", ".join(it["Files"]))
            for it in entries
        ]
        output.table(("STACK", "NAME", "SET", "BY", "FILES")[first:], (row[first:] for row in rows))
        if expiry := entries[0].get("ExpiresAt"):
            output.aside(f"The stack is gone. They expire after {format_local_time(expiry)}, unless you set a new one.")
    else:
        output.aside(f"No variable is stored for {stack or 'any stack'}")


def remove_variables(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Delete stored variables. Running services keep their values, and `swarm env restore` undoes the deletion."""
    if bool(options.names) == options.is_all:
        raise ClientError("name the variables, or give --all")
    stack = Stack(session)
    present = read_variables(stack.client, stack.name)
    if unknown := [name.partition("=")[0] + "=…" * ("=" in name) for name in options.names if name not in present]:
        raise ClientError(f"{stack} has no variable {', '.join(unknown)}; nothing was changed")
    if options.is_all and present:
        output.confirm(f"Delete all {len(present)} variables of {stack}?", options.yes or options.dry_run)
    _store(session, stack, present, plan_changes(present, {}, options.names or present), has_asked=options.is_all)


def list_history(session: Session, output: Output, names: list[str], form: str) -> None:
    """List the last ten changes of each variable, oldest first. Values are not shown."""
    stack = Stack(session)
    records = variable_history.select_records(variable_history.read_history(stack.client, stack.name), names)
    if not records:
        check_name(session, stack)
    if form == "json":
        summaries = [it.summarize() for it in records]
        output.json([{key.title().replace("_", ""): value for key, value in it.items()} for it in summaries])
    elif records:
        rows = []
        for it in records:
            earlier = f"set {format_local_time(it.set_at)} by {it.set_by}" if it.has_value else "purged" * it.purged
            rows.append((str(it.change), format_local_time(it.created_at), it.user, it.action, it.name, earlier))
        output.table(("CHANGE", "TIME", "BY", "ACTION", "NAME", "EARLIER VALUE"), rows)
    else:
        output.aside(f"No change of a variable is recorded for {stack}")


def restore_variables(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Undo a change: replaced and deleted variables get their earlier values, and added ones are deleted.

    swarm env restore                  undo the last change, such as a whole import
    swarm env restore --change 7       undo change 7 of `swarm env history`
    swarm env restore DB_PASSWORD      give one variable its previous value
    """
    stack = Stack(session)
    records = variable_history.read_history(stack.client, stack.name, with_values=True)
    chosen = variable_history.choose_records(records, options.names, options.change)
    for record in {it.change: it for it in chosen}.values():
        output.line(f"Undoing change {record.change} ({format_local_time(record.created_at)}, {record.user})")
    present = read_variables(stack.client, stack.name)
    changes = variable_history.plan_restore(present, records, chosen)
    output.warn(changes.warnings)
    _store(session, stack, present, changes)


def purge_history(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Permanently delete earlier values of variables. Current values stay, so replace a leaked value first."""
    if bool(options.names) == options.is_all:
        raise ClientError("name the variables, or give --all")
    stack = Stack(session)
    caller.require_administrator(stack.client, "`swarm env purge`")
    records = variable_history.select_records(variable_history.read_history(stack.client, stack.name), options.names)
    if not records:
        check_name(session, stack)
    names = variable_history.find_purgeable(records)
    subject = f"the earlier values of {', '.join(names)} in {stack}"
    if not names:
        output.line("There is no earlier value to delete. The current values stay.")
    elif options.dry_run:
        output.line(f"This would delete {subject}. Nothing was changed.")
    else:
        ask_on_terminal(f"Delete {subject} permanently?", options.yes)
        variable_history.purge_values(stack.client, stack.name, names)
        output.line(f"Deleted {subject}.")
        output.line("The current values stay. Services, kept deployments and state backups keep their own copies.")


def _describe_losses(present: Variables, changes: Changes) -> str:
    """Say which values the changes replace or delete; "" if they only add."""
    replaced = [name for name, new in changes.written.items() if present.get(name, new).value != new.value]
    groups = {"replaces": replaced, "deletes": changes.removed}
    return " and ".join(f"{action} {', '.join(names)}" for action, names in groups.items() if names)


def _store(session: Session, stack: Stack, present: Variables, changes: Changes, has_asked: bool = False) -> None:
    options, output = session.options, session.output
    if options.project_name:
        check_name(session, stack, may_be_absent=True)
    losses = "" if options.dry_run else _describe_losses(present, changes)
    if losses and not has_asked:
        ask_on_terminal(f"This {losses} in {stack}. Continue?", options.yes)
    apply_changes(stack.client, stack.name, changes, identify_user(), options.dry_run)
    lines = [f"{'+' if name in changes.added else '~'} {name}" for name in changes.written]
    lines += [f"- {name}" for name in changes.removed]
    output.heading(f"Variables of {stack}")
    output.diff(lines or ["  no changes"])
    output.warn(changes.warnings)
    if losses:
        output.line("The earlier values are kept; `swarm env restore` brings them back.")
    if lines:
        output.line(
            "Nothing was changed." if options.dry_run else "The services get this with the next `swarm deploy`."
        )
