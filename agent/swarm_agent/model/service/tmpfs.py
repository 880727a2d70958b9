"""The options of a tmpfs mount. Pure.

An engine takes them in two places. A mount's `TmpfsOptions.Options` exists since API 1.46, and allows only exec and
noexec. `HostConfig.Tmpfs` takes all of these options in every supported engine, so the worker uses that.
"""

from __future__ import annotations

import re

from swarm_agent.model.specs import Mount, TmpfsOptions

_OPTION = re.compile(
    r"defaults|r[ow]|a?sync|dirsync|(no)?(exec|suid|dev|mand|(dir|rel|strict)?atime)|r?(private|shared|slave|unbindable)"
    r"|[ug]id=[0-9]+|mode=[0-7]+|size=[0-9]+[kKmMgGtT%]?|nr_(inodes|blocks)=[0-9]+[kKmMgG]?|mpol=[a-z_=]+(:[0-9-]+)?"
)
"""What both the engine (MergeTmpfsOptions in moby/sys/mount) and the kernel (tmpfs(5)) accept."""


def options_of(mount: Mount) -> list[str]:
    """A tmpfs mount's further options, as NAME or NAME=VALUE."""
    given = mount.tmpfs_options if mount.type == "tmpfs" else None
    return ["=".join(parts) for parts in given.options] if given is not None else []


def is_valid(option: str) -> bool:
    return _OPTION.fullmatch(option) is not None


def mount_data(mount: Mount) -> str:
    """All settings of a tmpfs mount, as `mount -o` takes them. The last one of a kind counts."""
    given = mount.tmpfs_options or TmpfsOptions()
    settings = ["ro"] if mount.read_only else []
    if given.mode:
        settings.append(f"mode={given.mode:o}")
    if given.size_bytes:
        settings.append(f"size={given.size_bytes}")
    return ",".join([*settings, *options_of(mount)])
