# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Decides for each folder that services mount from the user's machine whether it is data or content.

The first of these counts: a label, the kind that it was deployed as, a data folder around it, the guess.
A *root* is a data folder with a volume. A folder inside it is a subpath of that volume, unless it is a root itself.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from ansible_collections.swarm.cluster.plugins.module_utils.deployment.desired import ProjectFolder
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.project_folders import (
    CONTENT,
    DATA,
    KIND_LABELS,
    shown,
    volume_of,
)
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.folder_guess import (
    Unclear,
    files_in,
    guess,
    is_file_name,
)
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Node
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import Project

Recall = Callable[[], Mapping[str, str]]
"""Asks the cluster for the kinds of the deployed folders, by path."""
LONGEST_NAME = 200  # of a volume


def is_inside(path: str, folder: str) -> bool:
    """Whether a path is the folder, or below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def is_local(item: Node, project: Project) -> bool:
    """Whether a mount means a path of the user's machine, and not one of the hosts."""
    if project.request.stack_file or item.get("type") != "bind" or not item["source"]:
        return False
    folder = project.request.folder
    return not item["source"].text.startswith("/") or (folder != "/" and is_inside(item.get("source"), folder))


@dataclass
class Folder:
    """`path` is the same on every machine; `source` is the absolute one here. `uses`: services and their mounts."""

    path: str
    source: str
    uses: list[tuple[str, Node]] = field(default_factory=list)
    label: str = ""
    kind: str = ""
    is_deployed: bool = False

    @property
    def writers(self) -> list[str]:
        """The services that mount it without :ro."""
        return list(dict.fromkeys(name for name, item in self.uses if not item["read_only"]))

    def how_to_label(self, kind: str) -> str:
        """The label that chooses this kind."""
        return f"swarm.volumes.{kind}: {self.uses[0][1].get('target')}"


class Folders:
    """The folders of a project, by their absolute paths. Errors go to the project's findings."""

    def __init__(self, project: Project, recall: Recall) -> None:
        self._project = project
        self.all: dict[str, Folder] = {}
        for name, service in project.document["services"].items() if not project.request.stack_file else ():
            self._collect(name, service)
        for path, kind in recall().items() if self.all else ():
            source = os.path.normpath(os.path.join(project.request.folder, os.path.expanduser(path)))
            folder = self.all.setdefault(source, Folder(path, source))
            if folder.label in ("", kind):
                folder.path, folder.kind, folder.is_deployed = path, kind, True
        self._decide()

    def _collect(self, name: str, service: Node) -> None:
        mounts = [
            it for it in service["volumes"] if is_local(it, self._project) and not os.path.isfile(it.get("source"))
        ]
        named: dict[str, Folder] = {}
        for item in mounts:
            source, written = item.get("source"), posixpath.normpath(item["source"].text)
            path = written if written.startswith("~") else os.path.relpath(source, self._project.request.folder)
            folder = self.all.setdefault(source, Folder(path, source))
            folder.uses.append((name, item))
            named[written] = named[posixpath.normpath(item.get("target", ""))] = folder
        for label, node in (*service["labels"].items(), *service["deploy"]["labels"].items()):
            for word in (node.value or "").split(",") if label in KIND_LABELS else ():
                chosen = named.get(posixpath.normpath(word.strip())) if word.strip() else None
                if chosen is None:
                    known = ", ".join(item.get("target", "") for item in mounts) or "none"
                    self._project.findings.refuse(
                        node, f"{word.strip()!r} is not a mounted folder of the project; this service has {known}"
                    )
                elif chosen.label not in ("", KIND_LABELS[label]):
                    self._project.findings.refuse(node, f"another label makes {shown(chosen.path)} {chosen.label}")
                else:
                    chosen.label = chosen.kind = KIND_LABELS[label]

    def _decide(self) -> None:
        """Inner folders are guessed first, because their data says nothing about the folder around them."""
        undecided = sorted((it for it in self.all.values() if not it.kind), key=lambda it: it.source, reverse=True)
        doubts: dict[str, str] = {}
        for folder in undecided:
            try:
                folder.kind = self._guess(folder)
            except Unclear as error:
                doubts[folder.source] = str(error)
        for folder in reversed(undecided):
            if any(it.kind == DATA for it in self._around(folder)):
                folder.kind = DATA
        for folder in (it for it in self.all.values() if it.uses):
            if problem := self._problem(folder, doubts.get(folder.source, "")):
                self._project.findings.refuse(folder.uses[0][1], f"{shown(folder.path)} {problem}")
                folder.kind = ""

    def _guess(self, folder: Folder) -> str:
        if not folder.writers:  # an empty one may be filled through a folder around it
            return (
                DATA if not any(files_in(folder.source)) and any(it.writers for it in self._around(folder)) else CONTENT
            )
        targets = [item.get("target", "") for _name, item in folder.uses]
        return guess(folder.source, self._project.request.folder, targets, [it.source for it in self.roots_in(folder)])

    def _problem(self, folder: Folder, doubt: str) -> str:
        as_data, exists = folder.how_to_label(DATA), os.path.isdir(folder.source)
        if not folder.kind:
            return (
                f"may be data or content: {doubt}. Label the service `{as_data}` for a volume that lasts and begins "
                f"empty, or `{folder.how_to_label(CONTENT)}` to send the files with each deployment"
            )
        if not exists and os.path.exists(folder.source):
            return "is neither a file nor a folder; for a path on the hosts, write an absolute one outside the project"
        if not exists and folder.kind == CONTENT and (folder.is_deployed or not self.roots_in(folder)):
            return f"is missing on this machine. Create it, or label the service `{as_data}` for an empty volume"
        if not exists and is_file_name(folder.source) and not folder.label and not folder.is_deployed:
            return f"is missing on this machine. Create the file, or label the service `{as_data}` if it is a folder"
        if folder.kind == DATA and len(self.volume(folder)) > LONGEST_NAME:
            return f"gives a volume's name of more than {LONGEST_NAME} characters; use a named volume"
        return ""

    def _around(self, folder: Folder) -> list[Folder]:
        return [it for it in self.all.values() if it is not folder and is_inside(folder.source, it.source)]

    def _roots(self) -> list[Folder]:
        data = [it for it in self.all.values() if it.kind == DATA]
        return [it for it in data if it.is_deployed or not any(other.kind == DATA for other in self._around(it))]

    def root_of(self, folder: Folder) -> Folder:
        """The root that has a data folder's files."""
        return max((it for it in self._roots() if is_inside(folder.source, it.source)), key=lambda it: len(it.source))

    def roots_in(self, folder: Folder) -> list[Folder]:
        """The roots below a folder."""
        return [it for it in self._roots() if it is not folder and is_inside(it.source, folder.source)]

    def volume(self, folder: Folder) -> str:
        """The volume of a data folder."""
        return volume_of(self._project.name, self.root_of(folder).path)

    def described(self, in_images: set[str]) -> list[ProjectFolder]:
        """For the plan: the roots that services use, and the content with these paths."""
        found: dict[str, ProjectFolder] = {}
        for folder in sorted((it for it in self.all.values() if it.uses), key=lambda it: it.source):
            subject, item = self.root_of(folder) if folder.kind == DATA else folder, folder.uses[0][1]
            if subject.path not in found and (folder.kind == DATA or folder.path in in_images):
                found[subject.path] = ProjectFolder(
                    path=subject.path,
                    kind=folder.kind,
                    volume=self.volume(folder) if folder.kind == DATA else "",
                    writers=folder.writers,
                    labelled=bool(subject.label),
                    has_files=any(files_in(subject.source)),
                    place=item.says(""),
                )
        return list(found.values())
