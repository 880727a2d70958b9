"""Writes docs/guide/compose-keys.md from the reader's table of keys. `--check` only compares."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.keys import FILE, SERVICE
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.shapes import Fate, Fields, Items, Key, Names, Shape

PAGE = Path(__file__).resolve().parent / "guide" / "compose-keys.md"
HEAD = """\
# Keys of a compose file

This page lists every key of the Compose Specification, and what [`swarm deploy`](deploy.md) does with it.
`swarm_stack` does the same with `mode: compose`. `make reference` generates the page from the reader's table.

A key that is *used* means what it means to Compose, unless a note says more. A key that is *not needed* is accepted
without a warning. The keys below one that is not used share its fate. Keys that start with `x-` are yours.

The last column marks the keys that have no effect in a stack file, which is how `swarm_stack` reads files by default.
There, each of them gives a warning.
"""


def rows(shape: Shape, prefix: str = "", in_stacks: bool = True) -> Iterator[str]:
    """One row for each key in a shape, and for the keys below it."""
    while isinstance(shape, (Items, Names)):
        shape = shape.item
    for name, key in shape.keys.items() if isinstance(shape, Fields) else ():
        yield row(prefix + name, key, in_stacks)
        if key.fate is Fate.USED and not (isinstance(key.shape, Names) and key.shape.item is SERVICE):
            yield from rows(key.shape, f"{prefix}{name}.", in_stacks and key.in_stacks)


def row(path: str, key: Key, in_stacks: bool) -> str:
    """One key."""
    return f"| `{path}` | {key.fate.value} | {key.text} | {'' if in_stacks and key.in_stacks else 'no effect'} |\n"


def page() -> str:
    """The whole page."""
    header = "| Key | What happens | Note | In a stack file |\n| --- | --- | --- | --- |\n"
    sections = {"Services": SERVICE, "The top level, networks, volumes, secrets and configs": FILE}
    return HEAD + "".join(f"\n## {title}\n\n{header}{''.join(rows(shape))}" for title, shape in sections.items())


def main() -> int:
    if sys.argv[1:] == ["--check"]:
        return int(PAGE.read_text() != page())
    PAGE.write_text(page())
    return 0


if __name__ == "__main__":
    sys.exit(main())
