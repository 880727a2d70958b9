# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Turns several compose files into one document: substitutes variables, and merges later files over earlier ones."""

from __future__ import annotations

import re

from ansible_collections.swarm.cluster.plugins.module_utils.compose_parts import ComposeError, as_mapping

VARIABLE = re.compile(
    r"\$(?:(?P<escaped>\$)|(?P<named>[_a-zA-Z][_a-zA-Z0-9]*)|"
    r"\{(?P<braced>[_a-zA-Z][_a-zA-Z0-9]*)(?:\}|(?P<operator>:?[-?+])(?=[^}]*\}))|)"
)
MAPPINGS = {"environment": None, "labels": "", "sysctls": ""}
"""Keys that accept a mapping or a list of NAME=VALUE. Each maps to the default for a NAME without a value."""


def interpolate(value, environment, where="the file"):
    """Recursively substitute $NAME, ${NAME}, ${NAME:-default}, ${NAME:?message} and ${NAME:+other}.

    The text after the operator may contain variables too. Raises ComposeError.
    """
    if isinstance(value, dict):
        return {key: interpolate(part, environment, f"{where}.{key}") for key, part in value.items()}
    if isinstance(value, list):
        return [interpolate(part, environment, where) for part in value]
    if not isinstance(value, str):
        return value
    result, position = "", 0
    while match := VARIABLE.search(value, position):
        result += value[position : match.start()]
        name, position, word = match["named"] or match["braced"], match.end(), ""
        if match["operator"]:
            end = _closing_brace(value, position)
            word, position = value[position:end], end + 1
        if name is None and not match["escaped"]:
            raise ComposeError(f"{where}: {value!r} has a $ without a name; write $$ for a dollar sign")
        result += _substitute(name, match["operator"] or "", word, environment, where) if name else "$"
    return result + value[position:]


def _closing_brace(text, start):
    """The index of the brace that closes the one before `start`. If braces are unbalanced, the next closing brace."""
    depth = 1
    for index in range(start, len(text)):
        depth += {"{": 1, "}": -1}.get(text[index], 0)
        if not depth:
            return index
    return text.index("}", start)


def _substitute(name, operator, word, environment, where):
    found = environment.get(name)
    missing = found is None or (operator.startswith(":") and found == "")
    if operator.endswith("?") and missing:
        raise ComposeError(f"{where}: {name} is not set: {word or 'this variable is required'}")
    if operator.endswith("-" if missing else "+"):
        return interpolate(word, environment, where)
    return "" if missing else str(found)


def merge(base, other):
    """Merge `other` over `base`: merge dicts by key, extend lists (except commands), and replace other values."""
    result = dict(base)
    for key, value in other.items():
        old = result.get(key)
        if key in MAPPINGS and old and value:
            old, value = as_mapping(old, MAPPINGS[key]), as_mapping(value, MAPPINGS[key])
        if isinstance(old, dict) and isinstance(value, dict):
            result[key] = merge(old, value)
        elif isinstance(old, list) and isinstance(value, list) and key not in ("command", "entrypoint", "test"):
            result[key] = old + [item for item in value if item not in old]
        else:
            result[key] = value
    return result
