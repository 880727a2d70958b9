"""`swarm stats`: what services, hosts and volumes use, now and over time."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from typing import Any

from swarm_cli.arguments import Commands, add_format, add_needless, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.schema import UsageReport, UsageRow
from swarm_client.compose.nodes import ComposeError
from swarm_client.operations import usage
from swarm_client.rules.words import format_age, format_memory, format_percent, format_size, parse_stamp

from .files import find_stack

POINTS = 30
BARS, PLAIN_BARS = "▁▂▃▄▅▆▇█", "_.-=+*#@"
GAP = "·"  # a table would shorten blanks
UNKNOWN = "-"

Format = Callable[[Any], str]


def _format_rate(size: int) -> str:
    return f"{format_size(size)}/s"


_OF_PROGRAMS: dict[str, tuple[str, Format]] = {
    "Used": ("MEMORY", format_memory),
    "Peak": ("PEAK", format_memory),
    "CPU": ("CPU", format_percent),
    "NetIn": ("NET IN", _format_rate),
    "NetOut": ("NET OUT", _format_rate),
    "Requests": ("REQUESTS", str),
    "ServerErrors": ("5XX", str),
    "Slow": ("P95", "{:.0f} ms".format),
}
_OF_VOLUMES: dict[str, tuple[str, Format]] = {"Used": ("SIZE", format_size), "Peak": ("PEAK", format_size)}


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "stats", stats, "show what uses memory, processors and disks, for up to a month")
    parser.add_argument("names", metavar="NAME", nargs="*", help="show these services, hosts or volumes over time")
    parser.add_argument(
        "--since", default=usage.DEFAULT_SINCE, metavar="TIME", help="such as 1h, 7d or yesterday (default: 24h)"
    )
    parts = parser.add_mutually_exclusive_group()
    for part, meaning in ((usage.HOSTS, "hosts and their disks"), (usage.VOLUMES, "the sizes of managed volumes")):
        parts.add_argument(f"--{part}", dest="part", action="store_const", const=part, help=f"show {meaning}")
    add_needless(parser, "-a", "--all", "--no-stream")
    add_format(parser)


def stats(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Show the services of all stacks, the largest first. With -p or --preview, show one stack.

    swarm stats                    memory and processor time now, the peak, the limit and a chart
    swarm stats web --since 7d     one service over time, with its deployments and kills for memory
    swarm stats --hosts            the hosts and their disks

    MEMORY is the sum of a service's tasks. PEAK and LIMIT are those of one task. A CPU of 100% is one processor, but
    for a host all of them. The chart shows memory from zero to its highest value, and a dot where nothing was measured.
    """
    seconds, is_json = usage.parse_since(options.since), options.form == "json"
    part = options.part or (usage.REQUESTS if options.names or is_json else usage.SERVICES)
    stack, project = _choose_stack(options, output)
    points = usage.FINE_POINTS if is_json else POINTS
    report = usage.read_named_usage(session.client, part, seconds, points, stack, options.names, project)
    output.warn(report["Missing"])
    if is_json:
        output.json(report)
    elif options.names:
        for row in (*report["Services"], *report["Hosts"], *report["Volumes"]):
            _show_history(output, report, row, _OF_VOLUMES if part == usage.VOLUMES else _OF_PROGRAMS)
    else:
        _show_lists(output, report, part, f"LAST {format_age(seconds).upper()}")


def _choose_stack(options: argparse.Namespace, output: Output) -> tuple[str, str]:
    """Return the stack that the user has named, and the one whose short names count."""
    is_named = bool(options.project_name or options.preview or options.files or options.project_directory)
    if options.part == usage.HOSTS:
        if is_named:
            output.aside("Ignoring the project: --hosts is not limited to one.")
        return "", ""
    if is_named:
        return find_stack(options)[0], ""
    with contextlib.suppress(ComposeError):  # outside of a project, names are full ones
        return "", find_stack(options)[0] if options.names else ""
    return "", ""


def _show_lists(output: Output, report: UsageReport, part: str, period: str) -> None:
    def chart(row: UsageRow) -> str:
        return draw_chart(row["Series"]["Used"], is_plain=not output.can_print(BARS))

    def list_sizes(row: UsageRow, form: Format) -> list[str]:
        return [_show(row["Used"], form), _show(row["Peak"], form), _show(row["Limit"] or None, form)]

    if part == usage.VOLUMES:
        volumes = report["Volumes"]
        rows = ([it["Name"], it["Host"] or UNKNOWN, *list_sizes(it, format_size)[:2], chart(it)] for it in volumes)
        output.table(("VOLUME", "HOST", "SIZE", "PEAK", period), rows)
        return
    titles = ("HOST", "MEMORY", "PEAK", "TOTAL") if part == usage.HOSTS else ("SERVICE", "MEMORY", "PEAK", "LIMIT")
    listed = (*report["Hosts"], *report["Services"])
    rows = ([it["Name"], *list_sizes(it, format_memory), _show(it["CPU"], format_percent), chart(it)] for it in listed)
    output.table((*titles, "CPU", period), rows)
    if report["Disks"]:
        output.line("")
        rows = ([it["Host"], it["Name"], *list_sizes(it, format_size), chart(it)] for it in report["Disks"])
        output.table(("HOST", "DISK", "USED", "PEAK", "TOTAL", period), rows)


def _show_history(output: Output, report: UsageReport, row: UsageRow, figures: dict[str, tuple[str, Format]]) -> None:
    form = figures["Used"][1]
    limit = f", {'total' if row['Host'] else 'limit'} {form(row['Limit'])}" if row["Limit"] else ""
    output.heading(f"{row['Name']}: now {_show(row['Used'], form)}, peak {_show(row['Peak'], form)}{limit}")
    shown = {name: it for name, it in figures.items() if name in row["Series"]}
    if steps := list(_list_steps(report, row, shown)):
        output.table(("FROM", *(title for title, _ in shown.values()), "EVENTS" if row["Marks"] else ""), steps)
    else:
        output.line("nothing was measured in this time")


def _list_steps(report: UsageReport, row: UsageRow, figures: dict[str, tuple[str, Format]]) -> Iterator[list[str]]:
    """Yield a line for each step, from the first one that has anything to show."""
    start, step, has_begun = parse_stamp(report["Start"]), report["Step"], False
    for number in range(len(row["Series"]["Used"])):
        begin = start + number * step
        events = [it["Text"] for it in row["Marks"] if begin <= parse_stamp(it["Time"]) < begin + step]
        events[2:] = [f"and {len(events) - 2} more"] if len(events) > 3 else events[2:]
        cells = [_show(row["Series"][name][number], form) for name, (_, form) in figures.items()]
        has_begun = has_begun or bool(events) or set(cells) != {UNKNOWN}
        if has_begun:
            yield [f"{datetime.fromtimestamp(begin).astimezone():%Y-%m-%d %H:%M %Z}", *cells, "; ".join(events)]


def _show(value: float | None, form: Format) -> str:
    return UNKNOWN if value is None else form(value)


def draw_chart(values: Sequence[float | None], *, is_plain: bool = False) -> str:
    """Return one character for each value."""
    bars, gap = (PLAIN_BARS, "?") if is_plain else (BARS, GAP)
    highest = max((it for it in values if it is not None), default=0) or 1
    return "".join(gap if it is None else bars[round(it / highest * (len(bars) - 1))] for it in values)
