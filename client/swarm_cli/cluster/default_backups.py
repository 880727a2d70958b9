"""Default backups: each managed volume without backup labels gets a nightly backup and a weekly proof.

    swarm backup on --timezone Europe/Berlin
    swarm backup status

The hosts keep the backups, in the repository `cluster`. `swarm volume` lists, makes and restores one volume's."""

from __future__ import annotations

from pathlib import Path

from rich.console import Console

from swarm_cli.questions import add_yes, ask_on_terminal
from swarm_cli.table import TextTable
from swarm_cli.verbs import Commands, add_json, add_verb
from swarm_client.api.client import Client
from swarm_client.api.objects import inspect_cluster
from swarm_client.api.schema import DefaultBackupsReport
from swarm_client.operations import default_backups
from swarm_client.rules.words import format_size

from .password_files import make_password, parse_file_name, read_text, write_password


def add_commands(commands: Commands) -> None:
    group = add_verb(commands, "backup", status, "back up all volumes each night, with one password")
    group.description = __doc__
    group.set_defaults(as_json=False)
    actions = group.add_subparsers(metavar="COMMAND")
    parser = add_verb(actions, "on", on, "turn default backups on, or change their settings")
    parser.add_argument(
        "--password-file",
        type=parse_file_name,
        metavar="FILE",
        help="the password; the first time, a missing file gets a new one (default: ~/swarm-backups-CLUSTER.key)",
    )
    parser.add_argument(
        "--keep", help="retention rules, as in the label swarm.backup.keep (at first: daily=7,weekly=4)"
    )
    parser.add_argument("--timezone", metavar="ZONE", help="the backups run from 1:00 to 5:00 there (at first: UTC)")
    parser.add_argument(
        "--dry-run", action="store_true", help="show the volumes and the disk space, and change nothing"
    )
    add_yes(parser)
    add_json(add_verb(actions, "status", status, "show which volumes get default backups"))
    add_yes(add_verb(actions, "off", off, "turn default backups off"))


def on(
    client: Client,
    console: Console,
    password_file: Path | None,
    keep: str | None,
    timezone: str | None,
    dry_run: bool,
    yes: bool,
) -> None:
    """Show the volumes and the disk space that their backups need, ask, and turn default backups on.

    No task restarts. Keep a copy of the password outside the cluster."""
    is_first = not default_backups.read_status(client)["PasswordSecret"]
    if is_first and password_file is None:
        password_file = Path.home() / f"swarm-backups-{inspect_cluster(client)['ID'][:12]}.key"
    is_new = is_first and password_file is not None and str(password_file) != "-" and not password_file.exists()
    password = make_password() if is_new else read_text(str(password_file)) if password_file else ""
    plan = default_backups.turn_on(client, password, keep or "", timezone or "", dry_run=True)
    _show_volumes(console, plan)
    lines, warnings = default_backups.describe_space(client, plan)
    for line in (*lines, *(f"Warning: {text}" for text in warnings)) if plan["Changed"] else ():
        console.print(line)
    if dry_run or not plan["Changed"]:
        console.print("Nothing was changed." if dry_run else "Default backups are on already, with these settings.")
        return
    ask_on_terminal(f"Make these backups each night, and keep {plan['Keep']}?", yes)
    if is_new and password_file is not None:
        write_password(password_file, password)
        console.print(f"A new password is in {password_file}.")
    default_backups.turn_on(client, password, keep or "", timezone or "")
    console.print("Default backups are on, also for later volumes. `swarm volume backup VOLUME` makes one at once.")
    if is_first:
        console.print("Keep a copy of the password outside the cluster: nobody can read the backups without it.")


def status(client: Client, console: Console, as_json: bool) -> None:
    """List the managed volumes without backups of their own. `swarm volume ls` shows each volume's last backup."""
    report = default_backups.read_status(client)
    if as_json:
        console.print_json(data=report)
    elif report["IsOn"]:
        console.print(f"Default backups are on. They keep {report['Keep']}.")
        _show_volumes(console, report)
    else:
        console.print("Default backups are off. `swarm backup on --dry-run` shows what they would cover.")


def off(client: Client, console: Console, yes: bool) -> None:
    """Turn default backups off. The existing backups and their password stay."""
    report = default_backups.read_status(client)
    if report["IsOn"]:
        names = ", ".join(it["Name"] for it in report["Volumes"] if it["Schedule"]) or "later volumes"
        ask_on_terminal(f"Stop the nightly backups of {names}?", yes)
        default_backups.turn_off(client)
    console.print("Default backups are off.")


def _show_volumes(console: Console, report: DefaultBackupsReport) -> None:
    table = TextTable("VOLUME", "HOST", "SIZE", "SCHEDULE", "NOTE")
    for it in report["Volumes"]:
        table.add_row(it["Name"], it["Hostname"], format_size(it["Size"]), it["Schedule"] or "none", it["Note"])
    console.print(table if report["Volumes"] else "No managed volume lacks backups now.")
