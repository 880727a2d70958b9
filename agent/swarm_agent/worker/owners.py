"""Gives a project's folders to the container's user, before it starts.

On one machine, people run `chown` for that. They cannot reach a new folder on a cluster before its task does.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import re
import tarfile
from collections.abc import Sequence
from pathlib import Path

from swarm_agent.model.service.container_labels import COPY
from swarm_agent.model.specs import Mount, VolumeOptions
from swarm_agent.model.volume.merged_folders import is_merged
from swarm_agent.model.volume.project_folders import OWNER, is_data
from swarm_agent.system.engine import EngineRefusal, suppress_refusal

from .engine_calls import Engine
from .files import confinement
from .subpaths import opened, root_of

LARGEST_TABLE = 1 << 20  # bytes of /etc/passwd or /etc/group
_OWNER = re.compile(r"([0-9]{1,9}):([0-9]{1,9}):([0-7]{3,4})")
Ids = tuple[int, int]


async def hand_over(engine: Engine, container_id: str, mounts: Sequence[Mount], copies: Sequence[Path]) -> None:
    """Set the owner of the copies of content, and of the writable data folders that still belong to root."""
    data = [mount for mount in mounts if is_data(mount) and not mount.read_only]
    if not data and not copies:
        return
    name, shift = (await engine.inspect(container_id)).config.user, confinement(await engine.info())
    uid, gid = ids_of(name, *await read_accounts(engine, container_id)) if name else (0, 0)
    for copy in copies if uid else ():
        await asyncio.to_thread(_give_tree, copy, (uid + shift.uid, gid + shift.gid))
    for mount in data:
        options = mount.volume_options or VolumeOptions()
        stated = _OWNER.fullmatch(options.labels.get(OWNER, ""))
        ids = (int(stated[1]), int(stated[2])) if stated and int(stated[1]) else (uid, gid)
        owner, mode = (ids[0] + shift.uid, ids[1] + shift.gid), int(stated[3], 8) if stated else 0
        await asyncio.to_thread(_give_folder, await root_of(engine, mount), mount, shift.uid, owner, mode)


def ids_of(user: str, passwd: str, group: str) -> Ids:
    """The ids for USER[:GROUP]. An unknown name gives 0; the engine reports it at the start."""

    def field(table: str, name: str, index: int) -> int:
        rows = (line.split(":") for line in table.splitlines())
        text = next((row[index] for row in rows if len(row) > 3 and name in (row[0], row[2])), "")
        return int(text) if text.isdecimal() else 0

    name, _, group_name = user.partition(":")
    uid = int(name) if name.isdecimal() else field(passwd, name, 2)
    if not group_name:
        return uid, field(passwd, name, 3)
    return uid, int(group_name) if group_name.isdecimal() else field(group, group_name, 2)


async def read_accounts(engine: Engine, container_id: str) -> tuple[str, str]:
    """Return a container's /etc/passwd and /etc/group. Raises EngineError.

    The engine reads no file of a container that has a mount at a link, such as /etc/localtime. A container of the same
    image without mounts then stands in."""
    with contextlib.suppress(EngineRefusal):
        return await _read(engine, container_id, "/etc/passwd"), await _read(engine, container_id, "/etc/group")
    image = (await engine.inspect(container_id)).image
    body = {"Image": image, "Entrypoint": ["never-started"], "HostConfig": {"NetworkMode": "none"}}
    bare = await engine.create(f"{COPY}accounts-{container_id[:12]}", body)
    try:
        return await _read(engine, bare, "/etc/passwd"), await _read(engine, bare, "/etc/group")
    finally:
        await engine.remove(bare)


async def _read(engine: Engine, container_id: str, path: str) -> str:
    """A text file of a container; "" if it has none."""
    with suppress_refusal(404), contextlib.suppress(tarfile.TarError):
        data = b""
        async with engine.stream("GET", f"/containers/{container_id}/archive", {"path": path}) as content:
            while len(data) < LARGEST_TABLE and (piece := await content.readany()):
                data += piece
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            if (member := archive.next()) and member.isfile() and (file := archive.extractfile(member)):
                return file.read().decode(errors="replace")
    return ""


def _give_tree(root: Path, owner: Ids) -> None:
    os.chown(root, *owner)
    for folder, folders, names in os.walk(root):
        for name in (*folders, *names):
            os.lchown(os.path.join(folder, name), *owner)


def _give_files(top: int, root_uid: int, owner: Ids) -> None:
    """Another service's task may have brought the project's files first, as root's."""
    for _path, folders, names, folder in os.fwalk(dir_fd=top):
        for name in (*folders, *names):
            with contextlib.suppress(FileNotFoundError):
                if os.lstat(name, dir_fd=folder).st_uid in (0, root_uid):
                    os.chown(name, *owner, dir_fd=folder, follow_symlinks=False)


def _give_folder(root: Path, mount: Mount, root_uid: int, owner: Ids, mode: int) -> None:
    with opened(root, mount.volume_options.subpath if mount.volume_options else "") as folder:
        present = os.stat(folder).st_uid
        if present in (0, root_uid):
            if present != owner[0]:
                if is_merged(mount):
                    _give_files(folder, root_uid, owner)
                os.chown(folder, *owner)
            if mode:
                os.chmod(folder, mode)
