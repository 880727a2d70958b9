"""A task's log as its engine has it. Only the stream of one container is in order and can be resumed by its times."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime

from swarm_client.api.answers import Json
from swarm_client.api.errors import ClientError
from swarm_client.api.schema import Task
from swarm_client.rules.patterns import ContextWindow
from swarm_client.rules.values import SECOND
from swarm_client.transport.streams import SYSTEM, open_stream

LONGEST_LINE = 4 << 20
_INCOMPLETE = b"Error grabbing logs: "
_STAMP = re.compile(rb"[0-9]{4}-[0-9T:.-]{24}Z ")

Line = tuple[str, str, str]
"""Its time, its task's name and its text."""


@dataclass
class EngineLog:
    """One task's log. `query` advances, so that `lines` can be called again after a break."""

    socket: str
    task: Task
    name: str
    query: Json
    problem: str = ""
    is_read: bool = False  # by a thread, now
    is_over: bool = False
    window: ContextWindow[Line] | None = None
    stamps: list[str] = field(default_factory=list)  # the times of the lines that log_drops.py has yet to check

    def resume_after(self, stamp: str, follow: bool = False) -> None:
        if not follow:
            self.stamps.clear()
        self.stamps.append(stamp)
        seconds, rest = divmod(int(stamp[20:29]) + 1, SECOND)
        self.query |= {"tail": "all", "since": f"{int(datetime.fromisoformat(stamp).timestamp()) + seconds}.{rest:09}"}

    def lines(self, follow: bool) -> Iterator[Line]:
        was_over = self.task["Status"]["State"] not in ("starting", "running")
        path, query = f"/tasks/{self.task['ID']}/logs", {"stdout": 1, "stderr": 1, "timestamps": 1, **self.query}
        has_terminal = self.task.get("Spec", {}).get("ContainerSpec", {}).get("TTY", False)
        try:
            with contextlib.closing(open_stream(self.socket, "GET", path, follow=int(follow), **query)) as stream:
                for line in _split(stream.read_frames(has_terminal)):
                    if line.startswith(_INCOMPLETE):  # a terminal has no stream for it; a task's lines have stamps
                        raise _incomplete(line)
                    stamp = line[:30].decode() if _STAMP.match(line) else ""
                    if stamp:
                        self.resume_after(stamp, follow)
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
