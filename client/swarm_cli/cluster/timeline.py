"""The timeline that `swarm explain` prints."""

from __future__ import annotations

from collections.abc import Iterator

from swarm_cli.table import harmless
from swarm_client.api.answers import Json
from swarm_client.rules.words import format_stamp

LONGEST_LINE = 500  # characters; `swarm logs` has the rest
_INDENT = " " * 6


def format_timeline(entries: list[Json], notices: list[str]) -> str:
    """Return each entry with its remedy and its last lines. Neither is printed twice."""
    lines = ["timeline:"]
    remedies = {""}
    shown: dict[tuple[str, ...], str] = {}
    for entry in entries:
        lines.append(f"  {format_stamp(entry['Time'])}  {entry['Text']}")
        if entry["Remedy"] not in remedies:
            remedies.add(entry["Remedy"])
            lines.append(f"{_INDENT}advice: {entry['Remedy']}")
        for task_id in entry["LogTasks"]:
            log = tuple(entry["Lines"].get(task_id, ()))
            lines += [_INDENT + line for line in _format_log(task_id, log, shown.setdefault(log, task_id))]
    return harmless("\n".join([*lines, *(f"  note: {notice}" for notice in notices)]))


def _format_log(task_id: str, log: tuple[str, ...], first_with_it: str) -> Iterator[str]:
    if not log:
        yield f"no lines of task {task_id[:12]} were found"
    elif first_with_it != task_id:
        yield f"task {task_id[:12]} has the same last lines as task {first_with_it[:12]}"
    else:
        yield f"last lines of task {task_id[:12]}:"
        yield from (f"| {line[:LONGEST_LINE]}{'…' if line[LONGEST_LINE:] else ''}" for line in log)
