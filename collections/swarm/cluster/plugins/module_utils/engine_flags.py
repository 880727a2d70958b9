# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads dockerd's flags about storage as options of daemon.json: its present ones, and those of its next start."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Sequence
from typing import Any

from .hostfacts import contents

PROPERTIES = "--property=MainPID,ExecStart,Environment,EnvironmentFiles"
_NAMES = ("data-root", "storage-driver", "userns-remap", "containerd-namespace", "feature")
_OPTIONS = {f"--{name}": name for name in _NAMES} | {"-g": "data-root", "--graph": "data-root", "-s": "storage-driver"}


def read_flags(shown: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the present and the next options, given what `systemctl show` prints for PROPERTIES.

    If the unit does not start dockerd itself, its next flags are unknown, and count as the present ones."""
    pid = re.search(r"^MainPID=(\d+)", shown, re.MULTILINE)
    present = parse_flags(contents(f"/proc/{pid[1]}/cmdline").split("\0")) if pid else {}
    command = re.search(r"^ExecStart=\{ path=\S*/dockerd ; argv\[\]=(.*?) ;", shown, re.MULTILINE)
    if command is None:
        return present, present
    variables = _read_variables(shown)
    expanded = re.sub(r"\$\{?(\w+)\}?", lambda match: variables.get(match[1], ""), command[1])
    return present, parse_flags(_split_words(expanded))


def parse_flags(words: Sequence[str]) -> dict[str, Any]:
    options: dict[str, Any] = {}
    for word, following in zip(words, [*words[1:], ""]):  # noqa: B905 - equally long
        flag, has_value, value = word.partition("=")
        name, value = _OPTIONS.get(flag), value if has_value else following
        if name == "feature":
            feature, _equals, state = value.partition("=")
            options.setdefault("features", {})[feature] = state.lower() not in ("false", "f", "0")
        elif name:
            options[name] = value
    return options


def _read_variables(shown: str) -> dict[str, str]:
    """The files win over the unit's own settings (systemd.exec)."""
    own = re.search(r"^Environment=(.*)", shown, re.MULTILINE)
    variables = dict(word.partition("=")[::2] for word in _split_words(own[1] if own else ""))
    for path in re.findall(r"^EnvironmentFiles=(.+) \(ignore_errors", shown, re.MULTILINE):
        for name, value in re.findall(r"^\s*(\w+)=(.*)", contents(path).replace("\\\n", ""), re.MULTILINE):
            variables[name] = " ".join(_split_words(value))
    return variables


def _split_words(text: str) -> list[str]:
    with contextlib.suppress(ValueError):  # a quote without an end
        return shlex.split(text)
    return text.split()
