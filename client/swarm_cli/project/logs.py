"""`swarm logs`: the output of a project's tasks on all hosts.

It reads one stream for each container, because only such a stream is in order and can be resumed by its times.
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
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from swarm_cli.arguments import Commands, add_services, add_verb, positive
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.answers import Json
from swarm_client.api.errors import ClientError
from swarm_client.resources.patch import read
from swarm_client.rules.values import SECOND, duration
from swarm_client.transport.streams import SYSTEM, open_stream

from .stack import Stack, moment

POLL = 1.0  # seconds between looks for new tasks
LONGEST_LINE = 4 << 20
_COLOURS = ("36", "33", "32", "35", "34")
_INCOMPLETE = b"Error grabbing logs: "
_STAMP = re.compile(rb"[0-9]{4}-[0-9T:.-]{24}Z ")

Line = tuple[str, str, str]
"""Its time, its task's name and its text."""


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "logs", logs, "print the output of the project's tasks")
    add_services(parser)
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing, also for new tasks")
    parser.add_argument("-n", "--tail", type=_tail, default="all", metavar="LINES", help="of each task (default: all)")
    parser.add_argument("-t", "--timestamps", action="store_true", help="print each line's time")
    for flag in ("--since", "--until"):
        parser.add_argument(flag, type=_time, default=0, metavar="TIME", help="an age or a time: 10m, 2026-01-31T14:00")
    parser.add_argument("--index", type=positive, help="only this replica")
    parser.add_argument("--no-color", action="store_true", help="print no colours")
    parser.add_argument("--no-log-prefix", action="store_true", help="leave out the tasks' names")


def _tail(text: str) -> str:
    if text != "all" and not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is neither a number nor all")
    return text


def _time(text: str) -> float:
    with contextlib.suppress(ValueError):
        return float(text) if re.fullmatch(r"[0-9.]+", text) else moment(text).timestamp()
    try:
        return float(time.time() - duration(text) / SECOND)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is neither an age such as 10m nor a time") from None


@dataclass
class _Log:
    """One task's log. `query` advances, so that `lines` can be called again after a break."""

    socket: str
    task: Json
    name: str
    query: Json
    problem: str = ""
    is_read: bool = False  # by a thread, now
    is_over: bool = False

    def lines(self, follow: bool) -> Iterator[Line]:
        was_over = self.task["Status"]["State"] not in ("starting", "running")
        path, query = f"/tasks/{self.task['ID']}/logs", {"stdout": 1, "stderr": 1, "timestamps": 1, **self.query}
        try:
            with contextlib.closing(open_stream(self.socket, "GET", path, follow=int(follow), **query)) as stream:
                for line in _split(stream.frames(bool(read(self.task, "Spec.ContainerSpec.TTY")))):
                    if line.startswith(_INCOMPLETE):  # a terminal has no stream for it; a task's lines have stamps
                        raise _incomplete(line)
                    stamp = line[:30].decode() if _STAMP.match(line) else ""
                    if stamp:
                        seconds, rest = divmod(int(stamp[20:29]) + 1, SECOND)
                        self.query |= {"tail": "all", "since": f"{int(moment(stamp).timestamp()) + seconds}.{rest:09}"}
                    yield stamp, self.name, line[31 if stamp else 0 :].decode(errors="replace").rstrip("\r")
            self.problem, self.is_over = "", was_over
        except ClientError as error:
            self.problem = "" if error.status == 404 else f"the log of {self.name} is incomplete: {error.reason}"


def _incomplete(message: bytes) -> ClientError:
    return ClientError(message.decode(errors="replace").rpartition("reasons: ")[2].strip())


def _split(frames: Iterable[tuple[int, bytes]]) -> Iterator[bytes]:
    rest = b""
    for number, data in frames:
        if number == SYSTEM:
            raise _incomplete(data)
        *whole, rest = (rest + data + b"\n" * (len(rest) > LONGEST_LINE)).split(b"\n")
        yield from whole
    yield from filter(None, [rest])


class _Reader:
    def __init__(self, stack: Stack, options: argparse.Namespace, output: Output) -> None:
        self._stack, self._options, self._output = stack, options, output
        self.logs: dict[str, _Log] = {}
        self._colours: dict[str, str] = {}

    def find(self, services: list[Json], tail: str) -> None:
        """Bring `logs` up to date."""
        stack, options, by_id, found = self._stack, self._options, {it["ID"]: it for it in services}, {}
        for task in stack.tasks(services):
            is_logged = read(task, "Spec.LogDriver.Name") != "none" or options.services
            if (
                read(task, "Status.ContainerStatus.ContainerID")
                and is_logged
                and options.index in (None, task.get("Slot"))
            ):
                name, query = (
                    stack.label(by_id[task["ServiceID"]], task),
                    {"tail": tail, "since": options.since, "until": options.until},
                )
                found[task["ID"]] = self.logs.get(task["ID"]) or _Log(stack.manager.socket, task, name, query)
                found[task["ID"]].task = task
                self._colours.setdefault(name, _COLOURS[len(self._colours) % len(_COLOURS)])
        self.logs = found

    def show(self, line: Line) -> None:
        stamp, name, text = line
        prefix = "" if self._options.no_log_prefix else f"{name:{max(map(len, self._colours))}} | "
        text = f"{stamp} {text}" if self._options.timestamps else text
        self._output.log(prefix, "" if self._options.no_color else self._colours[name], text)

    def follow(self) -> None:
        """Print new lines until Ctrl-C, or until the time of --until."""
        lines: queue.Queue[Line] = queue.Queue(1000)
        names = {name.replace(".", "-") for name in self._options.services}

        def copy(log: _Log) -> None:
            for line in log.lines(follow=True):
                lines.put(line)
            log.is_read = False

        while not 0 < self._options.until < time.time():
            for log in (it for it in self.logs.values() if not it.is_read and not it.is_over):
                self._output.warn(filter(None, [log.problem]))
                log.is_read = True
                threading.Thread(target=copy, args=(log,), daemon=True).start()
            due = time.monotonic() + POLL
            while (left := due - time.monotonic()) > 0:
                with contextlib.suppress(queue.Empty):
                    self.show(lines.get(timeout=left))
            try:
                listed = self._stack.listed(runs=True)
                if not listed and self._stack.manager.uses_key:
                    caller.require_stack(self._stack.client, self._stack.name)
                self.find([it for it in listed if not names or self._stack.short(it) in names], "all")
            except ClientError as error:
                if caller.has_lost_access(error):
                    raise ClientError(error.reason) from None
                self._output.warn([f"{error.reason}; trying again"])
                time.sleep(10 * POLL)


def logs(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Print the output of the project's tasks in the order of time, with that of the tasks that they replaced."""
    with contextlib.suppress(ValueError, OSError):  # each task needs a socket here and in ssh, and macOS allows 256
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 4096), hard))
    stack = Stack(session)
    reader = _Reader(stack, options, output)
    services = stack.services(options.services, runs=True)
    for note in stack.stopped(services):
        output.aside(f"{note}. A stopped service has no log.")
    reader.find(services, options.tail)
    if options.index is not None and not reader.logs and not options.follow:
        raise ClientError(f"no replica {options.index} has a log", remedy="see `swarm ps --all`")
    with ThreadPoolExecutor(8) as pool:  # the first line of each costs two round trips
        begun = list(pool.map(_begun, [log.lines(follow=False) for log in reader.logs.values()]))
    for line in heapq.merge(*begun, key=lambda line: line[0]):
        reader.show(line)
    if options.follow:
        reader.follow()
    elif problems := [log.problem for log in reader.logs.values() if log.problem]:
        raise ClientError("\n".join(dict.fromkeys(problems)))


def _begun(lines: Iterator[Line]) -> Iterator[Line]:
    return itertools.chain(list(itertools.islice(lines, 1)), lines)
