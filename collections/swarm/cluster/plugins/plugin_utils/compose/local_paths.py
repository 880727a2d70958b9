# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Translates the mounts of paths that exist only on the user's machine.

Data becomes a volume. A file or a small read-only folder travels as configs, which every manager has. All other content
travels in an image.
"""

from __future__ import annotations

import os
import posixpath
import stat
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.blobs import LARGEST
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.project_folders import CONTENT, DATA, OWNER, PATH
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.content import Content, TooLarge
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.folder_guess import files_in
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.folder_kinds import (
    Folder,
    Folders,
    Recall,
    is_inside,
)
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Node
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.objects import Objects

MOST_CONFIGS, MOST_CONFIG_BYTES = 100, 4 * 2**20
"""For one folder. Configs live in the raft log and in every manager's memory."""
Entry = dict[str, Any]


class LocalPaths:
    """`images` collects the digest and the files of the content that travels in images, by path."""

    def __init__(self, objects: Objects, recall: Recall) -> None:
        self._objects, self._request = objects, objects.project.request
        self.folders = Folders(objects.project, recall)
        self.images: dict[str, tuple[str, Content]] = {}

    def translate(self, item: Node, service: Node) -> tuple[list[Entry], list[Entry]]:
        """The mounts and the configs that stand for one mount. Raises ComposeError."""
        folder = self.folders.all.get(item.get("source"))
        for key in (key for key in ("propagation", "recursive") if item["bind"][key]):
            self._objects.findings.warn(item, f"{key} is ignored: only a path on the hosts is a bind mount")
        try:
            return self._folder(folder, item, service) if folder and folder.uses else self._file(item)
        except OSError as error:
            raise item.error(f"cannot read {error.filename}: {error.strerror}") from None
        except TooLarge as error:
            advice = "put it on the hosts or into a volume"
            raise item.error(f"{item['source'].text} exceeds the limit of {error}; {advice}") from None

    def _file(self, item: Node) -> tuple[list[Entry], list[Entry]]:
        source = item.get("source")
        if not item["read_only"]:
            self._objects.findings.warn(item, f"{item['source'].text} is a single file, so it is read-only; add :ro")
        if os.path.getsize(source) <= LARGEST["config"]:
            return [], [self._config(item, source, item.get("target"))]
        mount = self._image(item, os.path.relpath(source, self._request.folder), [])
        return [{**mount, "readonly": True, "subpath": os.path.basename(os.path.realpath(source))}], []

    def _folder(self, folder: Folder, item: Node, service: Node) -> tuple[list[Entry], list[Entry]]:
        if not folder.kind:  # it was refused
            return [], []
        target = posixpath.normpath(item.get("target"))
        inner = {os.path.relpath(it.source, folder.source): it for it in self.folders.roots_in(folder)}
        taken = [it.get("target", "") for it in service["volumes"]] + [
            it.value.partition(":")[0] for it in service["tmpfs"]
        ]
        below = [it for it in map(posixpath.normpath, taken) if it != target and is_inside(it, target)]
        # A bind mount shows the data folders inside it too, unless another mount covers them.
        nested = [
            self._data(root, f"{target}/{path}", item)
            for path, root in sorted(inner.items())
            if not any(is_inside(f"{target}/{path}", it) for it in below)
        ]
        if folder.kind == DATA:
            return [self._data(folder, target, item), *nested], []
        files = None if folder.writers or folder.label or folder.is_deployed else _few_files(folder.source, list(inner))
        if files is None:
            return [self._image(item, folder.path, list(inner)), *nested], []
        # A bind mount hides what the image has in that folder. An empty tmpfs below the files does the same.
        empty = {"type": "tmpfs", "target": item.get("target"), "tmpfs_mode": "755"}
        targets = {os.path.join(folder.source, path): posixpath.join(item.get("target"), path) for path in files}
        shown = {path: at for path, at in targets.items() if not any(is_inside(at, it) for it in below)}
        return [empty, *nested], [self._config(item, path, at) for path, at in shown.items()]

    def _data(self, folder: Folder, target: str, item: Node) -> Entry:
        root = self.folders.root_of(folder)
        mount = {
            "type": "volume",
            "source": self.folders.volume(folder),
            "target": target,
            "readonly": item.get("read_only"),
            "no_copy": True,
            "subpath": folder is not root and os.path.relpath(folder.source, root.source),
            "labels": {**self._objects.labels(), PATH: root.path, **self._owner(folder.source)},
        }
        return {key: value for key, value in mount.items() if value}

    def _owner(self, source: str) -> dict[str, str]:
        """An empty folder that the user has given away or opened to all begins like that in the cluster too."""
        if not os.path.isdir(source) or any(files_in(source)):
            return {}
        status, usual = os.stat(source), os.stat(self._request.folder)
        ids = f"{status.st_uid}:{status.st_gid}" if status.st_uid not in (0, usual.st_uid) else "0:0"
        is_prepared = ids != "0:0" or status.st_mode & ~usual.st_mode & stat.S_IWOTH
        return {OWNER: f"{ids}:{stat.S_IMODE(status.st_mode) & 0o1777:03o}"} if is_prepared else {}

    def _image(self, item: Node, path: str, mount_points: list[str]) -> Entry:
        source = item.get("source")
        if path not in self.images:
            files = (entry.get("file", "") for _key, entry in self._objects.project.document["secrets"].items())
            secrets = sorted({os.path.relpath(file, source) for file in files if file and is_inside(file, source)})
            if secrets:
                self._objects.findings.warn(item, f"the files of secrets are left out: {', '.join(secrets)}")
            content = Content.of(source, mount_points, secrets)
            self.images[path] = content.digest(path), content
        mount = {"type": CONTENT, "source": self.images[path][0], "target": item.get("target"), "labels": {PATH: path}}
        return {**mount, "readonly": True} if item["read_only"] else mount

    def _config(self, item: Node, path: str, target: str) -> Entry:
        config = self._objects.file(item["source"], path, self._request.content(item.holding(path)))
        mode = "0555" if os.stat(path).st_mode & 0o100 else "0444"
        return {**config, "target": target, "uid": "0", "gid": "0", "mode": mode}


def _few_files(root: str, skipped: list[str]) -> list[str] | None:
    """The files below a folder, relative to it; None if configs cannot carry them. Raises OSError."""

    def unreadable(error: OSError) -> None:
        if not isinstance(error, FileNotFoundError):  # it may exist only for the data inside it
            raise error

    paths: list[str] = []
    size = 0
    for count, (folder, folders, names) in enumerate(os.walk(root, onerror=unreadable, followlinks=True)):
        folders[:] = sorted(it for it in folders if os.path.relpath(os.path.join(folder, it), root) not in skipped)
        for path in (os.path.join(folder, name) for name in sorted(names)):
            if not os.path.isfile(path) or os.path.getsize(path) > LARGEST["config"]:
                return None
            paths.append(os.path.relpath(path, root))
            size += os.path.getsize(path)
        if max(len(paths), count) > MOST_CONFIGS or size > MOST_CONFIG_BYTES:
            return None
    return paths
