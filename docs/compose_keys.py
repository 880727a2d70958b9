"""Writes docs/reference/compose-keys.md from the reader's table of keys. `--check` only compares."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

from swarm_client.compose.keys import FILE, JOB, SERVICE
from swarm_client.compose.shapes import Fields, Items, Key, KeySupport, Names, Shape

PAGE = Path(__file__).resolve().parent / "reference" / "compose-keys.md"
HEAD = """\
# Keys of a compose file

This page lists every key of the Compose Specification, and what [`swarm deploy`](../how-to/deploy.md) does with it.
`swarm_stack` does the same with `mode: compose`. `make reference` generates the page from the parser's table of keys.

If a key is refused, ignored or not needed, the same applies to all keys nested in it. Extension keys, which start with
`x-`, are free for your own use. Another page lists the [differences that programs see](compose-differences.md).

The last column marks the keys that have no effect in a stack file (the format of `docker stack deploy`). Each of these
keys causes a warning there. By default, `swarm_stack` reads its files as stack files.
"""
TITLES = {
    KeySupport.REFUSED: "Refused",
    KeySupport.IGNORED: "Ignored with a warning",
    KeySupport.USED: "Used, with a difference",
    KeySupport.NEEDLESS: "Not needed, and accepted without a warning",
    None: "Used as in Compose",
}


def keys(shape: Shape, prefix: str = "", in_stacks: bool = True) -> Iterator[tuple[str, Key, bool]]:
    """Each key in a shape and below it, with its path and whether it has an effect in a stack file."""
    while isinstance(shape, (Items, Names)):
        shape = shape.item
    for name, key in shape.keys.items() if isinstance(shape, Fields) else ():
        if shape is JOB and key is SERVICE.keys.get(name):
            continue
        yield prefix + name, key, in_stacks and key.in_stacks
        if key.support is KeySupport.USED and not (isinstance(key.shape, Names) and key.shape.item is SERVICE):
            yield from keys(key.shape, f"{prefix}{name}.", in_stacks and key.in_stacks)


def page() -> str:
    """The whole page."""
    sections = dict.fromkeys(TITLES.values(), "| Key | In | Note | In a stack file |\n| --- | --- | --- | --- |\n")
    for place, shape in {"a service": SERVICE, "the top level": FILE}.items():
        for path, key, in_stacks in keys(shape):
            title = TITLES[None if key.support is KeySupport.USED and not key.text else key.support]
            stack_note = "" if in_stacks else "no effect in a stack file"
            sections[title] += f"| `{path}` | {place} | {key.text} | {stack_note} |\n"
    return HEAD + "".join(f"\n## {title}\n\n{table}" for title, table in sections.items())


def main() -> int:
    if sys.argv[1:] == ["--check"]:
        return int(PAGE.read_text() != page())
    PAGE.write_text(page())
    return 0


if __name__ == "__main__":
    sys.exit(main())
