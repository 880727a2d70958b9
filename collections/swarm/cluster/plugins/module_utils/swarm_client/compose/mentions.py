"""Finds a name or an address in the settings that a project's programs read: variables, commands, labels and files."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from ..api.answers import Json
from ..deploy.data.project_folders import PATH
from ..rules.address_ranges import decode_text
from .folder_ranges import read_settings_files
from .local_paths import LocalPaths
from .nodes import Node
from .objects import Objects
from .order import to_cluster_name

_READ_KEYS = ("environment", "command", "entrypoint", "healthcheck", "labels", "extra_hosts", "dns", "sysctls")


class Setting(NamedTuple):
    """A text that a service gets. `place` says where, and never quotes it."""

    service: str
    place: str
    text: str

    def mentions(self, word: str) -> bool:
        """Return whether the text has the whole word. An address with a prefix length below 32 is a range."""
        return bool(re.search(rf"(?<![\w.-]){re.escape(word)}(?![\w-]|\.\w|/(?!32\b)\d{{1,2}}\b)", self.text, re.I))


class Mentions:
    """The settings are read at the first question, because few projects need any."""

    def __init__(self, services: Node, params: dict[str, Json], objects: Objects, local: LocalPaths) -> None:
        self._services, self._params, self._objects, self._local = services, params, objects, local

    def find(self, word: str) -> list[Setting]:
        """Return the settings that have this word."""
        return [setting for setting in self._settings if setting.mentions(word)]

    @cached_property
    def _settings(self) -> list[Setting]:
        found = []
        for name, service in self._services.items():
            scalars = (node for key in _READ_KEYS for node in _list_scalars(service[key]))
            found += [Setting(name, node.key, str(node.value)) for node in scalars]
            found += self._read_files(name, self._params[to_cluster_name(name)])
        return found

    def _read_files(self, name: str, params: Json) -> Iterator[Setting]:
        for kind in ("secrets", "configs"):
            for entry in params[kind]:
                content = base64.b64decode(self._objects.contents.get(f"{kind}/{entry['key']}", ""))
                yield Setting(name, f"the file {entry['target']} of {name}", _drop_comments(decode_text(content)))
        for mount in params["mounts"]:
            _digest, folder = self._local.images.get(mount.get("labels", {}).get(PATH), ("", None))
            for path, text in read_settings_files(folder) if folder else ():
                yield Setting(name, f"the file {path} in {mount['target']} of {name}", _drop_comments(text))


def _list_scalars(node: Node) -> Iterator[Node]:
    if isinstance(node.value, list | dict):
        for part in [*node, *(part for _name, part in node.items())]:
            yield from _list_scalars(part)
    elif node.value is not None:
        yield node


def _drop_comments(text: str) -> str:
    return re.sub(r"(?m)^\s*[#;].*$", "", text)
