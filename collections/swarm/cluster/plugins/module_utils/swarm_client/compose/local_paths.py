"""Translates the mounts of paths that exist only on the user's machine.

A merged or data folder becomes a volume. A file or a small read-only folder is sent as configs, which every manager
has. All other files are sent in an image. A secret file that one service must not get (served_files.py) stays out of
the image, or is covered by an empty file if another service needs it.
"""

from __future__ import annotations

import os
import posixpath
import stat
from collections.abc import Iterable, Sequence

from ..api.answers import Json
from ..deploy.data.project_folders import CONTENT, DATA, MERGED, OWNER, PATH, format_folder
from ..deploy.desired import Gap, ProjectFolder, SecretFile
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
from .request import DOT_ENV
from .served_files import ServedMount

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
        self._served: dict[tuple[str, str], ServedMount] = {}  # by service and target
        self._absent: set[tuple[str, str]] = set()  # the withheld files that an image lacks, with its folder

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

    def list_secret_files(self) -> dict[str, list[SecretFile]]:
        """Return what the plan must say about the secret files in mounted folders, by service."""
        found: dict[str, list[SecretFile]] = {}
        for (name, _target), served in self._served.items():
            if served.reports:
                found.setdefault(name, []).extend(served.reports)
        return found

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
        below = _list_inner_targets(service, target)
        # A bind mount shows the volumes inside it too, unless another mount covers them.
        roots = {f"{target}/{path}": root for path, root in sorted(inner.items())}
        uncovered = [path for path in roots if not any(is_inside(path, it) for it in below)]
        nested = [self._make_volume_mount(roots[path], path, item, service) for path in uncovered]
        if folder.kind != DATA and (absent := find_sparse_omission(folder.source)):
            text = f"the sparse checkout lacks {format_folder(os.path.relpath(absent, self._request.folder))}"
            self._add_gap(item, service, target, folder.path, text, is_odd=True)
        if folder.has_volume:
            mounts = [self._make_volume_mount(folder, target, item, service), *nested]
            # The engine cannot create a mount point in a read-only volume.
            gets_env_file = not item["read_only"] and self._needs_ignored_env_file(folder)
            env_files = [os.path.join(folder.source, DOT_ENV)] if gets_env_file else []
            return mounts, self._add_overlays(folder, item, service, env_files)
        stand_ins = [it for it in self._objects.project.stand_ins if is_inside(it, folder.source)]
        if not inner and not any(list_files(folder.source)):
            self._note_emptiness(item, service, target, folder)
        is_image = os.path.isdir(folder.source) and (folder.writers or folder.label or folder.is_deployed)
        files = None if is_image else _list_config_files(folder.source, list(inner))
        if files is None:
            mount = self._make_image_mount(item, folder.path, list(inner), folder, stand_ins)
            self._note_gaps(item, service, folder.source, *self.images[folder.path][1].paths[1:])
            env_files = [os.path.join(folder.source, path) for path in self.images[folder.path][1].blanks]
            return [mount, *nested], self._add_overlays(folder, item, service, env_files)
        if os.path.isdir(folder.source):
            self._note_gaps(item, service, folder.source, *files, *_list_empty_folders(folder.source, list(inner)))
        # A bind mount hides what the image has in that folder. An empty tmpfs below the files does the same.
        empty = {"type": "tmpfs", "target": item.get("target"), "tmpfs_mode": "755"}
        files = sorted({*files, *(os.path.relpath(it, folder.source) for it in stand_ins)}) if stand_ins else files
        targets = {os.path.join(folder.source, path): posixpath.join(item.get("target"), path) for path in files}
        visible = {path: at for path, at in targets.items() if not any(is_inside(at, it) for it in below)}
        withheld = self._review_mount(folder, item, service, visible).withheld
        return [empty, *nested], [self._add_config(item, it, at) for it, at in visible.items() if it not in withheld]

    def _review_mount(self, folder: Folder, item: Node, service: Node, paths: Iterable[str]) -> ServedMount:
        """Judge the files that a mount shows, except those that the user has named. Only the first call counts."""
        key = service.key.removeprefix("services."), item.get("target")
        if key not in self._served:
            served = self._served[key] = ServedMount(self._objects.project, service, item, folder.source)
            covered = _list_covered_targets(service, item.get("target"))
            served.review((path for path in paths if not self.folders.is_named(path)), covered)
        return self._served[key]

    def _drop_withheld_files(self, top: Folder, users: list[Folder], paths: Iterable[str]) -> set[str]:
        """Return the relative paths that an image leaves out, because no mount of these folders may show them."""
        files, services = [os.path.join(top.source, path) for path in paths], self._objects.project.document["services"]
        wanted, withheld = set[str](), set[str]()
        for folder in users:
            start = os.path.join(folder.source, "")
            shown = [path for path in files if path.startswith(start)]
            for name, item in folder.uses:
                served = self._review_mount(folder, item, services[name], shown)
                withheld |= served.withheld
                wanted |= set(shown) - served.withheld
        self._absent.update((top.source, path) for path in withheld - wanted)
        return {os.path.relpath(path, top.source) for path in withheld - wanted}

    def _is_withheld(self, path: str, users: list[Folder]) -> bool:
        """Return whether no mount of these folders may show a file that is not sent anyway."""
        project, verdicts = self._objects.project, []
        for folder in (it for it in users if is_inside(path, it.source) and os.path.isfile(path)):
            for name, item in folder.uses:
                service = project.document["services"][name]
                served = ServedMount(project, service, item, folder.source)
                served.review([path], _list_covered_targets(service, item.get("target")))
                verdicts.append(path in served.withheld)
        return bool(verdicts) and all(verdicts)

    def _add_overlays(self, folder: Folder, item: Node, service: Node, env_files: list[str]) -> list[Json]:
        """Return the configs on top of a volume or an image: these env files, and empty ones over withheld files."""
        served, covered = (
            self._review_mount(folder, item, service, ()),
            _list_covered_targets(service, item.get("target")),
        )
        top = self.folders.find_root(folder) if folder.has_volume else folder
        configs = []
        for path in (it for it in sorted(served.withheld) if (top.source, it) not in self._absent):
            blank = self._objects.add_file(item["source"], f"{path}.withheld", b"")
            configs.append({**blank, "target": served.locate(path), "uid": "0", "gid": "0", "mode": "0400"})
        for path in (it for it in env_files if it not in served.withheld):
            if not any(is_inside(served.locate(path), it) for it in covered):
                configs.append(self._add_config(item, path, served.locate(path)))
        return configs

    def _needs_ignored_env_file(self, folder: Folder) -> bool:
        selection = self._selections.get(folder.path)
        return selection is not None and DOT_ENV in selection.behind and self.folders.gets_env_file(folder)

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
            users = [it for it in self.folders.all.values() if it.has_volume and self.folders.find_root(it) is root]
            env_files = [DOT_ENV] if DOT_ENV in selection.behind and self.folders.gets_env_file(root) else []
            dropped = self._drop_withheld_files(root, users, [*selection.paths, *env_files])
            selection.paths = [path for path in selection.paths if path not in dropped]
            self._absent.update((root.source, os.path.join(root.source, path)) for path in env_files)
            # The volume would keep its copy of a file that stays behind.
            selection.behind = [it for it in selection.behind if not self._is_withheld(f"{root.source}/{it}", users)]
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

    def _make_image_mount(
        self,
        item: Node,
        path: str,
        mount_points: list[str],
        folder: Folder | None = None,
        stand_ins: Sequence[str] = (),
    ) -> Json:
        source = resolve_mount_source(item, self._objects.project)
        if path not in self.images:
            secret_files = self._find_secret_files(source, item)
            content = Content.from_source(source, mount_points, secret_files, find_mask(self._request.folder))
            if folder:
                blanks = {os.path.relpath(it, source) for it in stand_ins} - set(secret_files)
                blanks = {it for it in blanks if not any(is_inside(it, point) for point in mount_points)}
                dropped = self._drop_withheld_files(folder, [folder], sorted({*content.paths[1:], *blanks}))
                content = content.leave_out(dropped, blanks - dropped)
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
        content = self._objects.read_sent_file(item.replace_value(path))
        config = self._objects.add_file(item["source"], path, content)
        mode = "0555" if path not in self._objects.project.stand_ins and os.stat(path).st_mode & 0o100 else "0444"
        privacy = describe_privacy(path, self._objects.project, resolve_mount_source(item, self._objects.project))
        return {**config, "target": target, "uid": "0", "gid": "0", "mode": mode, **privacy}


def _list_inner_targets(service: Node, target: str) -> list[str]:
    """Return the targets of a service's other mounts below a target."""
    taken = [it.get("target", "") for it in service["volumes"]]
    taken += [it.value.partition(":")[0] for it in service["tmpfs"]]
    return [it for it in map(posixpath.normpath, taken) if it != target and is_inside(it, target)]


def _list_covered_targets(service: Node, target: str) -> list[str]:
    """Return the paths below a target where the user puts another mount, a secret or a config."""
    files = [it.get("target", "") for it in (*service["secrets"], *service["configs"])]
    return [*_list_inner_targets(service, posixpath.normpath(target)), *filter(posixpath.isabs, files)]


def _list_config_files(root: str, skipped: list[str]) -> list[str] | None:
    """Return the files below a folder, relative to it; None if they do not fit into configs. Raises OSError."""

    def raise_read_error(error: OSError) -> None:
        if not isinstance(error, FileNotFoundError):  # it may exist only for the data inside it
            raise error

    def is_sent(path: str) -> bool:
        return os.path.basename(path) != ".git" and os.path.relpath(path, root) not in skipped

    paths: list[str] = []
    size = 0
    for count, (folder, folders, names) in enumerate(os.walk(root, onerror=raise_read_error, followlinks=True)):
        folders[:] = sorted(it for it in folders if is_sent(os.path.join(folder, it)))
        for path in filter(is_sent, (os.path.join(folder, it) for it in sorted(names) if it not in DESKTOP_FILES)):
            if not os.path.isfile(path) or os.path.getsize(path) > LARGEST["config"]:
                return None
            paths.append(os.path.relpath(path, root))
            size += os.path.getsize(path)
        if max(len(paths), count) > MOST_CONFIGS or size > MOST_CONFIG_BYTES:
            return None
    top = os.path.realpath(root)
    real = {path: os.path.relpath(os.path.realpath(os.path.join(root, path)), top) for path in paths}
    return [path for path in paths if ".git" not in real[path].split("/")]  # a link may lead into a repository


def _list_empty_folders(root: str, skipped: Sequence[str]) -> list[str]:
    """Return the empty folders below `root`. Configs leave them out, but an empty folder may be a submodule."""
    empty = (folder for folder, folders, names in os.walk(root) if not folders and not names and folder != root)
    return [
        path
        for path in (os.path.relpath(it, root) for it in empty)
        if path not in skipped and ".git" not in path.split("/")
    ]
