"""Reads whether a file that travels as a secret or config is private on the user's machine."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Any

from ..rules.file_owners import READER, narrow_by_folders
from .project import Project
from .secret_files import is_env_file, is_private_key, list_declared_files


def describe_privacy(path: str, project: Project, mounted: str = "") -> dict[str, Any]:
    """Return the key `private` for the reference to a private file; nothing for one that everybody may read.
    `mounted` is the folder through which the container sees the file. deploy/plan/private_files.py applies the key.

    The mode of a file with secrets always counts. This machine may lack a file that the stored variables stand in for,
    which then keeps the mode that it was deployed with."""
    if path in project.stand_ins and not os.path.isfile(path):
        return {"keeps_owner": True}
    if not (private := _read_privacy(path, project, mounted)):
        return {}
    has_secrets = path in list_declared_files(project) or is_env_file(path, project) or is_private_key(path)
    return {"private": {**private, "is_deliberate": private["is_deliberate"] or has_secrets}}


def is_made_private(path: str, project: Project, mounted: str) -> bool:
    """Return whether a file is private by the user's choice, and not by a strict umask."""
    return not os.path.isdir(path) and bool(_read_privacy(path, project, mounted).get("is_deliberate"))


def _read_privacy(path: str, project: Project, mounted: str) -> dict[str, Any]:
    """Under a strict umask all files look private, so `is_deliberate` compares the file with the project's folder and
    its compose files."""
    try:
        around = [_read_owner(it) for it in Path(path).parents if mounted and it.is_relative_to(mounted)]
        around += map(_read_owner, _list_folders_of_target(path, project))
        file_uid, file_gid, mode = narrow_by_folders(_read_owner(Path(path)), around)
        folder = os.stat(project.request.folder)
    except OSError:  # its reader reports the error
        return {}
    if mode & stat.S_IROTH:
        return {}
    usual = folder.st_mode
    sources = (os.path.join(project.request.folder, it) for it in project.request.sources if isinstance(it, str))
    for file in filter(os.path.isfile, sources):
        usual |= os.stat(file).st_mode
    has_other_owner = file_uid not in (0, folder.st_uid)
    is_for_a_group = file_uid == 0 and file_gid not in (0, folder.st_gid) and bool(mode & stat.S_IRGRP)
    is_given_away = has_other_owner or is_for_a_group
    uid, gid = (str(file_uid), str(file_gid)) if is_given_away else (READER, READER)
    is_deliberate = is_given_away or bool(usual & ~mode & 0o644)
    return {"uid": uid, "gid": gid, "mode": f"{mode:04o}", "is_deliberate": is_deliberate}


def _list_folders_of_target(path: str, project: Project) -> list[Path]:
    """Return the project's subfolders around the target of a link, whose content the service gets."""
    if not os.path.islink(path):
        return []
    top = Path(project.request.folder).resolve()
    return [folder for folder in Path(path).resolve().parents if top in folder.parents]


def _read_owner(path: Path) -> tuple[int, int, int]:
    status = path.stat()
    return status.st_uid, status.st_gid, status.st_mode & 0o777
