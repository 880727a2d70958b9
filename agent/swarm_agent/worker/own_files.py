"""Finds and copies the files that a container has written outside its mounts. The functions raise EngineError.

The engine compares the container with its whole image for that, so a task is searched less and less often.
"""

from __future__ import annotations

import contextlib
import io
import json
import posixpath
import re
import tarfile
from base64 import b64decode
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from typing import NamedTuple

import msgspec

from swarm_agent.system.engine import refusal, suppress_refusal
from swarm_client.rules.folders import is_in_scratch, is_inside

from .engine_calls import Engine

MUCH = 10 << 20  # bytes of new files that count as data, whatever they are
MOST_READ = 200  # paths that one look reads; more than that are data too
MOST_NAMED = 3
COMPARE_SECONDS = 600.0
FIRST_SEARCH, LONGEST_PAUSE = 30.0, 6 * 3600.0  # seconds
PAUSE_FACTOR = 5

_CHANGED, _ADDED = 0, 1  # the engine's kinds of changes; the third is a deletion
_FOLDER_BIT = 1 << 31  # in Go's file modes
_SQLITE = b"SQLite format 3\0"
_DATABASE = re.compile(r".*(\.(sqlite3?|db|duckdb|rdb|aof|mdb)|/(PG_VERSION|ibdata1|WiredTiger|wal/\d{8}))")
_TEMPORARY = re.compile(
    r"/(tmp|run|dev|var/(tmp|run|log|lock|lib/(apt|dpkg)))(/.*)?|.*/(\.?cache|__pycache__|\.npm|logs?)(/.*)?|.*\.(log|pid)"
    r"|(/usr)?/sbin/docker-init|.*/\.(ash|bash)_history"
)
_OF_SYSTEM = ("/etc", "/usr/lib", "/usr/share")  # programs compile settings there, such as Postfix's aliases.db


class _FileChange(msgspec.Struct, frozen=True, rename="pascal"):
    path: str
    kind: int


class WrittenPaths(msgspec.Struct, frozen=True, rename="pascal"):
    data: list[str]  # database files, or the largest paths if there is much
    files: list[str]  # any that are not among the system's


class _Writes(NamedTuple):
    paths: list[str]  # without the folders that contain others
    roots: list[str]  # the fewest paths that contain all of them, and no mount


def is_search_due(began: float, searched: float, now: float) -> bool:
    """Most programs create their data soon after their start, so the pauses grow with the task's age."""
    return now - searched >= min(max(FIRST_SEARCH, PAUSE_FACTOR * (searched - began)), LONGEST_PAUSE)


def _choose_roots(changes: Sequence[_FileChange], mounts: Collection[str]) -> list[_FileChange]:
    """Return the new files and folders, and what has changed without having changes inside."""
    parents = {posixpath.dirname(change.path) for change in changes}
    usable = [it for it in changes if not any(is_inside(at, it.path) or is_inside(it.path, at) for at in mounts)]
    added = {change.path for change in usable if change.kind == _ADDED}
    tops = (it for it in usable if posixpath.dirname(it.path) not in added)
    return [it for it in tops if it.kind == _ADDED or (it.kind == _CHANGED and it.path not in parents)]


async def _list_writes(
    engine: Engine, container_id: str, mounts: Collection[str], labels: Mapping[str, str]
) -> _Writes:
    path = f"/containers/{container_id}/changes"
    listed = await engine.get(list[_FileChange] | None, path, timeout=COMPARE_SECONDS) or []  # type: ignore[arg-type]
    roots = []
    for root in _choose_roots(listed, mounts):
        is_lasting = not _TEMPORARY.fullmatch(root.path) and not is_in_scratch(labels, root.path)
        if is_lasting and (root.kind == _ADDED or not await _is_folder(engine, container_id, root.path)):
            roots.append(root.path)
    parents = {posixpath.dirname(change.path) for change in listed}
    leaves = (it for it in listed if it.path not in parents)
    lasting = (it.path for it in leaves if not _TEMPORARY.fullmatch(it.path) and not is_in_scratch(labels, it.path))
    return _Writes([path for path in lasting if any(is_inside(path, root) for root in roots[:MOST_READ])], roots)


async def _is_folder(engine: Engine, container_id: str, path: str) -> bool:
    async with engine.open("HEAD", f"/containers/{container_id}/archive", {"path": path}) as reply:
        described = reply.headers.get("X-Docker-Container-Path-Stat")
    return described is not None and bool(json.loads(b64decode(described))["mode"] & _FOLDER_BIT)


async def _list_mount_targets(engine: Engine, container_id: str) -> list[str]:
    return [mount.destination for mount in (await engine.inspect(container_id)).mounts or ()]


async def find_files(engine: Engine, container_id: str, labels: Mapping[str, str]) -> WrittenPaths:
    """Return some of the container's lasting files. `labels` are its service's."""
    with suppress_refusal(404):
        writes = await _list_writes(engine, container_id, await _list_mount_targets(engine, container_id), labels)
        own = [path for path in writes.paths if not any(is_inside(path, folder) for folder in _OF_SYSTEM)]
        named = [path for path in own if _DATABASE.fullmatch(path)]
        data = named or await _read_roots(engine, container_id, writes.roots)
        return WrittenPaths(data[:MOST_NAMED], own[:MOST_NAMED])
    return WrittenPaths([], [])


async def _read_roots(engine: Engine, container_id: str, roots: Sequence[str]) -> list[str]:
    """Return the SQLite files, or else the largest paths if all of them together are much."""
    sizes: dict[str, int] = {}
    for root in roots[:MOST_READ]:
        archive = bytearray()
        with suppress_refusal(404, 500):  # it is gone, or the engine cannot read a container with a mount at a link
            async with engine.stream("GET", f"/containers/{container_id}/archive", {"path": root}) as content:
                while len(archive) <= MUCH and (chunk := await content.readany()):
                    archive += chunk
        if databases := _find_sqlite_files(bytes(archive)):
            return [posixpath.join(posixpath.dirname(root), name) for name in databases]
        sizes[root] = len(archive)
        if sum(sizes.values()) > MUCH:
            break
    is_much = sum(sizes.values()) > MUCH or len(roots) > MOST_READ
    return sorted(sizes, key=sizes.__getitem__, reverse=True) if is_much else []


def _find_sqlite_files(archive: bytes) -> list[str]:
    """The archive may be cut off."""
    found = []
    with contextlib.suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(archive)) as members:
        for member in members:
            is_lasting = member.isfile() and not _TEMPORARY.fullmatch(f"/-/{member.name}")
            if is_lasting and archive.startswith(_SQLITE, member.offset_data):
                found.append(member.name)
    return found


async def copy_writes(engine: Engine, source: str, target: str) -> None:
    """Give a new container the lasting files that a stopped one has added or changed, with their owners."""
    mounts = [*await _list_mount_targets(engine, source), *await _list_mount_targets(engine, target)]
    for root in (await _list_writes(engine, source, mounts, {})).roots:
        async with engine.stream("GET", f"/containers/{source}/archive", {"path": root}) as content:
            await _make_folder(engine, target, posixpath.dirname(root))
            await _extract(engine, target, posixpath.dirname(root), content.iter_any())


async def _make_folder(engine: Engine, container_id: str, folder: str) -> None:
    """Create the parent of a path that lies beside a mount, unless the container has it."""
    if not await _is_folder(engine, container_id, folder):
        entry = tarfile.TarInfo(folder.lstrip("/"))
        entry.type, entry.mode = tarfile.DIRTYPE, 0o755
        await _extract(engine, container_id, "/", entry.tobuf() + bytes(2 * tarfile.BLOCKSIZE))


async def _extract(engine: Engine, container_id: str, folder: str, archive: bytes | AsyncIterator[bytes]) -> None:
    path = f"/containers/{container_id}/archive"
    async with engine.open("PUT", path, {"path": folder}, archive, timeout=None) as reply:
        if reply.status >= 400:
            raise refusal(reply.status, await reply.read())
