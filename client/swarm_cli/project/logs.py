"""`swarm logs`: the output of a project's tasks on all hosts.

Past lines come from the hosts' kept logs. The engines give new lines, and those of the tasks that no host keeps.
"""

from __future__ import annotations

import argparse
import contextlib
import heapq
import itertools
import queue
import re
import resource
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

from swarm_cli.arguments import Commands, add_services, add_verb, positive
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.errors import ClientError
from swarm_client.api.schema import Service
from swarm_client.resources.logs import FAILED, UNREACHABLE, Search
from swarm_client.rules.patterns import COLOURS, MOST_CONTEXT, SEPARATOR, ContextWindow, compile_pattern
from swarm_client.rules.typed_times import CLOCK_SKEW, EXAMPLES, format_timestamp, format_zoned_time, parse_time
from swarm_client.rules.values import SECOND
from swarm_client.rules.words import join_names

from .log_drops import DropWatch
from .log_purge import purge_stack
from .log_streams import EngineLog, Line
from .stack import Stack

POLL = 1.0  # seconds between looks for new tasks
_COLOURS = ("36", "33", "32", "35", "34")


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "logs", logs, "print or search the output of the project's tasks")
    add_services(parser)
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing, also for new tasks")
    parser.add_argument(
        "-n",
        "--tail",
        type=_tail,
        default="all",
        metavar="LINES",
        help="print only the last LINES lines of each task (default: all)",
    )
    parser.add_argument("-t", "--timestamps", action="store_true", help="print each line's time")
    for flag in ("--since", "--until"):
        parser.add_argument(flag, type=_time, default=0, metavar="TIME", help=f"an age or a time: {EXAMPLES}")
    parser.add_argument("--index", type=positive, help="only this replica")
    parser.add_argument("--task", type=_parse_task, metavar="ID", help="only this task, such as one run of a job")
    parser.add_argument(
        "--grep", type=_parse_pattern, metavar="PATTERN", help="only lines that match this regular expression"
    )
    parser.add_argument(
        "-C", "--around", type=_parse_context, default=0, metavar="LINES", help="also print LINES around each match"
    )
    parser.add_argument("--requests", action="store_true", help="print failed and slow web requests instead")
    parser.add_argument("--purge", action="store_true", help="delete the stack's logs on all hosts")
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask before --purge")
    parser.add_argument("--no-color", action="store_true", help="print no colours")
    parser.add_argument("--no-log-prefix", action="store_true", help="leave out the tasks' names")


def _tail(text: str) -> str:
    if text != "all" and not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is neither a number nor all")
    return text


def _parse_task(text: str) -> str:
    if not re.fullmatch("[a-z0-9]+", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not the id of a task; see `swarm explain SERVICE`")
    return text


def _parse_context(text: str) -> int:
    if not text.isdecimal() or int(text) > MOST_CONTEXT:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of lines up to {MOST_CONTEXT}")
    return int(text)


def _parse_pattern(text: str) -> re.Pattern[str]:
    try:
        return compile_pattern(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _time(text: str) -> int:
    """Return nanoseconds since 1970. As in Docker, 0 sets no limit."""
    try:
        return 0 if text == "0" else max(parse_time(text, time.time()).start, SECOND)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


class _Reader:
    def __init__(self, stack: Stack, options: argparse.Namespace, output: Output) -> None:
        self._stack, self._options, self._output = stack, options, output
        self.logs: dict[str, EngineLog] = {}
        self._colours: dict[str, str] = {}
        self._width = 0
        self._times = {"since": format_timestamp(options.since), "until": format_timestamp(options.until)}

    def find(self, services: list[Service], tail: str) -> None:
        """Bring `logs` up to date."""
        stack, options, by_id, found = self._stack, self._options, {it["ID"]: it for it in services}, {}
        for task in stack.tasks(services):
            is_logged = task.get("Spec", {}).get("LogDriver", {}).get("Name") != "none" or options.services
            has_container = task["Status"].get("ContainerStatus", {}).get("ContainerID")
            is_chosen = options.index in (None, task.get("Slot")) and task["ID"].startswith(options.task or "")
            if has_container and is_logged and is_chosen:
                name, query = stack.label(by_id[task["ServiceID"]], task), {"tail": tail, **self._times}
                found[task["ID"]] = self.logs.get(task["ID"]) or EngineLog(stack.manager.socket, task, name, query)
                found[task["ID"]].task = task
                self._choose_colour(name)
        self.logs = found

    def _choose_colour(self, name: str) -> str:
        self._width = max(self._width, len(name))
        return self._colours.setdefault(name, _COLOURS[len(self._colours) % len(_COLOURS)])

    def begin_search(self, **changes: object) -> Search:
        stack, options = self._stack, self._options
        names = [name.replace(".", "-") for name in options.services]
        query = {
            "services": ",".join([*(f"{stack.name}_{name}" for name in names), *names]),  # not all have the prefix
            "tasks": options.task,
            "slot": options.index,
            "grep": options.grep.pattern if options.grep else None,
            "context": options.around or None,
            "tail": options.tail,
            "requests": options.requests,
        }
        return Search(stack.client, stack.name, **{**query, **self._times, **changes})

    def show_past(self, search: Search | None) -> int:
        """Print the lines that exist now, and return their number."""
        unkept = [log for task_id, log in self.logs.items() if search is None or task_id in search.unkept]
        with ThreadPoolExecutor(8) as pool:  # the first line of each costs two round trips
            streams = list(pool.map(_begun, [self._read_engine(log, follow=False) for log in unkept]))
        count = 0
        for line in heapq.merge(*streams, self._read_kept(search) if search else (), key=lambda line: line[0]):
            self.show(line)
            count += 1
        if search and (names := sorted({log.name for log in unkept if log.stamps})):
            self._output.aside(f"The log of {join_names(names)} ends with its container; only json-file logs are kept.")
        return count

    def _read_engine(self, log: EngineLog, *, follow: bool) -> Iterator[Line]:
        pattern, size = self._options.grep, self._options.around
        if pattern is None:
            yield from log.lines(follow)
            return
        window = log.window = log.window or ContextWindow[Line](size, lambda it: (it[0], it[1], SEPARATOR))
        for line in log.lines(follow):
            yield from window.select([line], [0] if pattern.search(COLOURS.sub("", line[2])) else [])

    def _read_kept(self, search: Search) -> Iterator[Line]:
        last_times: dict[str, str] = {}
        for line in search.read_lines():
            service = line.service.removeprefix(f"{self._stack.name}_")
            last_times[line.task] = max(line.time, last_times.get(line.task, ""))
            if line.task in self.logs:
                name = self.logs[line.task].name
            elif line.slot or not (self._options.requests or service in self._colours):  # a job has no slot
                name = f"{service}.{line.slot or line.host}"
            else:
                name = service
            has_task = self._options.requests and line.task
            yield line.time, name, f"{line.text}, task {line.task[:12]}" if has_task else line.text
        for task_id in self.logs.keys() & last_times.keys():
            self.logs[task_id].resume_after(last_times[task_id])

    def show(self, line: Line) -> None:
        stamp, name, text = line
        colour = self._choose_colour(name)
        prefix = "" if self._options.no_log_prefix else f"{name:{self._width}} | "
        text = f"{stamp} {text}" if self._options.timestamps or self._options.requests else text
        self._output.log(prefix, "" if self._options.no_color else colour, text)

    def follow(self) -> None:
        """Print new lines until Ctrl-C, or until the time of --until. Raises ClientError then if lines were missed."""
        lines: queue.Queue[Line] = queue.Queue(1000)
        names = {name.replace(".", "-") for name in self._options.services}

        def copy(log: EngineLog) -> None:
            for line in self._read_engine(log, follow=True):
                lines.put(line)
            log.is_read = False

        drops = DropWatch(self._stack.name, self.logs, self.begin_search, self._options.since / SECOND)
        checking, is_behind = threading.Thread(), False
        missed: list[str] = []

        def warn_of_drops() -> None:
            with contextlib.suppress(ClientError):  # the next round checks the same lines
                for text in drops.check():
                    missed.append(text)
                    self._output.warn([text])

        while is_behind or not 0 < self._options.until < time.time_ns():
            for log in (it for it in self.logs.values() if not it.is_read and not it.is_over):
                self._output.warn(filter(None, [log.problem]))
                log.is_read = True
                threading.Thread(target=copy, args=(log,), daemon=True).start()
            if not checking.is_alive():  # a silent host must not hold up the lines of the others
                checking = threading.Thread(target=warn_of_drops, daemon=True)
                checking.start()
            due, is_behind = time.monotonic() + POLL, False
            while (left := due - time.monotonic()) > 0:
                with contextlib.suppress(queue.Empty):
                    self.show(lines.get(timeout=left))
                    is_behind = True
            try:
                listed = self._stack.listed(runs=True)
                if not listed and self._stack.manager.uses_key:
                    caller.require_stack(self._stack.client, self._stack.name)
                self.find([it for it in listed if not names or self._stack.short(it) in names], "all")
                drops.note(self.logs)
            except ClientError as error:
                if caller.has_lost_access(error):
                    raise ClientError(error.reason) from None
                self._output.warn([f"{error.reason}; trying again"])
                time.sleep(10 * POLL)
        if checking.is_alive():
            checking.join()
        warn_of_drops()
        problems = [log.problem for log in self.logs.values() if log.problem]
        if missed or problems:
            raise ClientError("\n".join(problems) or "the output lacks the lines that the warnings name")


def logs(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Print the output of the project's tasks in chronological order, including ended tasks and removed services.

    Each host keeps its logs for seven days, and searches them itself.
    The command reports unreachable hosts and gaps in the logs.
    """
    _check_options(options)
    if options.since / SECOND > time.time() + CLOCK_SKEW:
        since = format_zoned_time(datetime.fromtimestamp(options.since / SECOND).astimezone())
        output.warn([f'--since means {since}, which is in the future; name the day, as in "yesterday 23:00"'])
    stack = Stack(session)
    if options.purge:
        purge_stack(session, stack, options.yes)
        return
    with contextlib.suppress(ValueError, OSError):  # each task needs a socket here and in ssh, and macOS allows 256
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 4096), hard))
    reader = _Reader(stack, options, output)
    search = reader.begin_search() if options.since or not options.follow else None
    try:
        services = _choose_services(stack, options.services, search.services if search else [])
    except ClientError:
        if search is not None:  # a missing host may have the only trace of the service
            next(search.read_lines(), None)
            output.warn(notice.text for notice in search.notices if notice.kind == UNREACHABLE)
        raise
    for note in stack.stopped(services):
        output.aside(f"{note}.")
    reader.find(services, options.tail)
    count = reader.show_past(search)
    notices = search.notices if search else []
    needs_all_hosts = (options.grep or options.requests or (options.task and not count)) and not options.follow
    errors = [it.text for it in notices if it.kind == FAILED or (it.kind == UNREACHABLE and needs_all_hosts)]
    output.warn(it.text for it in notices if it.text not in errors)
    errors += [log.problem for log in reader.logs.values() if log.problem and not options.follow]
    if errors:
        raise ClientError("\n".join(dict.fromkeys(errors)))
    if options.follow:
        reader.follow()
    elif not count and not reader.logs and (options.index or options.task) and not options.grep:
        subject = f"task {options.task}" if options.task else f"replica {options.index}"
        raise ClientError(f"no {subject} has a log", remedy="see `swarm ps --all`")
    elif not count and (options.grep or options.requests):
        output.aside("No failed or slow request was found." if options.requests else "No line matches the pattern.")


def _check_options(options: argparse.Namespace) -> None:
    if options.requests and options.follow:
        raise ClientError(
            "--requests cannot be combined with --follow", remedy="leave out --follow, and add --since 5m"
        )
    if options.around and options.grep is None:
        raise ClientError("-C needs a pattern", remedy="add --grep PATTERN")
    if 0 < options.until < options.since:
        raise ClientError("--until is earlier than --since", remedy="for ages, write --since 3d --until 2d")
    choices = options.services, options.since, options.until, options.grep, options.index, options.task
    if options.purge and (any(choices) or options.tail != "all" or options.requests or options.follow):
        remedy = "leave out the services and the other options"
        raise ClientError("--purge deletes all logs of the stack, so nothing was changed", remedy=remedy)


def _choose_services(stack: Stack, names: list[str], logged: list[str]) -> list[Service]:
    """Return the named services that still exist, or all. `logged` are those with kept logs. Raises ClientError."""
    if not logged:
        return stack.services(names, runs=True)
    present = {stack.short(service): service for service in stack.listed(runs=True)}
    known = sorted({*present, *(name.removeprefix(f"{stack.name}_") for name in logged)})
    wanted = [name.replace(".", "-") for name in names]
    if unknown := [name for name in names if name.replace(".", "-") not in known]:
        lasting = [name for name in known if name in present or "-run-" not in name]
        remedy = "choose a replica with --index" if unknown[0].rpartition(".")[2].isdecimal() else ""
        raise ClientError(f"{stack} has no service {unknown[0]}; it has {', '.join(lasting)}", remedy=remedy)
    return [service for name, service in present.items() if not wanted or name in wanted]


def _begun(lines: Iterator[Line]) -> Iterator[Line]:
    return itertools.chain(list(itertools.islice(lines, 1)), lines)
