# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Finds the place where a value was typed.

ansible-core 2.19 tags all values but booleans with their origin. Earlier versions keep a position only on strings and
collections. A value without an origin is found through its key or its list. Neither interface is public, so a caller
must expect no answer.
"""

from __future__ import annotations

import ast
import contextlib
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import yaml
from ansible.errors import AnsibleError
from ansible.parsing.dataloader import DataLoader

try:
    from ansible._internal._datatag import _tags
except ImportError:
    _tags = None

_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
Position = tuple[int, int]  # the line and the column, from 1


@dataclass(frozen=True)
class Source:
    """A value's text, and its `place` as FILE:LINE. The text of a collection is the part on its first line."""

    text: str
    place: str
    is_string: bool = False


@dataclass
class _File:
    is_vaulted: bool = False
    lines: list[str] = field(default_factory=list)
    nodes: dict[tuple[Position, bool], Any] = field(default_factory=dict)  # a mapping begins where its first key does
    values: dict[Position, Any] = field(default_factory=dict)  # by the position of the key

    def index_node(self, node: Any) -> None:
        key = _locate_node(node), isinstance(node, yaml.ScalarNode)
        if key in self.nodes:  # an alias
            return
        self.nodes[key] = node
        if isinstance(node, yaml.MappingNode):
            for name, value in node.value:
                self.values[_locate_node(name)] = value
                self.index_node(name)
                self.index_node(value)
        elif isinstance(node, yaml.SequenceNode):
            for item in node.value:
                self.index_node(item)


def _locate_node(node: Any) -> Position:
    return node.start_mark.line + 1, node.start_mark.column + 1


def _locate_value(value: object) -> tuple[str, Position]:
    if _tags is None:
        path, line, column = getattr(value, "ansible_pos", ("", 0, 0))
    elif origin := _tags.Origin.get_tag(value):
        path, line, column = origin.path, origin.line_num, origin.col_num
    else:
        return "", (0, 0)
    return path or "", (line or 0, column or 0)


def list_entries(collection: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the keys and values of a mapping, or the indexes and items of a list. Other values have none."""
    if isinstance(collection, Mapping):
        yield from collection.items()
    elif isinstance(collection, list | tuple):
        yield from enumerate(collection)


class Sources:
    """Reads each file once. `loader` has the run's Vault passwords, and `variables` are those of the task."""

    def __init__(self, loader: Any = None, variables: Mapping[str, Any] | None = None) -> None:
        self._loader = loader or DataLoader()
        self.variables = variables or {}
        self._files = {"": _File()}
        self._vaulted: dict[str, bool] = {}  # by template

    def find(self, value: Any, parent: Any = None, key: Any = None) -> Source | None:
        """Return the source of `value`, which is `parent[key]`. For a computed value, that is its template."""
        path, position = _locate_value(value)
        if path and not position[1]:
            return self._find_in_ini(value, path, position[0])
        node = self._read(path).nodes.get((position, not isinstance(value, Mapping | list)))
        if node is None:
            path, node = self._find_entry(parent, key)
        if node is None:
            return None
        start = node.start_mark
        place = f"{path}:{start.line + 1}"
        if not isinstance(node, yaml.ScalarNode):
            end = node.end_mark.column if node.end_mark.line == start.line else None
            text = self._read(path).lines[start.line][start.column : end]
            return Source(text, place) if isinstance(value, Mapping | list) else None
        if node.tag.endswith(":str") or node.tag.startswith("!"):
            return Source(node.value, place, is_string=True)
        # A filter such as `combine` can put another value under a key.
        return Source(node.value, place) if yaml.load(node.value, _LOADER) == value else None

    def list_numbers(self, expression: str) -> Iterator[tuple[str, float]]:
        """Yield each reference to a number in a Jinja expression, such as `tag`, `app.tag` or `tags[stage]`."""
        for reference in re.findall(r"""'[^']*'|"[^"]*"|(\w+(?:\.\w+|\[[^][]+\])*)""", expression):
            if isinstance(value := self._look_up(reference), int | float):
                yield reference, value

    def _look_up(self, reference: str) -> Any:
        value: Any = self.variables
        for name, index in re.findall(r"(\w+)|\[([^][]+)\]", reference):
            key = self._look_up(index) if index[:1].isidentifier() else name or index.strip("'\"")
            if isinstance(value, list):
                value = {str(position): item for position, item in enumerate(value)}
            value = value.get(str(key)) if isinstance(value, dict) else None
        return value

    def list_vaulted(self, collection: Any, task_text: str) -> Iterator[str]:
        """Yield each string in a collection that comes from a vault, or whose template names such a variable.

        For a string without a source, the whole task counts as its template."""
        for key, value in list_entries(collection):
            yield from self.list_vaulted(value, task_text)
            if isinstance(value, str) or hasattr(value, "__ENCRYPTED__"):
                source = self.find(value, collection, key)
                template = source.text if source else task_text
                if template not in self._vaulted:
                    self._vaulted[template] = "$ANSIBLE_VAULT" in template or self._uses_vault(template, set())
                if self._vaulted[template] or self._uses_vault(value, set()):
                    yield str(value)

    def _uses_vault(self, value: Any, seen: set[str]) -> bool:
        if isinstance(value, dict | list):
            return any(self._uses_vault(item, seen) for _key, item in list_entries(value))
        is_inline = _tags.VaultedValue.get_tag(value) if _tags else hasattr(value, "__ENCRYPTED__")
        if is_inline or self._read(_locate_value(value)[0]).is_vaulted:
            return True
        expressions = re.findall(r"\{\{(.*?)\}\}", value, re.DOTALL) if isinstance(value, str) else []
        names = set(re.findall(r"\w+", " ".join(expressions))) - seen - {"vars"}
        seen |= names
        return any(self._uses_vault(self.variables.get(name), seen) for name in names)

    def _find_entry(self, parent: Any, key: Any) -> tuple[str, Any]:
        if not isinstance(parent, list):
            path, position = _locate_value(key)
            return path, self._read(path).values.get(position)
        path, position = _locate_value(parent)
        node = self._read(path).nodes.get((position, False))
        is_same_list = isinstance(node, yaml.SequenceNode) and len(node.value) == len(parent)
        return path, node.value[key] if node and is_same_list else None

    def _find_in_ini(self, value: Any, path: str, line: int) -> Source | None:
        """An INI inventory gives only the line, and its values are Python's literals."""
        spellings = set()
        for word in re.findall(r"[-+\w.]+", "".join(self._read(path).lines[line - 1 : line])):
            with contextlib.suppress(ValueError, SyntaxError):
                if repr(ast.literal_eval(word)) == repr(value):
                    spellings.add(word)
        return Source(spellings.pop(), f"{path}:{line}") if len(spellings) == 1 else None

    def _read(self, path: str) -> _File:
        if path not in self._files:
            file = self._files[path] = _File()
            with contextlib.suppress(AnsibleError, OSError, ValueError, yaml.YAMLError):
                if not self._loader.is_file(path):  # a pipe cannot be read again
                    return file
                data, is_plain = self._loader._get_file_contents(path)
                text = data.decode("utf-8-sig")
                file.is_vaulted, file.lines = not is_plain, text.splitlines()
                if root := yaml.compose(text, _LOADER):
                    file.index_node(root)
        return self._files[path]
