"""Turns the API's JSON into dataclasses. Modules run on hosts that have only Python, so msgspec cannot do it."""

from __future__ import annotations

import dataclasses
import functools
import types
import typing
from collections.abc import Mapping
from typing import Any, TypeVar

Json = dict[str, Any]
Answer = TypeVar("Answer")
_hints_of = functools.cache(typing.get_type_hints)


def parse_answer(kind: type[Answer], data: Mapping[str, object]) -> Answer:
    """Build a dataclass from a JSON object.

    Each field comes from the key of its name, such as `node_id` from NodeID. A field without a key keeps its default,
    because the API omits empty values. A field named `json` gets the whole object, for JSON output."""
    values = {key.lower(): value for key, value in data.items() if value is not None} | {"json": data}
    fields = {}
    for name, hint in _hints_of(typing.cast(Any, kind)).items():
        if (key := name.replace("_", "")) in values:
            fields[name] = _convert_value(hint, values[key])
    return kind(**fields)


def _convert_value(hint: Any, value: Any) -> Any:
    if isinstance(hint, types.UnionType):  # X | None
        hint = typing.get_args(hint)[0]
    if typing.get_origin(hint) is tuple:
        return tuple(_convert_value(typing.get_args(hint)[0], item) for item in value)
    return parse_answer(hint, value) if isinstance(hint, type) and dataclasses.is_dataclass(hint) else value


def to_json(value: Any) -> Json:
    """Return the JSON object that `parse_answer` turns into this dataclass."""

    def build_object(fields: list[tuple[str, Any]]) -> Json:
        return {name.title().replace("_", ""): list(it) if isinstance(it, tuple) else it for name, it in fields}

    return dataclasses.asdict(value, dict_factory=build_object)
