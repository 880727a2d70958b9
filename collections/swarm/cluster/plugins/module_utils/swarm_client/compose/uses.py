"""Finds which variables and single files enter which part of each service, and where each of them comes from.

resources/inputs.py has the names of inputs and sources, and deploy/checks/spec_parts.py those of the parts.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import reduce
from operator import getitem

from ..deploy.checks.spec_parts import FIELDS
from ..deploy.desired import Use
from ..resources import inputs
from .folder_kinds import is_file, is_local, source_of
from .nodes import Node
from .order import in_cluster
from .project import NAME_VARIABLE, Project
from .request import CLUSTER, DOT_ENV, SHELL, Request

_ALWAYS_THERE = (NAME_VARIABLE, "PWD")


def find_source(name: str, request: Request) -> str:
    """Return the source of a variable, or the absolute path of the `.env` that gives it."""
    if not request.variables.get(name):
        return inputs.NOWHERE
    layer = next((layer for layer, values in request.layers.items() if name in values), SHELL)
    sources = {SHELL: inputs.ENVIRONMENT, CLUSTER: inputs.STORED, DOT_ENV: os.path.join(request.folder, DOT_ENV)}
    return sources.get(layer, inputs.OPTION)


class Uses:
    """`all` has the uses of a project. `sources` has each input's source, or the absolute path of its file: only git
    can tell whether that belongs to the project."""

    def __init__(self, project: Project) -> None:
        self._project, self._request = project, project.request
        self.all: list[Use] = []
        self.sources: dict[str, str] = {}
        further = self._request.sources[1:] if self._request.is_searched else ()
        self._overrides = {self._request.shown(path): path for path in further if isinstance(path, str)}
        for path in self._overrides.values():
            self.sources[inputs.name_file(os.path.relpath(path, self._request.folder))] = path
        self._defaults = {blank["name"]: blank["default"] for blank in project.findings.blanks}
        for name, service in project.document["services"].items():
            self._add_service(in_cluster(name), service)
            self._add_environment(name, service)
        for kind in ("secret", "config"):
            for key, entry in project.document[f"{kind}s"].items():
                self._add_blob(f"{kind} {entry.get('name') or f'{project.name}_{key}'}", entry)

    def _add(self, name: str, source: str, service: str, part: str, value: str = "") -> None:
        self.sources[name] = source
        self.all.append(Use(name=name, service=service, part=part, value=value))

    def _add_variable(self, name: str, service: str, part: str, text: str = "") -> None:
        """Add a variable, with its value only if the part's text has that anyway."""
        value = self._request.variables.get(name) or self._defaults.get(name, "")
        if name not in _ALWAYS_THERE:
            self._add(name, find_source(name, self._request), service, part, value if value in text else "")

    def _add_file(self, path: str, service: str, part: str) -> None:
        file, stand_in = os.path.relpath(path, self._request.folder), self._project.stand_ins.get(path)
        self._add(inputs.name_file(file), inputs.STORED if stand_in and not stand_in.own else path, service, part)

    def _add_node(self, node: Node, service: str, part: str) -> None:
        leaves = list(_list_leaves(node))
        text = " ".join(leaf.text or str(leaf.value) for leaf in leaves)
        names = dict.fromkeys(name for leaf in leaves for name in leaf.variables)
        for name in names:
            self._add_variable(name, service, part, text)
        files = {leaf.file for leaf in leaves if leaf.value is not None}
        if len(files) == 1 and not names and (path := self._overrides.get(files.pop())):
            name = inputs.name_setting(part, service or "the stack", os.path.relpath(path, self._request.folder))
            self._add(name, path, service, part)

    def _add_service(self, short: str, service: Node) -> None:
        for key in (*FIELDS, "image", "ports"):
            self._add_node(reduce(getitem, key.split("."), service), short, key)
        for name in (name for name, node in service["build"]["args"].items() if node.value is None):
            self._add_variable(name, short, "build")
        for name, node in (*service["labels"].items(), *service["deploy"]["labels"].items()):
            self._add_node(node, short, f"label {name}")
        for mount in service["volumes"]:
            if is_local(mount, self._project) and is_file(mount, self._project):
                self._add_file(source_of(mount, self._project), short, f"file {mount.get('target')}")
            volume = self._project.document["volumes"][mount.get("source", "")]
            for node in (mount["source"], volume["name"]):
                self._add_node(node, short, f"mount at {mount.get('target')}")

    def _add_environment(self, service_name: str, service: Node) -> None:
        """Add a service's variables, of which some come from its env files."""
        short, origins = in_cluster(service_name), self._project.env_origins[service_name]
        paths = {file: os.path.normpath(os.path.join(self._request.folder, file)) for file in origins.files}
        for file, path in paths.items():
            self.sources.setdefault(inputs.name_file(file), path)
        for name, node in service["environment"].items():
            entry, part = origins.entries.get(name), f"variable {name}"
            if entry is None:
                self._add_node(node, short, part)
            elif entry.references and not entry.is_stored:
                for reference in entry.references:
                    self._add_variable(reference, short, part, node.value)
            elif not name.startswith("COMPOSE_"):
                source = inputs.STORED if entry.is_stored else paths[entry.file]
                self._add(inputs.name_entry(name, entry.file), source, short, part)

    def _add_blob(self, part: str, entry: Node) -> None:
        """Add a secret or config. Its own source is noted too, because a rollback has no files to look it up in."""
        if entry["file"]:
            self._add_file(entry.get("file"), "", part)
            self.sources[part] = self.sources[self.all[-1]["name"]]
        elif entry["environment"]:
            self._add_variable(entry.get("environment"), "", part)
            self.sources[part] = find_source(entry.get("environment"), self._request)
        else:
            self._add_node(entry["content"], "", part)


def _list_leaves(node: Node) -> Iterator[Node]:
    children = [*node, *(child for _name, child in node.items())]
    if not children:
        yield node
    for child in children:
        yield from _list_leaves(child)
