"""Finds the slow steps of a build in the output of BuildKit or the classic builder. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable

from ..api.waits import PATIENCE
from ..deploy.checks.variables import HIDDEN, SHORTEST

_STEP = re.compile(r"Step (\d+/\d+) : (.+)|#\d+ \[([^\]]*\d+/\d+)\] (.+)")
_EXPORT = re.compile(r"#\d+ exporting to .+")
WIDTH = 100


class BuildSteps:
    """`values` are those of the build's arguments, which BuildKit writes into the names of the steps."""

    def __init__(self, values: Iterable[str]) -> None:
        parts = {line for value in values for line in value.splitlines() if len(line) >= SHORTEST}
        self._values = sorted(parts, key=len, reverse=True)
        self._rest = b""
        self._step, self._since = "", 0.0
        self._told: set[str] = set()

    def find_slow_step(self, piece: bytes, now: float) -> str:
        """Read a piece of the output, which may be empty. Return the present step's line once it has lasted, or ""."""
        *lines, self._rest = (self._rest + piece).split(b"\n")
        for line in lines:
            step = self._describe_step(line.decode(errors="replace").strip())
            if step and step != self._step:  # BuildKit repeats the name of a step that goes on
                self._step, self._since = step, now
        if self._step in self._told or now - self._since < PATIENCE:
            return ""
        self._told.add(self._step)
        return self._step

    def _describe_step(self, line: str) -> str:
        if not (step := _STEP.fullmatch(line)):
            return "  writing the image" if _EXPORT.fullmatch(line) else ""
        number, instruction = filter(None, step.groups())
        for value in self._values:
            instruction = instruction.replace(value, HIDDEN)
        text = " ".join(f"step {number}: {instruction}".split())
        return f"  {text}" if len(text) <= WIDTH else f"  {text[: WIDTH - 1]}…"
