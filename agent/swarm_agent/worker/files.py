"""Secrets and configs as files on a tmpfs of the host, each bind-mounted read-only into the container.

The engine's API cannot put files on a container's tmpfs before the container starts. Only root can enter the folder. A
task's files stay as long as its container exists, because the engine may start it again.
"""

from __future__ import annotations

import base64
import logging
import os
import posixpath
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_agent.model.errors import refusing
from swarm_agent.model.objects import Config, Secret
from swarm_agent.model.specs import BindOptions, ContainerSpec, Driver, FileTarget, Mount
from swarm_client.rules.file_owners import READER
from swarm_client.rules.folders import is_inside

from .gotemplate import TemplateError, expand
from .templates import payload_functions

log = logging.getLogger(__name__)

SECRETS_FOLDER = "/run/secrets"
CONFIGS_FOLDER = "/"
_MEMORY_FILESYSTEMS = ("tmpfs", "ramfs")
# The runtime remounts a plain read-only bind, which drops the `noexec` of /run. A recursive one would keep it.
_EXECUTABLE = BindOptions(read_only_non_recursive=True)


class FilesError(Exception):
    """A task's secret or config is missing or cannot be written. The message becomes the task's error."""


class MissingDependency(FilesError):
    """The task refers to a secret or config that this node has not received (yet)."""


@dataclass(frozen=True, slots=True)
class PlannedFile:
    target: str
    data: bytes
    uid: int
    gid: int
    mode: int
    read_only: bool = True
    is_for_reader: bool = False  # it gets its owner when the container exists (private_files.py)
    folder: str = ""  # the target of the folder that has it, if it is no mount of its own (sent_folders.py)


@dataclass(frozen=True, slots=True)
class Confinement:
    """How the engine confines containers. `uid` and `gid`: the host's ids of their root, not 0 with `userns-remap`."""

    uid: int = 0
    gid: int = 0
    selinux: bool = False


def confinement(info: Mapping[str, Any]) -> Confinement:
    """Read the engine's GET /info. It shows the remapped ids only in its folder's name: /var/lib/docker/UID.GID."""
    options = {option.partition(",")[0] for option in info.get("SecurityOptions") or ()}
    ids = re.search(r"/(\d+)\.(\d+)$", info.get("DockerRootDir", "")) if "name=userns" in options else None
    uid, gid = map(int, ids.groups()) if ids else (0, 0)
    return Confinement(uid, gid, "name=selinux" in options)


def plan_files(
    spec: ContainerSpec,
    secrets: Mapping[str, Secret],
    configs: Mapping[str, Config],
    values: Mapping[str, Any],
) -> list[PlannedFile]:
    """The files of a task. `spec` has its templates expanded; `values` is the template context for payloads.

    Raises `MissingDependency`, `FilesError` or `TemplateError`.
    """
    secret_data: dict[str, bytes] = {}
    config_data: dict[str, bytes] = {}
    wanted: list[tuple[FileTarget, str, str, bytes, Driver | None]] = []
    for reference in spec.secrets:
        if reference.file is None:
            raise FilesError(f"malformed secret reference {reference.secret_name}: no target provided")
        secret = secrets.get(reference.secret_id)
        if secret is None:
            raise MissingDependency(f"secret {reference.secret_name} ({reference.secret_id}) is not on this node")
        data = secret_data[reference.file.name] = _payload(secret.spec.data, reference.secret_name)
        wanted.append((reference.file, SECRETS_FOLDER, "secret", data, secret.spec.templating))
    for entry in spec.configs:
        if entry.file is None:  # read by the runtime itself (credential spec), not a file
            continue
        config = configs.get(entry.config_id)
        if config is None:
            raise MissingDependency(f"config {entry.config_name} ({entry.config_id}) is not on this node")
        data = config_data[entry.file.name] = _payload(config.spec.data, entry.config_name)
        wanted.append((entry.file, CONFIGS_FOLDER, "config", data, config.spec.templating))
    # Templates may refer to each other's raw content, so expand them only after all content is collected.
    functions = payload_functions(spec.env, secret_data, config_data)
    planned = []
    for file, folder, kind, data, templating in wanted:
        if templating is not None and templating.name:
            if templating.name != "golang":
                raise FilesError(f"{kind} {file.name}: templating driver {templating.name!r} is unknown")
            try:
                data = expand(data.decode(), values, functions).encode()
            except (UnicodeDecodeError, TemplateError) as error:
                raise TemplateError(f"expanding {kind} {file.name} failed: {error}") from None
        target = posixpath.normpath(posixpath.join(folder, file.name))  # an absolute name ignores the folder
        is_for_reader = file.uid == READER
        uid, gid = (0, 0) if is_for_reader else (_number(file.uid, file.name), _number(file.gid, file.name))
        planned.append(PlannedFile(target, data, uid, gid, file.mode & 0o7777, is_for_reader=is_for_reader))
    return planned


def _payload(data: str, name: str) -> bytes:
    """Decode the content from base64. Clients send either the standard or the URL-safe alphabet."""
    with refusing(f"{name}: its content is not base64: ", FilesError):
        return base64.b64decode(data.replace("-", "+").replace("_", "/") + "=" * (-len(data) % 4), validate=True)


def _number(text: str, name: str) -> int:
    if text and not text.isdecimal():
        raise FilesError(f"{name}: owner {text!r} is not a number")
    return int(text or 0)


# --- on the host (blocking; called in a thread) ----------------------------------------------------------------------


class FileStore:
    """The folder of all tasks' files. `root` is under the run directory, unless the files may be on a disk."""

    def __init__(self, root: Path, *, in_memory: bool = True) -> None:
        self.root = root
        self._in_memory = in_memory

    def prepare(self) -> None:
        """Create the folder on a memory file system. Raises `FilesError` if it would be on a disk."""
        self.root.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.root.chmod(0o700)
        if not self._in_memory or filesystem_of(self.root) in _MEMORY_FILESYSTEMS:
            return
        command = ["mount", "-t", "tmpfs", "-o", "nosuid,nodev,mode=0700", "swarm-agent-files", str(self.root)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise FilesError(f"{self.root} is on a disk, and mounting a tmpfs there failed: {done.stderr.strip()}")

    def write(
        self, task_id: str, files: Sequence[PlannedFile], root: tuple[int, int] = (0, 0), points: Sequence[str] = ()
    ) -> list[Mount]:
        """Write a task's files, replacing old ones, and return their mounts. `root`: the host's uid and gid of the
        container's root. `points`: the targets of its other mounts, which a read-only folder must have."""
        self.prepare()
        self.remove(task_id)
        (self.root / task_id).mkdir(mode=0o700)
        mounts: dict[str, Mount] = {}
        for file, (source, path) in zip(files, self._locate(task_id, files), strict=True):
            inside = [posixpath.relpath(it, file.folder) for it in points if file.folder and is_inside(it, file.folder)]
            for folder in (path.parent, *(source / it for it in inside)) if file.folder else ():
                _make_folders(folder, root)
            path.touch(0o600, exist_ok=False)
            path.write_bytes(file.data)
            os.chown(path, root[0] + file.uid, root[1] + file.gid)
            path.chmod(file.mode)
            target, options = file.folder or file.target, _EXECUTABLE if file.read_only else None
            mounts[target] = Mount(
                type="bind", source=str(source), target=target, read_only=file.read_only, bind_options=options
            )
        return list(mounts.values())

    def _locate(self, task_id: str, files: Sequence[PlannedFile]) -> Iterator[tuple[Path, Path]]:
        """Yield the source of each file's mount, and the file's own path."""
        sources: dict[str, Path] = {}
        for number, file in enumerate(files):
            own = self.root / task_id / str(number)
            source = sources.setdefault(file.folder, own) if file.folder else own
            yield source, source / posixpath.relpath(file.target, file.folder) if file.folder else own

    def give(self, task_id: str, files: Sequence[PlannedFile], owners: Sequence[tuple[int, int]]) -> None:
        """Give each written file that is for its reader to its owner."""
        for file, (_source, path), owner in zip(files, self._locate(task_id, files), owners, strict=True):
            if file.is_for_reader:
                os.chown(path, *owner)

    def label(self, task_id: str, label: str) -> None:
        """Give a task's files the SELinux label of its container. As in Swarm, a failure is only logged, because a
        permissive host needs no label."""
        try:
            for path in (self.root / task_id).rglob("*"):
                os.setxattr(path, "security.selinux", label.encode())
        except OSError as error:
            log.warning("task %s: cannot give its secrets and configs the SELinux label %s: %s", task_id, label, error)

    def remove(self, task_id: str) -> None:
        shutil.rmtree(self.root / task_id, ignore_errors=True)

    def tasks(self) -> list[str]:
        """Ids of the tasks that have files."""
        try:
            return [entry.name for entry in self.root.iterdir()]
        except FileNotFoundError:
            return []

    def remove_all(self) -> None:
        """Remove all files, and unmount the folder if it is a mount point."""
        if self.root.is_mount():
            subprocess.run(["umount", "--lazy", str(self.root)], capture_output=True, check=False)
        shutil.rmtree(self.root, ignore_errors=True)


def _make_folders(folder: Path, owner: tuple[int, int]) -> None:
    for missing in [it for it in (folder, *folder.parents) if not it.exists()][::-1]:
        missing.mkdir()
        missing.chmod(0o755)
        os.chown(missing, *owner)


def filesystem_of(path: Path) -> str:
    """The file system type of an existing path, such as "tmpfs"; "" if it is unknown."""
    command = ["stat", "--file-system", "--format=%T", str(path)]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
