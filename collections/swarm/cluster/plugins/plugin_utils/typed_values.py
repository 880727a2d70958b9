# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Checks that a value arrives as it was typed. Without quotes, YAML turns 1.10 into 1.1, 022 into 18 and yes into True.

A change that the source proves is a problem, and a possible one is a warning. The typed text is not put back, because
the cluster may have run on the changed one, as a database does on its password. No message quotes a value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from .sources import Sources, list_entries

TEXT_MAPPINGS = re.compile(
    r"(.*[._])?labels|env|variables|secrets|sysctls|(acme_dns|driver|log)_options|.*\.(options|driver_opts)"
)
"""The paths of the options of type dict whose values become text."""
_COMPOSE_TEXTS = frozenset(
    ("args", "command", "content", "driver_opts", "entrypoint", "environment", "hostname", "image", "labels", "options",
     "ports", "sysctls", "test", "user")
)  # fmt: skip
_PLAIN_FILTERS = r"( *\| *(d|default|mandatory|quote|trim)(\([^()]*\))?)*"  # they pass a number's text on
_MODES = ("mode", "tmpfs_mode")


def _is_usual_mode(mode: int) -> bool:
    """Return whether the owner can read, nobody can do more than the owner, and each writer can read."""
    owner, group, others = (mode >> 6) & 7, (mode >> 3) & 7, mode & 7
    return owner >= 4 and not (group | others) & ~owner and not {group, others} & {2, 3}


class TypedValues:
    """Collects one sentence for each value in `problems` or `warnings`. `path` is what a sentence calls the value."""

    def __init__(self, sources: Sources | None = None) -> None:
        self._sources = sources or Sources()
        self.problems: list[str] = []
        self.warnings: list[str] = []

    def check_options(self, options: Any, documented: Mapping[str, Any], prefix: str = "") -> None:
        """Check each option that a module's documentation describes as text."""
        for name, value in list_entries(options):
            option, path = documented.get(name, {}), f"{prefix}{name}"
            kind = option.get("elements") or option.get("type")
            if "choices" in option:  # Ansible refuses any other text
                continue
            if path == "args" and isinstance(value, str) and "," in value:
                self.warnings.append("args is a string, which Ansible splits at commas and not at spaces: write a list")
            if "suboptions" in option:
                for entry in value if isinstance(value, list) else [value]:
                    self.check_options(entry, option["suboptions"], f"{path}.")
            elif path in ("definition", "compose"):
                for document in value if isinstance(value, list) else [value]:
                    self._check_compose(document, (path,))
            elif name in _MODES:
                self._check_mode(options, name, path)
            elif kind == "dict" and TEXT_MAPPINGS.fullmatch(path):
                self.check_texts(value, path)
            elif kind in ("str", "path"):
                if option["type"] == "list" and isinstance(value, list):
                    self.check_texts(value, path)
                else:
                    self._check_text(value, path, options, name)

    def check_texts(self, collection: Any, path: str) -> None:
        """Check a list or a mapping, such as labels, whose keys and values all become text."""
        for key, value in list_entries(collection):
            if isinstance(collection, Mapping):
                self._check_text(key, f"a key of {path}")
            self._check_text(value, f"{path}.{key}", collection, key)

    def _check_compose(self, collection: Any, path: tuple[str, ...]) -> None:
        for key, value in list_entries(collection):
            inner = (*path, str(key))
            is_text = not _COMPOSE_TEXTS.isdisjoint(inner[3:])  # the first parts are names, as in services.test
            if isinstance(value, Mapping | list):
                self._check_compose(value, inner)
            elif is_text:
                self._check_text(value, ".".join(inner), collection, key, in_compose=True)
            elif key in _MODES:
                self._check_mode(collection, key, ".".join(inner))

    def _check_text(self, value: Any, path: str, parent: Any = None, key: Any = None, in_compose: bool = False) -> None:
        if isinstance(value, str):
            self._check_template(value, path, parent, key)
            return
        if isinstance(value, datetime):  # the same moment, so the playbook may be right
            self.warnings.append(f"{path} is read as a time, which may change its text: put it in quotes")
        if isinstance(value, Mapping | list):
            if str(value) == json.dumps(value, default=str, skipkeys=True):
                return
            kind, remedy = "a list or a dictionary", "put it in quotes, or use the filter to_json"
        elif isinstance(value, int | float):
            kind, remedy = "a boolean" if isinstance(value, bool) else "a number", "put it in quotes"
        else:
            return
        arriving = str(value).lower().removesuffix(".0") if in_compose else str(value)
        source = self._sources.find(value, parent, key)
        if isinstance(value, int | float) and (own := self._sources.find(value)) and own.is_string:
            return  # a template has computed the number, so nobody has typed it
        if source is None or source.is_string:
            remedy += "; if it is right, add the filter string"
            self.warnings.append(f"{path} is {kind}, so its text may differ from what was typed: {remedy}")
        elif source.text != arriving:
            # Many programs accept True for true, so such a playbook may be right.
            found = self.warnings if source.text.lower() == arriving.lower() else self.problems
            found.append(f"{source.place}: {path} is read as {kind}, which changes its text: {remedy}")

    def _check_template(self, text: str, path: str, parent: Any, key: Any) -> None:
        """Check the numbers that a template such as "app:{{ tag }}" has inserted."""
        source = self._sources.find(text, parent, key)
        for expression in re.findall(r"\{\{-?(.*?)-?\}\}", source.text if source else "", re.DOTALL):
            for name, value in self._sources.list_numbers(expression):
                if not re.search(rf"(?<!\d){re.escape(str(value))}(?!\d)", text):
                    continue
                typed = self._sources.find(value)
                is_inserted = re.fullmatch(re.escape(name) + _PLAIN_FILTERS, expression.strip())
                # In a line such as "ratio = 0.5", a program probably reads a number.
                is_proven = is_inserted and not (isinstance(value, float) and " " in text)
                if typed is None and isinstance(value, float) and not re.search(r"\| *string", expression):
                    self._check_text(value, f"the variable {name} in {path}")
                elif typed and not typed.is_string and typed.text != str(value):
                    fact = f"{typed.place}: the variable {name} in {path} is read as a number, which changes its text"
                    (self.problems if is_proven else self.warnings).append(f"{fact}: put it in quotes")

    def _check_mode(self, parent: Any, key: Any, path: str) -> None:
        """0400 and its decimal form 256 are right. 400 was meant as octal."""
        mode = parent[key]
        if not isinstance(mode, int) or not re.fullmatch("[0-7]+", str(mode)) or not _is_usual_mode(int(str(mode), 8)):
            return
        source = self._sources.find(mode, parent, key)
        if source and source.text.startswith("0"):
            return
        is_proven = source and not source.is_string and not _is_usual_mode(mode)
        place = f"{source.place}: " if source else ""
        sentence = f"{place}{path} is the decimal number {mode}, which is the mode {mode:04o}"
        (self.problems if is_proven else self.warnings).append(f"{sentence}: write octal digits in quotes")
