"""Who may read a project's files, and the words by which a deployment tells the agents. No I/O."""

from __future__ import annotations

import stat
from collections.abc import Iterable

READER = "auto"
"""As the UID and GID of a secret or config: the host chooses the account that will read it."""
PRIVATE = "swarm.task.private_files"
"""On a service: `true` makes its private files private, also those that it already has. `false` opens them to all."""
OWNERS = "swarm.deploy.owners"
"""On a service that was moved from Compose: UID:GID:MODE:TARGET of each file that was private on the server."""


def narrow_by_folders(file: tuple[int, int, int], folders: Iterable[tuple[int, int, int]]) -> tuple[int, int, int]:
    """Return a uid, gid and mode that protect a file as its folders do. In a task, these folders are open to all."""
    uid, gid, mode = file
    for folder_uid, folder_gid, folder_mode in folders:
        if mode & stat.S_IROTH and not folder_mode & stat.S_IXOTH:
            uid, gid, mode = folder_uid, folder_gid, mode & (0o770 if folder_mode & stat.S_IXGRP else 0o700)
    return uid, gid, mode
