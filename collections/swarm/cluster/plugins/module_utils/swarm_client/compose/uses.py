"""Finds which variables and single files enter which part of each service, and where each of them comes from.

resources/inputs.py has the names of inputs and sources, and deploy/checks/spec_parts.py those of the parts.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterator
from functools import reduce
from operator import getitem

from ..deploy.checks.spec_parts import FIELDS, REST, WHOLE
from ..deploy.desired import Use
from ..resources import inputs
from .folder_kinds import is_file, is_inside, is_local, resolve_mount_source
from .nodes import Node
from .order import to_cluster_name
from .project import NAME_VARIABLE, Project
from .request import CLUSTER, DOT_ENV, SHELL, Request

_ALWAYS_THERE = (NAME_VARIABLE, "PWD")
_READ_BY_LOADER = re.compile(r"include\b.*|(services|jobs)\.(?P<service>.+)\.(env_file|label_file|extends)\b.*")
_LITTER = re.compile(r"/(__pycache__/|\.git/)")


def find_source(name: str, request: Request) -> str:
    """Return the source of a variable, or the absolute path of the `.env` that gives it."""
    if not request.variables.get(name):
        return inputs.NOWHERE
    layer = next((layer for layer, values in request.layers.items() if name in values), SHELL)
    sources = {SHELL: inputs.ENVIRONMENT, CLUSTER: inputs.STORED, DOT_ENV: os.path.join(request.folder, DOT_ENV)}
    return sources.get(layer, inputs.OPTION)


class Uses:
    """Finds where a project uses its variables and files.

    `all` has the uses of a project. `sources` has each input's source, or the absolute path of its file: only git
    can tell whether that belongs to the project."""

    def __init__(self, project: Project) -> None:
        self._project, self._request = project, project.request
        self.all: list[Use] = []
        self.sources: dict[str, str] = {}
        self.folders: dict[str, dict[str, str]] = {}
        further = self._request.sources[1:] if self._request.is_searched else ()
        self._overrides = {self._request.shorten_path(path): path for path in further if isinstance(path, str)}
        for path in self._overrides.values():
            self.sources[inputs.name_file(os.path.relpath(path, self._request.folder))] = path
        self._defaults = {blank["name"]: blank["default"] or "" for blank in project.findings.blanks}
        for name, service in project.document["services"].items():
            self._add_service(to_cluster_name(name), service)
            self._add_environment(name, service)
            self._add_rest(to_cluster_name(name), service)
        for chosen in project.findings.chosen_paths:
            if (found := _READ_BY_LOADER.fullmatch(chosen.key)) and found["service"] not in project.inactive:
                owner = found["service"] if project.document["services"].has(found["service"]) else ""
                self._add_choice(chosen, to_cluster_name(owner), WHOLE)
        for kind in ("secret", "config"):
            for key, entry in project.document[f"{kind}s"].items():
                self._add_blob(f"{kind} {entry.get('name') or f'{project.name}_{key}'}", entry)

    def _add_use(self, name: str, source: str, service: str, part: str, value: str = "") -> None:
        self.sources[name] = source
        file = os.path.relpath(source, self._request.folder) if os.path.isabs(source) else ""
        other_layers = [layer for key, layer in self._request.layers.items() if key != DOT_ENV]
        if source == inputs.NOWHERE and all(name not in layer for layer in other_layers):
            file = DOT_ENV
        self.all.append(Use(name=name, service=service, part=part, value=value, file=file))

    def _add_variable(self, name: str, service: str, part: str, text: str = "") -> None:
        """Add a variable, with its value only if the part's text has that anyway."""
        value = self._request.variables.get(name) or self._defaults.get(name, "")
        if name not in _ALWAYS_THERE:
            self._add_use(name, find_source(name, self._request), service, part, value if value in text else "")

    def _add_file(self, path: str, service: str, part: str) -> None:
        file, stand_in = os.path.relpath(path, self._request.folder), self._project.stand_ins.get(path)
        self._add_use(inputs.name_file(file), inputs.STORED if stand_in and not stand_in.own else path, service, part)
        if inputs.is_env_name(file):
            self.sources[inputs.name_env_part(part)] = self.sources[inputs.name_file(file)]

    def _add_choice(self, path: Node, service: str, part: str) -> None:
        """Add the variables in the path of a file."""
        for name in (it for it in path.variables if it not in _ALWAYS_THERE):
            choice = inputs.name_choice(name, os.path.relpath(path.value, self._request.folder))
            self.sources[name] = self.sources[choice] = find_source(name, self._request)
            self.all.append(Use(name=name, service=service, part=part, value="", choice=choice))

    def _add_local_mount(self, mount: Node, service: str) -> None:
        """Add a mounted file, or the files of a folder that are sent as configs."""
        source, target = resolve_mount_source(mount, self._project), mount.get("target")
        if is_file(mount, self._project):
            self._add_file(source, service, f"file {target}")
            self._add_choice(mount["source"], service, f"file {target}")
            return
        self.folders.setdefault(service, {})[target] = os.path.relpath(source, self._request.folder)
        for path in dict.fromkeys(self._request.opened):
            if is_inside(path, source) and not _LITTER.search(path):
                part = f"file {posixpath.join(target, os.path.relpath(path, source))}"
                self._add_file(path, service, part)
                self._add_choice(mount["source"], service, part)

    def _add_rest(self, short: str, service: Node) -> None:
        """Add a service's profile, and each of its variables that no other part has."""
        if service["profiles"]:
            self.sources[inputs.name_profile(short)] = find_source("COMPOSE_PROFILES", self._request)
        document = self._project.document
        nodes = [service, *(document["networks"][key] for key in dict(service["networks"].items()) or ["default"])]
        nodes += [document["volumes"][it.get("source", "")] for it in service["volumes"]]
        nodes += [document["secrets"][it.get("source", "")]["name"] for it in service["secrets"]]
        known = {use["name"] for use in self.all if use["service"] == short}
        for leaf in _list_leaves(service.replace_value(nodes)):
            for name in (it for it in leaf.variables if it not in known):
                self._add_variable(name, short, REST)

    def _add_node(self, node: Node, service: str, part: str) -> None:
        leaves = list(_list_leaves(node))
        text = " ".join(leaf.text or str(leaf.value) for leaf in leaves)
        names = dict.fromkeys(name for leaf in leaves for name in leaf.variables)
        for name in names:
            self._add_variable(name, service, part, text)
        files = {leaf.file for leaf in leaves if leaf.value is not None}
        if len(files) == 1 and not names and (path := self._overrides.get(files.pop())):
            name = inputs.name_setting(part, service or "the stack", os.path.relpath(path, self._request.folder))
            self._add_use(name, path, service, part)

    def _add_service(self, short: str, service: Node) -> None:
        for key in (*FIELDS, "image", "ports"):
            self._add_node(reduce(getitem, key.split("."), service), short, key)
        for name in (name for name, node in service["build"]["args"].items() if node.value is None):
            self._add_variable(name, short, "build")
        for name, node in (*service["labels"].items(), *service["deploy"]["labels"].items()):
            self._add_node(node, short, f"label {name}")
        for mount in service["volumes"]:
            if is_local(mount, self._project):
                self._add_local_mount(mount, short)
            volume = self._project.document["volumes"][mount.get("source", "")]
            for node in (mount["source"], volume["name"]):
                self._add_node(node, short, f"mount at {mount.get('target')}")

    def _add_environment(self, service_name: str, service: Node) -> None:
        """Add a service's variables, of which some come from its env files."""
        short, origins = to_cluster_name(service_name), self._project.env_origins[service_name]
        paths = {file: os.path.normpath(os.path.join(self._request.folder, file)) for file in origins.files}
        for file, path in paths.items():
            self.sources.setdefault(inputs.name_file(file), path)
        for name, node in service["environment"].items():
            entry, part = origins.entries.get(name), f"variable {name}"
            if entry is None:
                self._add_node(node, short, part)
                continue
            for blank in self._project.findings.blanks:
                if blank["entry"] == name and blank["name"] not in entry.references and not entry.is_stored:
                    # A $NAME without braces may be the rest of a password, so the history does not get it.
                    self.all.append(Use(name=blank["name"], service=short, part=part, value=""))
            if entry.references and not entry.is_stored:
                self.sources[inputs.name_entry(name, entry.file)] = paths[entry.file]
                for reference in entry.references:
                    self._add_variable(reference, short, part, node.value)
            elif not name.startswith("COMPOSE_"):
                source = inputs.STORED if entry.is_stored else paths[entry.file]
                self._add_use(inputs.name_entry(name, entry.file), source, short, part)

    def _add_blob(self, part: str, entry: Node) -> None:
        """Add a secret or config. Its own source is noted too, because a rollback has no files to look it up in."""
        if entry["file"]:
            self._add_file(entry.get("file"), "", part)
            self.sources[part] = self.sources[self.all[-1]["name"]]
            self._add_choice(entry["file"], "", part)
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
