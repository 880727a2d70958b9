"""What a proof's container gets in place of the service's mounts. Nothing of it is a real volume or a host's path.

| The service's mount                  | The proof's                       |
| a volume with a backup               | the restored folder               |
| content, or another merged folder    | a copy of the project's files     |
| another data folder                  | an empty folder                   |
| any other volume, also one of NFS    | an anonymous volume               |
| a bind mount, also a socket          | nothing                           |
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path

from swarm_agent.model.specs import Mount, VolumeOptions
from swarm_agent.model.volume.merged_folders import files_of
from swarm_agent.model.volume.project_folders import CONTENT, is_data
from swarm_agent.worker import subpaths
from swarm_agent.worker.subpaths import resolve_subpath


def image_of(mount: Mount, restored: Mapping[str, Path]) -> str:
    """The image with the mount's files; "" if it needs none."""
    if mount.type == CONTENT:
        return mount.source
    return "" if mount.source in restored else files_of(mount)


def replacements(
    mounts: Sequence[Mount], volumes: Mapping[str, Path], contents: Mapping[str, Path], scratch: Path
) -> tuple[list[Mount], list[Path]]:
    """The mounts, and the new folders that the container's user must own. `volumes` are by name, `contents` by image.
    Blocking. Raises VolumeError."""
    found, folders = [], dict.fromkeys(contents.values())
    for mount in mounts:
        if mount.type == "volume" and mount.source in volumes:
            found.append(_bind(mount, volumes[mount.source]))
        elif image := image_of(mount, volumes):
            found.append(_bind(mount, contents[image]))
        elif is_data(mount):
            folder = scratch / f"empty-{len(found)}"
            folder.mkdir(mode=0o755)
            folders[folder] = None
            found.append(_bind(mount, folder))
        elif mount.type == "volume":
            options = VolumeOptions(no_copy=mount.volume_options is not None and mount.volume_options.no_copy)
            found.append(Mount(type="volume", target=mount.target, volume_options=options))
    return found, list(folders)


def _subpath(mount: Mount) -> str:
    return mount.volume_options.subpath if mount.volume_options is not None else ""


def _bind(mount: Mount, root: Path) -> Mount:
    path = resolve_subpath(root, _subpath(mount))
    if not path.exists():
        with subpaths.opened(root, _subpath(mount)):
            pass
    return Mount(type="bind", source=str(path), target=mount.target, read_only=mount.read_only)


def make_empty(name: str, restored: Path, empty: Path, mounts: Sequence[Mount]) -> None:
    """Make the control's folder for a volume. Each mounted folder has the owner and mode of the restored one."""
    empty.mkdir()
    for subpath in {"", *(_subpath(it) for it in mounts if it.source == name)}:
        if (original := resolve_subpath(restored, subpath)).is_dir():
            with subpaths.opened(empty, subpath) as folder:
                status = original.stat()
                os.chown(folder, status.st_uid, status.st_gid)
                os.chmod(folder, stat.S_IMODE(status.st_mode))
