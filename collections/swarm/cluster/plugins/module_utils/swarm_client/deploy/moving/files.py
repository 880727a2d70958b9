"""Reads the files that a Compose container has in its small mounts, with their owners and modes.

The engine is asked first. It refuses all paths of a container that has a mount on a symbolic link, such as
/etc/localtime, or of a file inside a read-only mount. The agent then reads the source.
"""

from __future__ import annotations

import contextlib
import io
import posixpath
from collections.abc import Collection, Iterable
from dataclasses import replace
from urllib.parse import urlencode

from ...api.answers import Json
from ...api.client import Client, join_path
from ...api.errors import ApiError
from ...rules.file_owners import narrow_by_folders
from ...rules.folders import is_inside
from .project import SECRETS, Container, Files, Permissions, name_source

_LARGEST_ARCHIVE = 5 << 20  # bytes; more than any folder that travels as configs
_DELETED = 2  # a kind of the engine's changes


class _Unreadable(Exception):
    """The message says why."""


def list_unmounted(container: Container, targets: Collection[str]) -> list[str]:
    """Return the outermost targets without a mount. Compose writes a secret or config without `file` to such a one."""
    mounted = {it["Destination"] for it in container.mounts}
    covering = {*targets, *mounted}
    outermost = (it for it in targets if not any(it != other and is_inside(it, other) for other in covering))
    return sorted(it for it in outermost if it not in mounted)


def add_files(client: Client, stack: str, container: Container, targets: Collection[str]) -> Container:
    """Return the container with the files that it has at these targets. Raises ClientError."""
    files: dict[str, Files] = {}
    permissions: Permissions = {}
    unread: dict[str, str] = {}
    for mount in (it for it in container.mounts if it["Destination"] in targets):  # an inner one comes later
        try:
            files[mount["Destination"]], found = _read_mount(client, stack, container, mount)
            permissions |= found
        except _Unreadable as error:
            unread[mount["Destination"]] = str(error)
    for target in list_unmounted(container, targets):
        try:
            files[target], _permissions = _read_from_engine(client, container, target)
        except ApiError as error:
            unread |= {} if error.is_absence else {target: error.reason}
        except _Unreadable as error:
            unread[target] = str(error)
    try:
        secrets = _list_written_secrets(client, container)
    except ApiError as error:
        secrets = ()
        unread.setdefault(SECRETS, error.reason)
    return replace(container, files=files, permissions=permissions, unread=unread, written_secrets=secrets)


def _list_written_secrets(client: Client, container: Container) -> tuple[str, ...]:
    try:
        files, _permissions = _read_from_engine(client, container, SECRETS)
    except (ApiError, _Unreadable) as error:
        if isinstance(error, ApiError) and error.is_absence:  # most containers lack the folder
            return ()
        return tuple(list_unmounted(container, _list_added_files(client, container, SECRETS)))
    return tuple(list_unmounted(container, files))


def _list_added_files(client: Client, container: Container, folder: str) -> list[str]:
    """Return what a container has in a folder beyond its image. The engine tells that even if it makes no archive."""
    changes = client.get(f"/containers/{container.id}/changes") or ()
    paths = [it["Path"] for it in changes if it["Kind"] != _DELETED and it["Path"].startswith(f"{folder}/")]
    return [path for path in paths if not any(other.startswith(f"{path}/") for other in paths)]


def _read_from_engine(client: Client, container: Container, target: str) -> tuple[Files, Permissions]:
    path = join_path("/containers", container.id, f"archive?{urlencode({'path': target})}")
    return _unpack_archive(_download(client.stream("GET", path)), target)


def _read_mount(client: Client, stack: str, container: Container, mount: Json) -> tuple[Files, Permissions]:
    target = mount["Destination"]
    with contextlib.suppress(ApiError, _Unreadable):
        return _read_from_engine(client, container, target)
    try:
        packed = _download(client.stream("POST", f"/swarm-agent/v1/originals/{stack}/read", source=name_source(mount)))
    except ApiError as error:
        raise _Unreadable(error.reason) from None
    return _unpack_archive(packed, target)


def _download(pieces: Iterable[bytes]) -> bytes:
    packed = bytearray()
    for piece in pieces:
        packed += piece
        if len(packed) > _LARGEST_ARCHIVE:
            raise _Unreadable(f"it is larger than {_LARGEST_ARCHIVE >> 20} MiB")
    return bytes(packed)


def _unpack_archive(packed: bytes, target: str) -> tuple[Files, Permissions]:
    """Return the files of an archive whose first entry is the target. A link counts as the file that it leads to."""
    import tarfile  # other deployments start faster without it

    try:
        return _read_members(packed, target)
    except tarfile.ReadError:  # the engine sends its status before it reads the files
        raise _Unreadable("its archive is incomplete") from None


def _read_members(packed: bytes, target: str) -> tuple[Files, Permissions]:
    import tarfile

    files: Files = {}
    permissions: Permissions = {}
    folders: Permissions = {}
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        members = archive.getmembers()
        if members[0].issym():
            raise _Unreadable("the image has a symbolic link there")
        for member in members:
            path = posixpath.normpath(posixpath.join(target, member.name.partition("/")[2]))
            with contextlib.suppress(KeyError, RecursionError):  # a link leads out of the folder, or to itself
                if opened := archive.extractfile(member):
                    files[path] = opened.read()
            owner = member.uid, member.gid, member.mode & 0o7777
            if member.isdir():
                folders[path] = owner
            elif member.isfile() or member.islnk():
                enclosing = (folders[it] for it in reversed(folders) if is_inside(path, it))
                permissions[path] = narrow_by_folders(owner, enclosing)
    return files, permissions
