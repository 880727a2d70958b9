"""Decides the kind of each folder that services mount from the user's machine.

The first of these counts: a label, the kind that it was deployed as, a volume around it, and who may write to it.
A *root* is a folder with a volume. A folder inside it is a subpath of that volume, unless it is a root itself.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from ..deploy.data.project_folders import CONTENT, DATA, KIND_LABELS, MERGED, SEND, format_folder, name_folder_volume
from ..rules.folders import is_in_scratch
from . import content
from .folder_files import GitFailed, Selection, is_file_name, list_files, select_files
from .nodes import Node
from .project import Project
from .request import DOT_ENV
from .secret_files import reads_env_file

Recall = Callable[[list[str]], Mapping[str, str]]
"""Asks the cluster for the kinds of the deployed folders, by path. It gets the paths that no service may write to."""
LONGEST_NAME = 200  # of a volume


def recall_nothing(_read_only: list[str]) -> Mapping[str, str]:
    """Return no folders. It is the `Recall` of a new stack."""
    return {}


def is_inside(path: str, folder: str) -> bool:
    """Return whether a path is the folder, or below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def is_local(item: Node, project: Project) -> bool:
    """Return whether a mount means a path of the user's machine, and not one of the hosts."""
    if project.request.stack_file or item.get("type") != "bind" or not item["source"]:
        return False
    return not item["source"].text.startswith("/") or bool(_resolve_project_path(item.get("source"), project))


def is_file(item: Node, project: Project) -> bool:
    """Return whether a local mount is a single file, which the stored variables may stand in for."""
    return resolve_mount_source(item, project) in project.stand_ins or os.path.isfile(item.get("source"))


def _resolve_project_path(source: str, project: Project) -> str:
    """Return an absolute path as it is below the project's folder, which a link may lead to; "" if it is elsewhere."""
    folder = project.request.folder
    for start in (it for it in (folder, os.path.realpath(folder)) if it != "/" and is_inside(source, it)):
        return os.path.normpath(os.path.join(folder, os.path.relpath(source, start)))
    return ""


def resolve_mount_source(item: Node, project: Project) -> str:
    """Return the absolute path of a local mount."""
    return _resolve_project_path(item.get("source"), project) or str(item.get("source"))


@dataclass(eq=False)
class Folder:
    """`path` is the same on every machine; `source` is the absolute one here. `uses`: services and their mounts."""

    path: str
    source: str
    uses: list[tuple[str, Node]] = field(default_factory=list)
    label: str = ""
    kind: str = ""
    is_deployed: bool = False
    is_root: bool = False
    has_files: bool | None = None  # that would be sent; None until it is needed

    @property
    def writers(self) -> list[str]:
        """Return the services that mount it without :ro."""
        return list(dict.fromkeys(name for name, item in self.uses if not item["read_only"]))

    @property
    def has_volume(self) -> bool:
        """Return whether it is in a volume, its own or another folder's."""
        return self.kind in (DATA, MERGED)

    def format_label(self, kind: str) -> str:
        """Return the label that chooses this kind."""
        return f"swarm.volumes.{kind}: {self.uses[0][1].get('target')}"


def _list_label_entries(service: Node, *names: str) -> Iterator[tuple[str, Node, str]]:
    """Yield each entry of these labels, with the label's name and its node."""
    for name, node in (*service["labels"].items(), *service["deploy"]["labels"].items()):
        if name in names:
            yield from ((name, node, word.strip()) for word in (node.value or "").split(","))


def _find_innermost(folders: Iterable[Folder]) -> Folder | None:
    return max(folders, key=lambda it: len(it.source), default=None)


def _count_replicas(service: Node) -> int:
    return int(max(service.get("scale", 1), service["deploy"].get("replicas", 1)))


def _is_spread(service: Node) -> bool:
    """Return whether the file puts a service's tasks on several hosts."""
    per_host = service["deploy"]["placement"].get("max_replicas_per_node") or _count_replicas(service)
    if any(port.get("mode") == "host" and port.get("published", "0") != "0" for port in service["ports"]):
        per_host = 1
    return per_host < _count_replicas(service) or service["deploy"].get("mode", "").startswith("global")


def _is_scratch(service: Node, item: Node) -> bool:
    labels = {
        name: node.value or "" for name, node in (*service["labels"].items(), *service["deploy"]["labels"].items())
    }
    return is_in_scratch(labels, item.get("target", ""))


class Folders:
    """The folders of a project, by their absolute paths. Errors go to the project's findings."""

    def __init__(self, project: Project, recall: Recall) -> None:
        self._project = project
        self.all: dict[str, Folder] = {}
        self._sent: dict[str, Node] = {}  # by absolute path
        for name, service in project.document["services"].items() if not project.request.stack_file else ():
            self._collect_mounts(name, service)
        read_only = [it.path for it in self.all.values() if self._is_only_read(it)]
        for path, kind in recall(read_only).items() if self.all else ():
            source = os.path.normpath(os.path.join(project.request.folder, os.path.expanduser(path)))
            folder = self.all.setdefault(source, Folder(path, source))
            if kind == CONTENT and not folder.label and self._has_replicas(folder) and self._can_share(folder):
                continue  # the plan asks before the replicas begin to share it
            if folder.label in ("", kind) or CONTENT not in (folder.label, kind):
                folder.path, folder.kind, folder.is_deployed = path, folder.label or kind, True
        for folder in sorted(self.all.values(), key=lambda it: it.source):  # each after those around it
            self._decide_kind(folder)
        for folder in (it for it in self.all.values() if it.uses):
            if problem := self._find_problem(folder):
                project.findings.refuse(folder.uses[0][1], f"{format_folder(folder.path)} {problem}")
                folder.kind = ""
        for source, node in self._sent.items():
            self._check_sent_path(source, node)

    def _collect_mounts(self, name: str, service: Node) -> None:
        findings, start = self._project.findings, self._project.request.folder
        mounts = [it for it in service["volumes"] if is_local(it, self._project) and not is_file(it, self._project)]
        named: dict[str, Folder] = {}
        for item in mounts:
            source, written = resolve_mount_source(item, self._project), posixpath.normpath(item["source"].text)
            path = written if written.startswith("~") else os.path.relpath(source, start)
            folder = self.all.setdefault(source, Folder(path, source))
            folder.uses.append((name, item))
            named[written] = named[posixpath.normpath(item.get("target", ""))] = folder
        known = f"this service has {', '.join(item.get('target', '') for item in mounts) or 'none'}"
        for label, node, word in _list_label_entries(service, *KIND_LABELS):
            chosen = named.get(posixpath.normpath(word)) if word else None
            if chosen is None:
                findings.refuse(node, f"{word!r} is not a mounted folder of the project; {known}")
            elif chosen.label not in ("", KIND_LABELS[label]):
                findings.refuse(node, f"another label makes {format_folder(chosen.path)} {chosen.label}")
            else:
                chosen.label = chosen.kind = KIND_LABELS[label]
        for _label, node, word in _list_label_entries(service, SEND):
            if source := _resolve_sent_path(word, mounts, self._project):
                self._sent[source] = node
            else:
                findings.refuse(node, f"{word!r} is not in a mounted folder of the project; {known}")

    def _is_only_read(self, folder: Folder) -> bool:
        """Return whether it has files here, and no service may write to any part of it."""
        near = (
            it for it in self.all.values() if is_inside(it.source, folder.source) or it in self._list_parents(folder)
        )
        return not any(it.writers for it in near) and any(list_files(folder.source))

    def _decide_kind(self, folder: Folder) -> None:
        outer = _find_innermost(it for it in self._list_parents(folder) if it.is_root)
        if outer is not None and self._belongs_to(folder, outer):
            folder.kind = folder.kind or outer.kind
        else:
            folder.kind = folder.kind or self._choose_kind_by_writers(folder)
            folder.is_root = folder.has_volume

    def _belongs_to(self, folder: Folder, root: Folder) -> bool:
        """Return whether a folder uses the root's volume.

        An empty one among sources gets its own, as for a database."""
        if folder.is_deployed or folder.kind == CONTENT or (folder.kind, root.kind) == (MERGED, DATA):
            return False
        is_pure_data = folder.kind == DATA or (folder.writers and not self._has_files(folder))
        return root.is_deployed or root.kind == DATA or not is_pure_data or not self._has_files(root)

    def _choose_kind_by_writers(self, folder: Folder) -> str:
        if not folder.writers:  # an empty one may be filled through a folder around it
            is_filled = not any(list_files(folder.source)) and any(it.writers for it in self._list_parents(folder))
            return MERGED if is_filled else CONTENT
        return MERGED if self._can_share(folder) or not self._has_files(folder) else CONTENT

    def _has_replicas(self, folder: Folder) -> bool:
        return any(_count_replicas(self._project.document["services"][name]) > 1 for name in folder.writers)

    def _can_share(self, folder: Folder) -> bool:
        """Return whether a folder's writers fit on one host. Replicas whose writes are all temporary need not."""
        services = self._project.document["services"]
        writes = [(services[name], item) for name, item in folder.uses if not item["read_only"]]
        is_temporary = self._has_replicas(folder) and all(_is_scratch(service, item) for service, item in writes)
        return not is_temporary and not any(_is_spread(service) for service, _item in writes)

    def gets_env_file(self, root: Folder) -> bool:
        """Return whether the tasks get a merged folder's `.env` although git ignores it.

        Replicas do if their program reads it. A volume that has begun without the file never gets it unasked, because
        this machine's values may be for development."""
        path = os.path.join(root.source, DOT_ENV)
        is_deployed = path in self.all and self.all[path].is_deployed
        is_new = not root.is_deployed and not root.label and self._has_replicas(root)
        return os.path.isfile(path) and (is_deployed or is_new) and reads_env_file(root.source)

    def is_named(self, path: str) -> bool:
        """Return whether the label SEND names this very path."""
        return path in self._sent

    def _has_files(self, folder: Folder) -> bool:
        """Return whether a folder has files to send. An error counts as files, and is reported when they are sent."""
        if folder.has_files is None:
            try:
                folder.has_files = self._select_paths(folder, []).has_files
            except (OSError, GitFailed):
                folder.has_files = True
        return folder.has_files

    def _select_paths(self, folder: Folder, left_out: list[str]) -> Selection:
        sent = [os.path.relpath(it, folder.source) for it in self._sent if is_inside(it, folder.source)]
        sent += ["."] if any(is_inside(folder.source, it) for it in self._sent) else []
        return select_files(folder.source, self._project.request.folder, left_out, sent, content.MOST_FILES)

    def select_root_files(self, root: Folder, left_out: list[str]) -> Selection:
        """Return the files to send to a merged root. Raises OSError and GitFailed."""
        inner = [it for it in self.all.values() if it is not root and is_inside(it.source, root.source)]
        apart = [os.path.relpath(it.source, root.source) for it in inner if it.is_root or it.kind == DATA]
        return self._select_paths(root, [*apart, *left_out])

    def _find_problem(self, folder: Folder) -> str:
        as_data, exists = folder.format_label(DATA), os.path.isdir(folder.source)
        if not exists and os.path.exists(folder.source):
            return "is neither a file nor a folder; for a path on the hosts, write an absolute one outside the project"
        if not exists and is_file_name(folder.source) and not folder.label and not folder.is_deployed:
            return f"is missing on this machine. Create the file, or label the service `{as_data}` if it is a folder"
        if folder.has_volume and len(self.name_volume(folder)) > LONGEST_NAME:
            return f"would need a volume name of more than {LONGEST_NAME} characters; use a named volume"
        return ""

    def _check_sent_path(self, source: str, node: Node) -> None:
        closest = _find_innermost(it for it in self.all.values() if it.kind and is_inside(source, it.source))
        path = format_folder(os.path.relpath(source, self._project.request.folder))
        if not os.path.islink(source) and not any(list_files(source)):  # a file counts as its own
            self._project.findings.refuse(node, f"{path} is missing or empty on this machine; build it first")
        elif closest is not None and closest.kind == DATA:
            advice = f"to send it, name the folder in the label swarm.volumes.{MERGED}"
            self._project.findings.refuse(node, f"{format_folder(closest.path)} is data, so no file is sent; {advice}")

    def _list_parents(self, folder: Folder) -> list[Folder]:
        return [it for it in self.all.values() if it is not folder and is_inside(folder.source, it.source)]

    def find_root(self, folder: Folder) -> Folder:
        """Return the root that has a folder's files."""
        roots = (it for it in self.all.values() if it.is_root and is_inside(folder.source, it.source))
        return max(roots, key=lambda it: len(it.source))

    def list_inner_roots(self, folder: Folder) -> list[Folder]:
        """Return the roots below a folder."""
        return [it for it in self.all.values() if it.is_root and folder in self._list_parents(it)]

    def name_volume(self, folder: Folder) -> str:
        """Return the volume that has a folder."""
        return name_folder_volume(self._project.name, self.find_root(folder).path)


def _resolve_sent_path(word: str, mounts: list[Node], project: Project) -> str:
    """Return the absolute path here of a path in the container or in the project; "" if none of these mounts has it."""
    word = posixpath.normpath(word) if word else ""
    targets = {posixpath.normpath(item.get("target", "")): resolve_mount_source(item, project) for item in mounts}
    if target := max((it for it in targets if word and is_inside(word, it)), key=len, default=""):
        return os.path.normpath(os.path.join(targets[target], os.path.relpath(word, target)))
    source = os.path.normpath(os.path.join(project.request.folder, os.path.expanduser(word)))
    return source if word and any(is_inside(source, it) for it in targets.values()) else ""
