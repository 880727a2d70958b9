"""Class names in the agent are unique, so a search finds one definition."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import swarm_agent


def test_class_names_are_unique() -> None:
    sources = (path.read_text() for path in Path(swarm_agent.__file__).parent.rglob("*.py"))
    names = Counter(name for text in sources for name in re.findall(r"^class _?([A-Z]\w*)", text, re.MULTILINE))
    assert [name for name, count in names.items() if count > 1] == []
