"""`swarm history`: the deployments of a project."""

from __future__ import annotations

from swarm_cli.arguments import Commands, add_format, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.answers import Json
from swarm_client.deploy.data.backup_plans import ID, list_finished_backups
from swarm_client.resources.history import LEVEL, read_history
from swarm_client.resources.image_copies import find_lost

from .known import check_name
from .stack import Stack, moment

_FIELDS = ("Number", "CreatedAt", "User", "Commit", "Result", "Restores", "Kept", "Images", "LostImages", "Source")


def add_commands(commands: Commands) -> None:
    add_format(add_verb(commands, "history", history, "list the project's deployments"))


def history(session: Session, output: Output, form: str) -> None:
    """List the deployments, oldest first. `swarm rollback` can restore the deployments marked as KEPT."""
    stack = Stack(session)
    stack.require_level("history")
    entries = read_history(stack.client, stack.name, LEVEL)
    if not entries:
        check_name(session, stack)
    lost = find_lost(stack.client, stack.name, (image for entry in entries for image in entry["Images"]))
    entries = [_mark_lost_images(entry, lost) for entry in entries]
    if form == "json":
        output.json([_make_document(entry) for entry in entries])
    elif entries:
        columns = {"BACKUP": _backups, "EVIDENCE": lambda entry: _describe_evidence(entry, stack.name)}
        columns["ALLOWED"] = lambda entry: ", ".join(entry.get("Allowed", ()))
        filled = {title: describe for title, describe in columns.items() if any(map(describe, entries))}
        rows = [(*_cells(entry), *(describe(entry) for describe in filled.values())) for entry in entries]
        output.table(("N", "TIME", "USER", "COMMIT", "RESULT", "KEPT", *filled), rows)
    else:
        output.aside(f"No deployment is recorded for {stack}")


def time_of(entry: Json) -> str:
    """When a deployment began, in this machine's zone."""
    return moment(entry["CreatedAt"]).astimezone().strftime("%Y-%m-%d %H:%M %Z")


def _mark_lost_images(entry: Json, lost: set[str]) -> Json:
    lost_images = sorted(lost.intersection(entry["Images"]))
    return {**entry, "LostImages": lost_images, "Kept": entry["Kept"] and not lost_images}


def _make_document(entry: Json) -> Json:
    fields = {key: entry.get(key) for key in _FIELDS} | {"Allowed": entry.get("Allowed", {})}
    return {**fields, "Backups": list_finished_backups(entry), "Evidence": entry.get("Evidence") or {}}


def _describe_evidence(entry: Json, stack: str) -> str:
    found = sorted((entry.get("Evidence") or {}).items())
    return ". ".join(f"{name.removeprefix(f'{stack}_')}: {text}" for name, text in found)


def _cells(entry: Json) -> tuple[object, ...]:
    result = entry["Result"] + (f" (rollback to {entry['Restores']})" if entry["Restores"] else "")
    not_kept = "no: image lost" if entry["LostImages"] else ""
    return entry["Number"], time_of(entry), entry["User"], entry["Commit"], result, "yes" if entry["Kept"] else not_kept


def _backups(entry: Json) -> str:
    return ", ".join(f"{it['Volume']} {it['Snapshot']['ID'][:ID]}" for it in list_finished_backups(entry))
