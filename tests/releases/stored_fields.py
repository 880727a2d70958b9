"""Prints the path of each field in the stored objects, and each value of their enums, for the agent on the search path.

A recorded cluster is at rest, so its data lacks the fields of running jobs and rare failures. This list has them all.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import inspect

from swarm_agent.model.kinds import KINDS


def list_paths(shape: inspect.Type, path: str, parents: tuple[type, ...] = ()) -> Iterator[str]:
    """Yield the paths below `path`. Lists, maps and unions add no part to a path."""
    match shape:
        case inspect.StructType() | inspect.DataclassType() if shape.cls not in parents:
            for field in shape.fields:
                field_path = f"{path}.{field.encode_name}"
                yield field_path
                yield from list_paths(field.type, field_path, (*parents, shape.cls))
        case inspect.EnumType():
            yield from (f"{path}={member.value}" for member in shape.cls)
        case inspect.LiteralType():
            yield from (f"{path}={value}" for value in shape.values)
        case (
            inspect.CollectionType(item_type=inner) | inspect.DictType(value_type=inner) | inspect.Metadata(type=inner)
        ):
            yield from list_paths(inner, path, parents)
        case inspect.UnionType(types=members) | inspect.TupleType(item_types=members):
            for member in members:
                yield from list_paths(member, path, parents)


if __name__ == "__main__":
    for kind in KINDS:
        print(*list_paths(inspect.type_info(kind), f"stored {kind.KIND}"), sep="\n")
