"""Makes one read-only mount of a project's small folder, as Compose does. Pure.

The folder travels as configs, which the spec mounts on an empty tmpfs (swarm_client/compose/local_paths.py).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from swarm_agent.model.specs import ContainerSpec, Mount, TmpfsOptions
from swarm_client.rules.folders import clean_path, is_inside

from .files import PlannedFile

_OF_FOLDER = TmpfsOptions(mode=0o755)
_SENT_NAME = re.compile(r"[-_][0-9a-f]{8}(?![0-9a-zA-Z])")  # a sent file's name ends with a digest of its path


def join_folders(spec: ContainerSpec, files: Sequence[PlannedFile]) -> tuple[list[Mount], list[PlannedFile]]:
    """Return the spec's mounts without the tmpfs of each folder, and the files with their folders."""
    folders = [mount for mount in spec.mounts if _is_sent_folder(mount, spec)]
    targets = {clean_path(mount.target) for mount in spec.mounts}
    joined = {clean_path(mount.target) for mount in folders}

    def place(file: PlannedFile) -> PlannedFile:
        around = max((it for it in targets if it != file.target and is_inside(file.target, it)), key=len, default="")
        return replace(file, folder=around) if around in joined else file

    placed = list(map(place, files))
    filled = {file.folder for file in placed}
    return [mount for mount in spec.mounts if clean_path(mount.target) not in filled], placed


def _is_sent_folder(mount: Mount, spec: ContainerSpec) -> bool:
    """A path of the host inside it may be a file or a folder, and only the engine can create the right mount point."""
    if mount.type != "tmpfs" or mount.tmpfs_options != _OF_FOLDER:
        return False
    sent = (it.file.name for it in spec.configs if it.file is not None and _SENT_NAME.search(it.config_name))
    inner = (it for it in spec.mounts if is_inside(it.target, mount.target))
    may_be_file = any(it.type == "bind" or (it.volume_options and it.volume_options.subpath) for it in inner)
    return any(is_inside(target, mount.target) for target in sent) and not may_be_file
