"""Translates the mounts of paths that exist only on the user's machine.

A merged or data folder becomes a volume. A file or a small read-only folder is sent as configs, which every manager
has. All other files are sent in an image.
"""

from __future__ import annotations

import os
import posixpath
import stat
from collections.abc import Sequence

from ..api.answers import Json
from ..deploy.data.project_folders import CONTENT, DATA, MERGED, OWNER, PATH, format_folder
from ..deploy.desired import Gap, ProjectFolder
from ..deploy.state import FILES, NO_FILES
from ..resources.blobs import LARGEST
from ..rules.markers import DESKTOP_FILES
from .build_context import find_mask
from .content import CannotTravel, Content, MergedFiles, TooLarge
from .file_modes import describe_privacy
from .folder_files import GitFailed, Selection, find_sparse_omission, list_files
from .folder_kinds import Folder, Folders, Recall, is_inside, resolve_mount_source
from .nodes import Node
from .objects import Objects
from .order import to_cluster_name
from .placeholders import describe_placeholders

MOST_CONFIGS, MOST_CONFIG_BYTES = 100, 4 * 2**20
"""For one folder. Configs live in the raft log and in every manager's memory."""


class LocalPaths:
    """Translates the local mounts of one project.

    `images` collects the digest and the files of what is sent in images, by path. `gaps` collects the mounts that
    lack files on this machine."""

    def __init__(self, objects: Objects, recall: Recall) -> None:
        self._objects, self._request = objects, objects.project.request
        self.folders = Folders(objects.project, recall)
        self.images: dict[str, tuple[str, Content]] = {}
        self.gaps: list[Gap] = []
        self._files: set[str] = set()  # that are mounted by themselves
        self._selections: dict[str, Selection] = {}  # of the merged roots, by path

    def translate(self, item: Node, service: Node) -> tuple[list[Json], list[Json]]:
        """Return the mounts and the configs that replace one bind mount. Raises ComposeError."""
        folder = self.folders.all.get(resolve_mount_source(item, self._objects.project))
        for key in (key for key in ("propagation", "recursive") if item["bind"][key]):
            self._objects.findings.warn(item, f"{key} is ignored: only a path on the hosts is a bind mount")
        advice = "put it on the hosts or into a volume"
        if folder and folder.kind == MERGED:
            advice = f"for a volume that gets none of its files, label the service `{folder.format_label(DATA)}`"
        try:
            if folder and folder.uses:
                return self._translate_folder(folder, item, service)
            return self._translate_file(item, service)
        except OSError as error:
            remedy = f"; {advice}" if folder and folder.kind == MERGED else ""
            raise item.make_error(f"cannot read {error.filename}: {error.strerror}{remedy}") from None
        except TooLarge as error:
            raise item.make_error(f"{item['source'].text} exceeds the limit of {error}; {advice}") from None
        except CannotTravel as error:
            raise item.make_error(str(error)) from None
        except GitFailed as error:
            source = item["source"].text
            raise item.make_error(f"cannot determine which files of {source} git ignores: {error}") from None

    def describe_folders(self) -> list[ProjectFolder]:
        """Describe for the plan the root folders that services use, and the content that is sent in images."""
        found: dict[str, ProjectFolder] = {}
        for folder in sorted((it for it in self.folders.all.values() if it.uses), key=lambda it: it.source):
            subject = self.folders.find_root(folder) if folder.has_volume else folder
            if subject.path in found or not (folder.has_volume or folder.path in self.images):
                continue
            digest, files = self.images.get(subject.path, (NO_FILES, None))
            found[subject.path] = ProjectFolder(
                path=subject.path,
                kind=subject.kind,
                volume=self.folders.name_volume(folder) if folder.has_volume else "",
                writers=folder.writers,
                labelled=bool(subject.label),
                has_files=any(list_files(subject.source)),
                place=folder.uses[0][1].locate_message(""),
                digest=digest,
                listing=files.listing if isinstance(files, MergedFiles) else {},
                behind=self._selections.get(subject.path, Selection()).behind,
                apart=sorted(
                    os.path.relpath(it, subject.source)
                    for it in self._files
                    if subject.is_root and is_inside(it, subject.source)
                ),
            )
        return list(found.values())

    def list_outer_copies(self) -> dict[str, str]:
        """Return the place of each mounted folder that lies outside of the project and has no volume, by path."""
        copies = [it for it in self.folders.all.values() if it.uses and not it.has_volume]
        return {it.path: it.uses[0][1].locate_message("") for it in copies if it.path.startswith(("../", "~/"))}

    def _translate_file(self, item: Node, service: Node) -> tuple[list[Json], list[Json]]:
        source = resolve_mount_source(item, self._objects.project)
        self._files.add(source)
        if not item["read_only"]:
            message = f"{item['source'].text} is a single file, so it is read-only; add :ro"
            self._objects.findings.warn(item, message, fact="single file")
        if source in self._objects.project.stand_ins:
            return [], [self._add_config(item, source, item.get("target"))]
        self._note_gaps(item, service, *os.path.split(os.path.realpath(source)))
        if os.path.getsize(source) <= LARGEST["config"]:
            return [], [self._add_config(item, source, item.get("target"))]
        mount = self._make_image_mount(item, os.path.relpath(source, self._request.folder), [])
        return [{**mount, "readonly": True, "subpath": os.path.basename(os.path.realpath(source))}], []

    def _translate_folder(self, folder: Folder, item: Node, service: Node) -> tuple[list[Json], list[Json]]:
        if not folder.kind:  # it was refused
            return [], []
        target = posixpath.normpath(item.get("target"))
        inner = {os.path.relpath(it.source, folder.source): it for it in self.folders.list_inner_roots(folder)}
        taken = [it.get("target", "") for it in service["volumes"]]
        taken += [it.value.partition(":")[0] for it in service["tmpfs"]]
        below = [it for it in map(posixpath.normpath, taken) if it != target and is_inside(it, target)]
        # A bind mount shows the volumes inside it too, unless another mount covers them.
        roots = {f"{target}/{path}": root for path, root in sorted(inner.items())}
        uncovered = [path for path in roots if not any(is_inside(path, it) for it in below)]
        nested = [self._make_volume_mount(roots[path], path, item, service) for path in uncovered]
        if folder.kind != DATA and (absent := find_sparse_omission(folder.source)):
            text = f"the sparse checkout lacks {format_folder(os.path.relpath(absent, self._request.folder))}"
            self._add_gap(item, service, target, folder.path, text, is_odd=True)
        stand_ins = [it for it in self._objects.project.stand_ins if is_inside(it, folder.source)]
        if folder.has_volume:
            return [self._make_volume_mount(folder, target, item, service), *nested], []
        if not inner and not any(list_files(folder.source)):
            self._note_emptiness(item, service, target, folder)
        is_image = os.path.isdir(folder.source) and (folder.writers or folder.label or folder.is_deployed)
        files = None if is_image else _list_config_files(folder.source, list(inner))
        if files is None:
            for path in stand_ins:
                self._warn_of_own_env_file(item, path, folder, below)
            mount = self._make_image_mount(item, folder.path, list(inner))
            self._note_gaps(item, service, folder.source, *self.images[folder.path][1].paths[1:])
            return [mount, *nested], []
        if os.path.isdir(folder.source):
            self._note_gaps(item, service, folder.source, *files, *_list_empty_folders(folder.source, list(inner)))
        # A bind mount hides what the image has in that folder. An empty tmpfs below the files does the same.
        empty = {"type": "tmpfs", "target": item.get("target"), "tmpfs_mode": "755"}
        files = sorted({*files, *(os.path.relpath(it, folder.source) for it in stand_ins)}) if stand_ins else files
        targets = {os.path.join(folder.source, path): posixpath.join(item.get("target"), path) for path in files}
        visible = {path: at for path, at in targets.items() if not any(is_inside(at, it) for it in below)}
        return [empty, *nested], [self._add_config(item, path, at) for path, at in visible.items()]

    def _warn_of_own_env_file(self, item: Node, path: str, folder: Folder, covered: list[str]) -> None:
        """Warn that a folder's image has this machine's version of an env file, unless another mount covers it."""
        file = format_folder(os.path.relpath(path, self._request.folder))
        target = posixpath.join(item.get("target"), os.path.relpath(path, folder.source))
        if target not in covered:
            fact = (
                f"{target} is a copy of this machine's file, without the stored variables, because its folder is sent "
                "as an image"
            )
            self._objects.findings.warn(item, f"{fact}; also mount {file}:{target}:ro")

    def _make_volume_mount(self, folder: Folder, target: str, item: Node, service: Node) -> Json:
        root = self.folders.find_root(folder)
        labels = {**self._objects.make_labels(), PATH: root.path, **self._make_owner_label(folder)}
        if root.kind == MERGED:
            labels[FILES] = self._select_merged_files(root, item)
            selection = self._selections[root.path]
            if not selection.has_files:
                self._note_emptiness(item, service, target, root)
            if os.path.isdir(root.source):
                self._note_gaps(item, service, root.source, *selection.paths, target=target)
        mount = {
            "type": "volume",
            "source": self.folders.name_volume(folder),
            "target": target,
            "readonly": item.get("read_only"),
            "no_copy": True,
            "subpath": folder is not root and os.path.relpath(folder.source, root.source),
            "labels": labels,
        }
        return {key: value for key, value in mount.items() if value}

    def _select_merged_files(self, root: Folder, item: Node) -> str:
        """Select the files that are sent into a merged root folder, and return their digest."""
        if root.path not in self._selections:
            selection = self.folders.select_root_files(root, self._find_secret_files(root.source, item))
            if selection.paths:
                inner = [os.path.relpath(it.source, root.source) for it in self.folders.list_inner_roots(root)]
                files = MergedFiles.from_paths(root.source, selection.paths, inner, find_mask(self._request.folder))
                self.images[root.path] = files.compute_digest(root.path), files
            self._selections[root.path] = selection
        return self.images[root.path][0] if root.path in self.images else NO_FILES

    def _make_owner_label(self, folder: Folder) -> dict[str, str]:
        """Return the label that copies a folder's owner and mode to its new volume.

        Only a folder that the user has given to another owner or made world-writable gets the label."""
        if not os.path.isdir(folder.source) or (folder.kind == DATA and any(list_files(folder.source))):
            return {}
        status, usual = os.stat(folder.source), os.stat(self._request.folder)
        ids = f"{status.st_uid}:{status.st_gid}" if status.st_uid not in (0, usual.st_uid) else "0:0"
        is_prepared = ids != "0:0" or status.st_mode & ~usual.st_mode & stat.S_IWOTH
        return {OWNER: f"{ids}:{stat.S_IMODE(status.st_mode) & 0o1777:03o}"} if is_prepared else {}

    def _find_secret_files(self, source: str, item: Node) -> list[str]:
        files = (entry.get("file", "") for _key, entry in self._objects.project.document["secrets"].items())
        secrets = sorted({os.path.relpath(file, source) for file in files if file and is_inside(file, source)})
        if secrets:
            self._objects.findings.warn(item, f"the files of secrets are left out: {', '.join(secrets)}")
        return secrets

    def _make_image_mount(self, item: Node, path: str, mount_points: list[str]) -> Json:
        source = resolve_mount_source(item, self._objects.project)
        if path not in self.images:
            secret_files = self._find_secret_files(source, item)
            content = Content.from_source(source, mount_points, secret_files, find_mask(self._request.folder))
            self.images[path] = content.compute_digest(path), content
        mount = {"type": CONTENT, "source": self.images[path][0], "target": item.get("target"), "labels": {PATH: path}}
        return {**mount, "readonly": True} if item["read_only"] else mount

    def _note_emptiness(self, item: Node, service: Node, target: str, folder: Folder) -> None:
        is_missing = not os.path.isdir(folder.source)
        text = f"{format_folder(folder.path)} {'is missing' if is_missing else 'has no files to send'} on this machine"
        self._add_gap(item, service, target, folder.path, text, is_odd=is_missing and not folder.has_volume)

    def _note_gaps(self, item: Node, service: Node, folder: str, *paths: str, target: str = "") -> None:
        for path, text in describe_placeholders(folder, paths, self._request.folder):
            self._add_gap(item, service, target or item.get("target"), path, text, is_odd=True)

    def _add_gap(self, item: Node, service: Node, target: str, path: str, text: str, is_odd: bool) -> None:
        short = to_cluster_name(service.key.removeprefix("services."))
        place = item.locate_message("")
        self.gaps.append(
            Gap(service=short, target=target, path=format_folder(path), place=place, text=text, is_odd=is_odd)
        )

    def _add_config(self, item: Node, path: str, target: str) -> Json:
        content = self._objects.project.read_sent_file(item.replace_value(path))
        config = self._objects.add_file(item["source"], path, content)
        mode = "0555" if path not in self._objects.project.stand_ins and os.stat(path).st_mode & 0o100 else "0444"
        privacy = describe_privacy(path, self._objects.project, resolve_mount_source(item, self._objects.project))
        return {**config, "target": target, "uid": "0", "gid": "0", "mode": mode, **privacy}


def _list_config_files(root: str, skipped: list[str]) -> list[str] | None:
    """Return the files below a folder, relative to it; None if they do not fit into configs. Raises OSError."""

    def raise_read_error(error: OSError) -> None:
        if not isinstance(error, FileNotFoundError):  # it may exist only for the data inside it
            raise error

    paths: list[str] = []
    size = 0
    for count, (folder, folders, names) in enumerate(os.walk(root, onerror=raise_read_error, followlinks=True)):
        folders[:] = sorted(it for it in folders if os.path.relpath(os.path.join(folder, it), root) not in skipped)
        for path in (os.path.join(folder, name) for name in sorted(names) if name not in DESKTOP_FILES):
            if not os.path.isfile(path) or os.path.getsize(path) > LARGEST["config"]:
                return None
            paths.append(os.path.relpath(path, root))
            size += os.path.getsize(path)
        if max(len(paths), count) > MOST_CONFIGS or size > MOST_CONFIG_BYTES:
            return None
    return paths


def _list_empty_folders(root: str, skipped: Sequence[str]) -> list[str]:
    """Return the empty folders below `root`. Configs leave them out, but an empty folder may be a submodule."""
    empty = (folder for folder, folders, names in os.walk(root) if not folders and not names and folder != root)
    return [path for path in (os.path.relpath(it, root) for it in empty) if path not in skipped]
