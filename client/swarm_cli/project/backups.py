"""`swarm backup create`, `ls` and `restore`: the backups of a whole project."""

from __future__ import annotations

import argparse
import time

from swarm_cli.arguments import PROJECT, Commands, add_allow, add_format, add_shared, add_timeout, add_verb
from swarm_cli.output import Output
from swarm_cli.questions import read_consent
from swarm_cli.session import Session
from swarm_client.api.schema import ProjectBackup, ProjectBackups
from swarm_client.deploy.rollout.following import plan_again_if_overtaken
from swarm_client.operations.stack_restore import StackRestore
from swarm_client.resources import project_backups
from swarm_client.resources.backup_jobs import Jobs
from swarm_client.resources.project_backups import describe_cause, describe_proof, measure_age, shorten_id
from swarm_client.rules.words import format_age, format_size

from .changing import make_follower
from .known import check_name
from .stack import Stack, format_local_time


def add_commands(actions: Commands) -> None:
    """Add the verbs to the group `backup`."""
    creating = add_verb(actions, "create", create, "back up all volumes of the project at one instant")
    creating.set_defaults(interrupted="A backup that has begun continues in the cluster; see `swarm backup ls`.")
    listing = add_verb(actions, "ls", list_backups, "list the project's backups")
    for parser in (creating, listing):
        add_format(parser)
    restoring = add_verb(actions, "restore", restore, "give all volumes of the project the data of one backup")
    summary = 'its id, or a time such as yesterday, "2 hours ago" or "2026-03-02 14:00" (default: the newest)'
    restoring.add_argument("term", metavar="BACKUP", nargs="?", default="", help=summary)
    restoring.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")
    restoring.add_argument("--dry-run", action="store_true", help="print the plan and change nothing")
    add_allow(restoring)
    add_timeout(restoring)
    add_format(restoring)
    restoring.set_defaults(interrupted="A restore that has begun continues in the cluster; see `swarm status`.")
    for parser in (creating, listing, restoring):
        add_shared(parser, PROJECT)


def create(session: Session, output: Output, form: str) -> None:
    """Back up the project now. Its containers that write to volumes pause together for a moment."""
    session.fails_over = True
    stack = Stack(session)
    created = project_backups.create_backup(Jobs(stack.client, tell=output.aside), stack.name)
    output.warn([*created.warnings, *_describe_gaps(project_backups.read_backups(stack.client, stack.name))])
    if form == "json":
        output.json(created.backup)
    else:
        names = ", ".join(created.backup["Volumes"])
        output.line(f"Made backup {shorten_id(created.backup)} of {names} ({format_size(created.backup['Size'])}).")


def list_backups(session: Session, output: Output, form: str) -> None:
    """List the backups that have all volumes of the project, oldest first, each with its restore test."""
    stack = Stack(session)
    found = project_backups.refresh_backups(Jobs(stack.client, tell=output.aside), stack.name)
    if not found["Volumes"]:
        check_name(session, stack)
    if form == "json":
        output.json(found["Backups"][::-1])
    elif found["Backups"]:
        titles = ("ID", "TIME", "AGE", "WHY", "DEPLOYMENT", "SIZE", "RESTORE TEST", "NOTE")
        output.table(titles, [_make_row(backup, found) for backup in reversed(found["Backups"])])
    else:
        output.aside(f"There is no backup of the whole {stack}. `swarm backup create` makes one.")
    problems = [f"volume {volume['Name']}: {volume['Problem']}" for volume in found["Volumes"] if volume["Problem"]]
    output.warn([*problems, *_describe_gaps(found)])


def _make_row(backup: ProjectBackup, found: ProjectBackups) -> tuple[object, ...]:
    dumps = [name for name, snapshot in backup["Volumes"].items() if snapshot["Dump"]]
    notes = ["restored" if backup["IsRestored"] else "", f"only a dump of {', '.join(dumps)}" if dumps else ""]
    if lacking := project_backups.list_lacking(found, backup):
        notes.append(f"lacks {', '.join(volume['Name'] for volume in lacking)}")
    return (
        shorten_id(backup),
        format_local_time(backup["Time"]),
        format_age(measure_age(backup, time.time())),
        describe_cause(backup),
        backup["Deployment"] or "",
        format_size(backup["Size"]),
        describe_proof(backup),
        "; ".join(filter(None, notes)),
    )


def _describe_gaps(found: ProjectBackups) -> list[str]:
    return [project_backups.describe_gap(data) for data in found["Unprotected"]]


def restore(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Restore all volumes of the project, or none. The services keep their version.

    The hosts first download and verify the backup. Then the services stop, the volumes are replaced, and the services
    start again. The present data is set aside. `yesterday` includes last night's backup.
    """
    session.fails_over = True
    if options.form == "json":
        output.reserve_for_json()
    plan_again_if_overtaken(lambda: _restore(session, options, output))


def _restore(session: Session, options: argparse.Namespace, output: Output) -> None:
    stack = Stack(session)
    follower = make_follower(session, stack)
    operation = StackRestore(follower, options.term, read_consent(options), options.timeout)
    backup = operation.backup
    name = f"backup {shorten_id(backup)} of {format_local_time(backup['Time'])}"
    if options.dry_run or not operation.join_running_release():
        lines = operation.plan()
        output.heading(f"Restoring {name} ({describe_cause(backup)}) of {stack}")
        output.diff(f"  {line}" for line in lines)
        output.warn(follower.outcome.warnings)
        if not options.dry_run:
            output.confirm("Restore?", options.yes)
            operation.run()
    output.warn(follower.outcome.warnings)
    migrated = f", migrated again by {', '.join(operation.migrations)}" if operation.migrations else ""
    output.heading(
        "Nothing was changed." if options.dry_run else f"Stack {stack.name} has the data of {name}{migrated}"
    )
    if options.form == "json":
        output.json(backup)
