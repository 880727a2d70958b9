# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Translates a service's `volumes` and `tmpfs`.

A path of the project exists only on the user's machine. So a file, or a small read-only folder, travels as configs.
"""

from __future__ import annotations

import os
import posixpath
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.blobs import LARGEST
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.labels import warn_about_misplaced
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Node
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.objects import Objects

MOST_FILES = 100
MOST_BYTES = 4 * 2**20
"""Limits for one folder. Configs live in the raft log and in every manager's memory."""

_ON_EVERY_HOST = ("/etc/localtime", "/etc/timezone", "/etc/ssl/certs", "/lib/modules", "/usr/share/zoneinfo")
_RECURSIVE = {
    "disabled": "non_recursive",
    "writable": "read_only_non_recursive",
    "readonly": "read_only_force_recursive",
}
_ALTERNATIVES = (
    "For data, use a named volume. For code, COPY it into the image. For a path that exists on the hosts, write it as "
    "an absolute path outside the project"
)
Entry = dict[str, Any]


def mounts_of(service: Node, objects: Objects) -> tuple[list[Entry], list[Entry]]:
    """Return a service's mounts, and its references to the configs that carry local files."""
    mounts: list[Entry] = []
    configs: list[Entry] = []
    for item in service["volumes"]:
        with objects.findings.collecting():
            if not item["target"]:
                raise item.error("the entry needs a target")
            if not _is_local(item, objects):
                mounts.append(_mount(item, objects))
            elif os.path.isdir(item.get("source")):
                configs += _folder(item, objects)
                # A bind mount hides what the image has in that folder. An empty tmpfs below the files does the same.
                mounts.append({"type": "tmpfs", "target": item.get("target"), "tmpfs_mode": "755"})
            else:
                configs.append(_file(item, objects))
    return [*mounts, *(_tmpfs(item.value) for item in service["tmpfs"])], configs


def ties_to_a_host(mount: Entry) -> bool:
    """Whether a mount's content exists on one host only."""
    if mount["type"] == "bind":
        return mount["source"] not in _ON_EVERY_HOST
    driver = mount.get("driver_config") or {}
    options = driver.get("options") or {}
    is_local = (driver.get("name") or "local") == "local" and options.get("type", "none") in ("none", "ext4", "xfs")
    return mount["type"] == "volume" and bool(mount.get("source")) and is_local


def is_plain_volume(mount: Entry) -> bool:
    """Whether a mount is a named volume that the cluster can manage."""
    driver = mount.get("driver_config") or {}
    is_plain = (driver.get("name") or "local") == "local" and not driver.get("options")
    return mount["type"] == "volume" and bool(mount.get("source")) and is_plain


def _is_local(item: Node, objects: Objects) -> bool:
    if objects.stack_file or item.get("type") != "bind" or not item["source"]:
        return False
    folder = objects.project.request.folder
    return not item["source"].text.startswith("/") or (item.get("source") + "/").startswith(folder + "/")


def _file(item: Node, objects: Objects) -> Entry:
    path = item.get("source")
    if not os.path.isfile(path):
        raise item.error(f"{item['source'].text} is not a file or folder on this machine. {_ALTERNATIVES}")
    if not item["read_only"]:
        objects.findings.warn(item, f"{item['source'].text} travels as a config, which is read-only; add :ro")
    return _carried(item, path, item.get("target"), objects)


def _folder(item: Node, objects: Objects) -> list[Entry]:
    root, written = item.get("source"), item["source"].text
    if not item["read_only"]:
        raise item.error(
            f"the hosts cannot write to the folder {written} of this machine. If tasks only read it, add :ro. "
            f"{_ALTERNATIVES}"
        )

    def unreadable(error: OSError) -> None:
        raise item.error(f"cannot read {error.filename}: {error.strerror}")

    paths: list[str] = []
    size = 0
    for count, (folder, folders, names) in enumerate(os.walk(root, onerror=unreadable, followlinks=True)):
        folders.sort()
        for path in (os.path.join(folder, name) for name in sorted(names)):
            if not os.path.isfile(path):
                raise item.error(f"{path} is not a regular file, so it cannot travel as a config. {_ALTERNATIVES}")
            paths.append(path)
            size += os.path.getsize(path)
        if max(len(paths), count) > MOST_FILES or size > MOST_BYTES:
            limits = f"{MOST_FILES} files or {MOST_BYTES >> 20} MiB"
            raise item.error(f"the folder {written} exceeds the limit of {limits}. {_ALTERNATIVES}")
    return [
        _carried(item, path, posixpath.join(item.get("target"), os.path.relpath(path, root)), objects) for path in paths
    ]


def _carried(item: Node, path: str, target: str, objects: Objects) -> Entry:
    status = os.stat(path)
    if status.st_size > LARGEST["config"]:
        raise item.error(f"{path} exceeds the limit of {LARGEST['config']} bytes for a config. {_ALTERNATIVES}")
    config = objects.file(item["source"], path, objects.project.request.content(item.holding(path)))
    return {**config, "target": target, "uid": "0", "gid": "0", "mode": "0555" if status.st_mode & 0o100 else "0444"}


def _mount(item: Node, objects: Objects) -> Entry:
    kind, bind, volume, tmpfs = item.get("type", "volume"), item["bind"], item["volume"], item["tmpfs"]
    if kind in ("npipe", "image") and not objects.stack_file:
        raise item["type"].error(f"a service cannot have a mount of type {kind}; use a volume, or COPY the files")
    if kind == "bind" and not item["source"]:
        raise item.error("a bind mount needs a source")
    entry = {
        "type": kind,
        "source": item.get("source"),
        "target": item.get("target"),
        "readonly": item.get("read_only"),
        "consistency": item.get("consistency"),
        "propagation": bind.get("propagation"),
        "create_mountpoint": bind.get(
            "create_host_path", kind == "bind" and bool(item.text) and not objects.stack_file
        ),
        _RECURSIVE.get(bind.get("recursive"), "non_recursive"): bind.get("recursive") in _RECURSIVE,
        "no_copy": volume.get("nocopy"),
        "subpath": volume.get("subpath"),
        "tmpfs_size": tmpfs["size"] and str(tmpfs.get("size")),
        "tmpfs_mode": tmpfs["mode"] and f"{tmpfs.get('mode'):o}",
    }
    if kind == "volume" and item["source"]:
        declared = objects.declared("volumes", item.get("source"), item)
        warn_about_misplaced(declared["labels"], objects.findings, "put it on the service that mounts the volume")
        entry["source"] = objects.name(item.get("source"), declared)
        if not declared["external"]:
            entry["labels"] = {**objects.labels(volume["labels"]), **objects.labels(declared["labels"])}
        if not declared["external"] and (declared["driver"] or declared["driver_opts"]):
            entry["driver_config"] = {"name": declared.get("driver"), "options": declared.get("driver_opts")}
    return {key: value for key, value in entry.items() if value}


def _tmpfs(text: str) -> Entry:
    """Parse TARGET[:OPTION,…]."""
    target, _colon, options = text.partition(":")
    entry: Entry = {"type": "tmpfs", "target": target}
    for option in filter(None, options.split(",")):
        name, _sign, value = option.partition("=")
        if name in ("size", "mode"):
            entry[f"tmpfs_{name}"] = value
        elif name in ("ro", "rw"):
            entry["readonly"] = name == "ro"
        else:
            entry.setdefault("tmpfs_options", []).append(option)
    return entry
