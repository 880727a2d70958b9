"""The paths of a task that `swarm cp` cannot reach.

The engine copies to and from a container's files on disk. So it succeeds beneath a tmpfs, where the task sees nothing.
"""

from __future__ import annotations

import os
import posixpath
from pathlib import PurePosixPath

from swarm_client.api.errors import ClientError
from swarm_client.api.parts import file_name_of
from swarm_client.api.schema import Task
from swarm_client.deploy.data.project_folders import CONTENT
from swarm_client.deploy.state import list_mounts

_TMPFS, _FILE = "tmpfs", "secret or config"
_OF_THE_SYSTEM = tuple(map(PurePosixPath, ("/dev", "/proc", "/sys")))

Mounts = dict[PurePosixPath, str]
"""The type of each target."""


def check_target(task: Task, source: str, path: str) -> list[str]:
    """Return the warnings. Raises ClientError if the task would not see all of the local `source` at `path`."""
    mounts, name = _mounts_of(task), os.path.basename(source.rstrip("/"))
    root = _absolute(path) / ("" if source == "-" or name == ".." else name)
    below = [it for it in mounts if root in it.parents and os.path.lexists(os.path.join(source, it.relative_to(root)))]
    reached = list(filter(None, [_mount_at(mounts, root), *below]))
    for target in reached:
        if mounts[target] == _FILE or _is_project_folder(mounts, target):
            raise ClientError(f"{target} is read-only in the task", remedy="change it in the project, and deploy")
        if mounts[target] == _TMPFS:
            remedy = "use a pipe, as in `swarm exec SERVICE tee PATH < FILE`"
            raise ClientError(f"{target} is in memory (tmpfs), and Docker cannot copy files into it", remedy=remedy)
    text = "is the task's own copy of a folder, so a command that stops or replaces the task will require --drop-writes"
    return [f"{it} {text}" for it in reached if mounts[it] == CONTENT]


def check_source(task: Task, path: str) -> list[str]:
    """Return a text for each part that a copy of `path` lacks. Raises ClientError if that is all of it."""
    mounts, root = _mounts_of(task), _absolute(path)
    target = _mount_at(mounts, root)
    if target and mounts[target] == _TMPFS and not any(root in it.parents for it in mounts):
        remedy = "use a pipe, as in `swarm exec SERVICE cat PATH > FILE`"
        raise ClientError(f"{target} is in memory (tmpfs), and Docker cannot copy files out of it", remedy=remedy)
    in_memory = [it for it, kind in mounts.items() if kind == _TMPFS and it not in _OF_THE_SYSTEM]
    lacking = [it for it in in_memory if it.is_relative_to(root) and not _is_project_folder(mounts, it)]
    return [f"{it} is in memory, so the copy lacks its files" for it in lacking]


def _absolute(path: str, folder: str = "/") -> PurePosixPath:
    return PurePosixPath(posixpath.normpath("/" + posixpath.join(folder, path).lstrip("/")))


def _mounts_of(task: Task) -> Mounts:
    mounts = dict.fromkeys(_OF_THE_SYSTEM, _TMPFS)
    for mount in list_mounts({"TaskTemplate": task["Spec"]}):
        mounts[_absolute(mount["Target"])] = mount.get("Type", "")
    container = task["Spec"].get("ContainerSpec", {})
    for entries, folder in ((container.get("Secrets"), "/run/secrets"), (container.get("Configs"), "/")):
        for name in filter(None, map(file_name_of, entries or ())):
            mounts[_absolute(name, folder)] = _FILE
    return mounts


def _mount_at(mounts: Mounts, path: PurePosixPath) -> PurePosixPath | None:
    return next((it for it in (path, *path.parents) if it in mounts), None)


def _is_project_folder(mounts: Mounts, target: PurePosixPath) -> bool:
    """A deployment turns a small folder into a tmpfs with a config for each file."""
    return mounts[target] == _TMPFS and any(kind == _FILE and target in it.parents for it, kind in mounts.items())
