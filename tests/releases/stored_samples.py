"""Prints made-up stored objects that together set each field and each enum value, for the agent on the search path.

A recorded cluster lacks the fields of running jobs and rare failures, and a field's name does not show its type. Each
line is a JSON list of a kind and an object, as that agent writes it to the raft log.
"""

from __future__ import annotations

import json

from msgspec import inspect

from swarm_agent.model.base import encode_stored
from swarm_agent.model.kinds import KINDS

PLAIN_VALUES: dict[type, list[object]] = {
    inspect.BoolType: [True, False],  # the encoder leaves out the default
    inspect.IntType: [7],
    inspect.FloatType: [7.5],
    inspect.StrType: ["text"],
    inspect.BytesType: [b"\xff"],
    inspect.AnyType: [{"any": "value"}],
    inspect.NoneType: [None],
}


def make_samples(shape: inspect.Type) -> list[object]:
    """Return values of a type that together use all of its alternatives."""
    match shape:
        case inspect.StructType() | inspect.DataclassType():
            names = [field.name for field in shape.fields]
            rows = _combine([field.type for field in shape.fields])
            return [shape.cls(**dict(zip(names, row, strict=True))) for row in rows]
        case inspect.TupleType():
            return list(_combine(list(shape.item_types)))
        case inspect.DictType():
            return [{key: value} for key, value in _combine([shape.key_type, shape.value_type])]
        case inspect.CollectionType():
            return [[item] for item in make_samples(shape.item_type)]
        case inspect.UnionType():
            return [sample for member in shape.types for sample in make_samples(member)]
        case inspect.EnumType():
            return list(shape.cls)
        case inspect.LiteralType():
            return list(shape.values)
    return PLAIN_VALUES[type(shape)]


def _combine(shapes: list[inspect.Type]) -> list[tuple[object, ...]]:
    """Return as few rows as are needed to use each sample of each type."""
    columns = [make_samples(shape) for shape in shapes]
    count = max(map(len, columns), default=1)
    return [tuple(column[row % len(column)] for column in columns) for row in range(count)]


if __name__ == "__main__":
    for kind in KINDS:
        for sample in make_samples(inspect.type_info(kind)):
            print(json.dumps([kind.KIND, json.loads(encode_stored(sample))]))
