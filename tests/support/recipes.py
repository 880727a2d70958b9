"""Finds the recipes for CI services in the manual and the examples."""

from __future__ import annotations

import re
import textwrap

from tests.support.checked_out import ROOT


def find_yaml(pattern: str) -> dict[str, str]:
    """Return the YAML files and code blocks in which the pattern occurs, by their places."""
    found = {}
    for path in sorted([ROOT / "README.md", *(ROOT / "docs").rglob("*"), *(ROOT / "examples").rglob("*")]):
        name = str(path.relative_to(ROOT))
        if path.suffix in (".yml", ".yaml"):
            found[name] = path.read_text()
        elif path.suffix == ".md":
            blocks = re.findall(r"```ya?ml\n(.*?)```", path.read_text(), re.DOTALL)
            found |= {f"{name}#{number}": textwrap.dedent(block) for number, block in enumerate(blocks, 1)}
    return {place: text for place, text in found.items() if re.search(pattern, text, re.MULTILINE)}
