"""Renders `swarm top`: converts the web page's state into lines of text. It uses no clock and no terminal.

Each host is a column of tasks. If the task names do not fit, each task becomes a square. If the squares do not fit
either, each host becomes one line with a task count. Services get the remaining lines.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from textwrap import wrap
from typing import Any, NamedTuple
from zlib import crc32

from rich.cells import cell_len
from rich.text import Text

from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.status.activity import Activity, judge_activity
from swarm_client.rules.words import format_age, format_count, format_memory, format_percent

State = dict[str, Any]
"""The response of GET /swarm-agent/v1/ui/state."""

ALL = 1_000_000  # more columns and lines than any output has
GAP = 2  # blanks between columns
ENDED = ("complete", "shutdown", "failed", "rejected", "remove", "orphaned")
STOPPING = ("shutdown", "remove")
STYLES = {"ok": "green", "busy": "blue", "warning": "yellow", "bad": "red"}
SERVICE_STYLES = [f"color({n})" for n in (31, 35, 67, 71, 97, 101, 130, 133, 136, 139, 166, 168)]
"""Colours that are readable on both dark and light backgrounds."""


class TaskCell(NamedTuple):
    """A task on a host, in the colour of its service."""

    name: str
    style: str
    state: str

    def text(self) -> Text:
        """The task's name, and its state if it is not running yet."""
        text = Text(self.name, self.style)
        return text if self.state == "running" else text.append(f"({self.state})", "yellow")


class HostColumn(NamedTuple):
    """A host's column. `note`: leadership, or an unusual state or availability."""

    name: str
    note: str
    style: str
    tasks: list[TaskCell]
    use: str = ""


def apply(state: State, change: State) -> None:
    """Apply a change from the stream to the parts that the screen shows. None removes an object."""
    for kind in ("nodes", "services", "tasks"):
        for id, new in change.get(kind, {}).items():
            if new is None:
                state[kind].pop(id, None)
            else:
                state[kind][id] = new
    state["summary"] = change.get("summary") or state["summary"]


def screen(state: State, now: int, width: int, height: int, error: str = "") -> list[Text]:
    """Render at most `height` lines. `now`: ns since the epoch; `error`: why the state may be stale."""
    lines = [*head(state, error), *problems(state, width, max(3, height // 3)), Text()]
    left = height - len(lines) - 1
    lines += [*hosts(state, width, max(left // 2, left - len(state["services"]) - 1)), Text()]
    lines += services(state, now, width, height - len(lines))
    for line in lines:
        line.truncate(width, overflow="ellipsis")
    return lines[:height]


def plain(state: State, now: int) -> list[Text]:
    """Render the full state for a file or pipe: one line for each problem, host and service."""
    lines = [*head(state), *problems(state), Text()]
    for host in columns(state):
        name = f"{host.name} ({host.note}):" if host.note else f"{host.name}:"
        lines.append(Text(" ").join([Text(name), *(task.text() for task in host.tasks)]))
        lines += [Text(f"  {host.use}")] if host.use else []
    return [*lines, Text(), *services(state, now)]


def head(state: State, error: str = "") -> list[Text]:
    """The cluster's summary sentence, with its host, service and task counts."""
    summary = state["summary"]
    counted = (("host", state["nodes"]), ("service", state["services"]), ("task", present(state)))
    sizes = ", ".join(format_count(len(found), word) for word, found in counted)
    line = Text.assemble(("● ", STYLES.get(summary["state"], "")), (summary["text"], "bold"), (f"   {sizes}", "dim"))
    return [line, Text(error, "red")] if error else [line]


def problems(state: State, width: int = ALL, height: int = ALL) -> list[Text]:
    """Render the problems and their reasons, worst first. A long reason continues on separate lines."""
    lines: list[Text] = []
    found = state["summary"]["problems"]
    for number, problem in enumerate(found):
        text = f"{problem['name']}: {problem['text']}" if problem["name"] else problem["text"]
        line = Text.assemble(("  ● ", STYLES.get(problem["severity"], "")), text)
        reason = f" – {problem['reason']}" if problem["reason"] else ""
        below: list[Text] = []
        if line.cell_len + cell_len(reason) <= width:
            line.append(reason, "dim")
        else:
            below = [Text(f"    {part}", "dim") for part in wrap(problem["reason"], width - 4)]
        left = len(found) - number
        if len(lines) + 1 + len(below) + (left > 1) > height:
            more = f"… and {format_count(left, 'more problem')}" if lines else format_count(left, "problem")
            return [*lines, Text(f"  {more}", "dim")]
        lines += [line, *below]
    return lines


# --- hosts ------------------------------------------------------------------------------------------------------------


def present(state: State) -> list[dict[str, Any]]:
    """All tasks that run or will run, excluding those that are stopping."""
    return [task for task in state["tasks"].values() if task["state"] not in ENDED and task["desired"] not in STOPPING]


def columns(state: State) -> list[HostColumn]:
    """One column per host, sorted by name. Tasks without a host get the first column."""
    on: dict[str, list[TaskCell]] = {}
    names = {id: service["name"] for id, service in state["services"].items()}
    by_name = sorted(present(state), key=lambda task: (natural(names.get(task["service"], "")), task["slot"]))
    for task in by_name:
        name = names.get(task["service"], task["service"])
        shown = TaskCell(f"{name}.{task['slot']}" if task["slot"] else name, colour(task["service"]), task["state"])
        on.setdefault(task["node"], []).append(shown)
    found = [HostColumn("no host yet", "", "yellow", on[""])] if "" in on else []
    for node in sorted(state["nodes"].values(), key=lambda node: natural(node["name"])):
        notes = ("leader" if node["role"] == "leader" else "", node["state"], node["availability"])
        note = ", ".join(note for note in notes if note not in ("", "ready", "active"))
        healthy = node["state"] == "ready" and node["availability"] == "active"
        style = "green" if healthy else "red" if node["state"] == "down" else "yellow"
        found.append(HostColumn(node["name"], note, style, on.get(node["id"], []), _describe_use(state, node)))
    return found


def _describe_use(state: State, node: dict[str, Any]) -> str:
    use = state.get("usage", {}).get(("nodes", node["name"]))
    if not use or use["Used"] is None or not use["Limit"]:
        return ""
    return f"mem {use['Used'] / use['Limit']:.0%}" + ("" if use["CPU"] is None else f" cpu {use['CPU']:.0f}%")


@lru_cache(maxsize=4096)
def natural(name: str) -> tuple[tuple[int, str], ...]:
    """A natural sort key: host2 comes before host10."""
    return tuple((int(part), "") if part.isdecimal() else (-1, part) for part in re.findall(r"\d+|\D+", name))


def colour(service_id: str) -> str:
    """A stable colour for a service."""
    return SERVICE_STYLES[crc32(service_id.encode()) % len(SERVICE_STYLES)]


def hosts(state: State, width: int, height: int) -> list[Text]:
    """Render all hosts in the most detailed form that fits. If not all hosts fit, unhealthy ones come first."""
    found = columns(state)
    for least, cell in FORMS:
        lines = grid(found, cell, least, width, height + 1)
        if len(lines) <= height:
            return lines
    found.sort(key=lambda host: host.style == "green")
    lines = grid(found, cell, least, width, height - 1)
    hidden = len(found) - len(lines) * max(1, width // least)
    return [*lines, Text(f"  … and {format_count(hidden, 'more host')}", "dim")]


def with_names(host: HostColumn, width: int) -> Iterator[Text]:
    """The host, and below it the names of its tasks."""
    yield title(host)
    if host.use:
        yield Text(host.use, "dim")
    line = Text()
    for text in (task.text() for task in host.tasks):
        if line and line.cell_len + 1 + text.cell_len > width:
            yield line
            line = Text()
        line.append(" " if line else "").append_text(text)
    if line:
        yield line


def with_squares(host: HostColumn, width: int) -> Iterator[Text]:
    """The host, and below it a square for each task; a hollow square is not running yet."""
    yield title(host)
    if host.use:
        yield Text(host.use, "dim")
    for start in range(0, len(host.tasks), width):
        some = host.tasks[start : start + width]
        yield Text.assemble(*(("■" if task.state == "running" else "□", task.style) for task in some))


def with_number(host: HostColumn, width: int) -> Iterator[Text]:
    """The host, and how many tasks it has, or what is wrong with it."""
    note = str(len(host.tasks)) if host.style == "green" else host.note
    yield title(host._replace(note=note))


def title(host: HostColumn) -> Text:
    return Text.assemble(("● ", host.style), (host.name, "bold"), (f" {host.note}", "dim"))


Cell = Callable[[HostColumn, int], Iterator[Text]]
FORMS: tuple[tuple[int, Cell], ...] = ((20, with_names), (16, with_squares), (16, with_number))
"""Layouts from most to least detailed: the minimum column width and the cell renderer."""


def grid(found: Sequence[HostColumn], cell: Cell, least: int, width: int, height: int) -> list[Text]:
    """Cells side by side, in as many rows as they need, but not more than `height` lines."""
    across = max(1, min(len(found), width // least))
    each = width // across
    lines: list[Text] = []
    for start in range(0, len(found), across):
        cells = [list(cell(host, each - GAP)) for host in found[start : start + across]]
        for number in range(max(map(len, cells))):
            if len(lines) == height:
                return lines
            parts = [lines_of[number] if number < len(lines_of) else Text() for lines_of in cells]
            lines.append(side_by_side(parts, [each] * across))
    return lines


def side_by_side(parts: Iterable[Text], widths: Iterable[int]) -> Text:
    """One line of parts with these widths."""
    line = Text()
    for part, width in zip(parts, widths, strict=False):
        part.truncate(width - GAP, overflow="ellipsis", pad=True)
        line.append_text(part).append(" " * GAP)
    line.rstrip()
    return line


# --- services ---------------------------------------------------------------------------------------------------------


def services(state: State, now: int, width: int = ALL, height: int = ALL) -> list[Text]:
    """A heading and a line for each service, starting with those that need attention."""
    troubled = {problem["id"] for problem in state["summary"]["problems"]}
    found = sorted(state["services"].values(), key=lambda one: (one["id"] not in troubled, natural(one["name"])))
    hidden = len(found) + 1 - height
    if hidden > 0:
        found = found[: max(0, height - 2)]
        hidden = len(state["services"]) - len(found)
    rows = [[Text(name, "dim") for name in ("SERVICE", "TASKS", "MEMORY", "CPU", "IMAGE", "PORTS", "DEPLOYED")]]
    rows += [row(it, now, state.get("usage", {}).get(("services", it["name"]), {})) for it in found]
    more = [Text(f"  … and {format_count(hidden, 'more service')}", "dim")] if hidden > 0 else []
    return [*table(rows, width), *more][: max(0, height)]


def _count(service: dict[str, Any]) -> Text:
    running, wanted = service["running"], service["wanted"]
    activity = judge_activity(service["mode"], wanted, running, service["completed"], service["schedule"])
    if activity not in (Activity.RUNNING, Activity.NOT_RUNNING, Activity.UNFINISHED):
        return Text(activity.value)
    return Text(f"{running}/{wanted}", "" if running >= wanted else "red")


def row(service: dict[str, Any], now: int, use: dict[str, Any]) -> list[Text]:
    """Name, tasks, memory, processor time, image, ports, and when it was deployed or its update state."""
    ports = ", ".join(f"{port['published']}→{port['target']}/{port['protocol']}" for port in service["ports"])
    update = (service["update"] or {}).get("state", "completed")
    name = Text(service["name"], colour(service["id"]))
    image = service["image"].partition("@")[0]
    status = age(service["updated"], now) if update.endswith("completed") else update.replace("_", " ")
    memory = "-" if use.get("Used") is None else format_memory(use["Used"])
    cpu = "-" if use.get("CPU") is None else format_percent(use["CPU"])
    return [name, _count(service), *map(Text, (memory, cpu, image, ports.replace("/tcp", ""), status))]


def table(rows: list[list[Text]], width: int) -> list[Text]:
    """Rows as lines. If the table is too wide, the widest columns shrink first."""
    widths = [max(row[column].cell_len for row in rows) + GAP for column in range(len(rows[0]))]
    while sum(widths) > width + GAP and max(widths) > 8:
        widths[widths.index(max(widths))] -= 1
    return [side_by_side(row, widths) for row in rows]


def age(time: str, now: int) -> str:
    """Format a timestamp as an age, such as "5 min ago"."""
    seconds = (now - parse_rfc3339(time)) / SECOND
    return f"{format_age(seconds, short=True)} ago" if seconds >= 60 else "just now"
