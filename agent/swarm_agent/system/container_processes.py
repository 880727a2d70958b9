"""Asks the kernel which containers have processes, and which folders they have mounted. Blocking.

The engine's list is no proof that a container has ended. An engine with live-restore that starts with another image
store or data root does not list its former containers, and leaves them running. Their control groups still have their
ids in the name, with the drivers cgroupfs and systemd, and with cgroup v1 and v2.
"""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path, PurePosixPath
from typing import NamedTuple

PROC = Path("/proc")
_CONTAINER_ID = re.compile(r"[/-]([0-9a-f]{64})\b")
_ESCAPED = re.compile(r"\\([0-7]{3})")


class Location(NamedTuple):
    """A folder as all mount namespaces know it: its file system's device, and its path from that system's root."""

    device: str
    path: PurePosixPath

    def contains(self, other: Location) -> bool:
        return self.device == other.device and other.path.is_relative_to(self.path)


class MountEntry(NamedTuple):
    source: Location
    target: PurePosixPath
    is_writable: bool


def _read(pid: int | str, name: str) -> str:
    """Return a file of a process, or "" if the process has ended."""
    try:
        return os.fsdecode((PROC / str(pid) / name).read_bytes())
    except OSError:
        return ""


def is_in_container(pid: int, container_id: str) -> bool:
    """Tell whether this number still means a process of that container."""
    return container_id in _CONTAINER_ID.findall(_read(pid, "cgroup"))


def list_first_processes() -> dict[str, int]:
    """Return the oldest process of each container on this host, by the container's id.

    A container inside another one counts as the outer one, unless this host is that outer container."""
    own_ids = set(_CONTAINER_ID.findall(_read("self", "cgroup")))
    oldest: dict[str, tuple[int, int]] = {}
    for pid in filter(str.isdecimal, os.listdir(PROC)):
        ids = [found for found in _CONTAINER_ID.findall(_read(pid, "cgroup")) if found not in own_ids]
        if not ids:
            continue
        with contextlib.suppress(IndexError):  # it has ended meanwhile
            start_time = int(_read(pid, "stat").rpartition(")")[2].split()[19])  # see proc_pid_stat(5)
            age_order = (start_time, int(pid))
            oldest[ids[0]] = min(age_order, oldest.get(ids[0], age_order))
    return {container_id: pid for container_id, (_, pid) in oldest.items()}


def parse_mounts(text: str) -> list[MountEntry]:
    """Parse the format of proc_pid_mountinfo(5). A later entry hides an earlier one."""

    def parse_path(field: str) -> PurePosixPath:
        return PurePosixPath(_ESCAPED.sub(lambda match: chr(int(match[1], 8)), field))

    entries = []
    for line in filter(None, text.split("\n")):
        _, _, device, root, target, options, *_ = line.split(" ")
        entries.append(MountEntry(Location(device, parse_path(root)), parse_path(target), options.startswith("rw")))
    return entries


def read_mounts(pid: int | str) -> list[MountEntry]:
    return parse_mounts(_read(pid, "mountinfo"))


def locate(folder: Path) -> Location:
    """Return the location of one of this process's folders."""
    path = PurePosixPath(folder.resolve())
    around = [entry for entry in read_mounts("self") if path.is_relative_to(entry.target)]
    innermost = max(reversed(around), key=lambda entry: len(entry.target.parts))
    return Location(innermost.source.device, innermost.source.path / path.relative_to(innermost.target))
