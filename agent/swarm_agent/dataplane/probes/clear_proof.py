"""Which hosts have answered a probe in clear text (pure). The cluster's encryption ends only when all have.

A verdict of watch.py would not do: the absence of one proves nothing about a path that has just changed its port.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from .rows import PathKind, PathRow
from .targets import PathTarget
from .watch import PathKey


class ClearProof:
    """`unanswered`: the addresses of the hosts that have not answered since the mesh last used WireGuard."""

    def __init__(self) -> None:
        self.unanswered: list[str] = []
        self._in_clear: set[PathKey] = set()  # the paths whose last probes were not encrypted
        self._proven: set[PathKey] = set()

    def round(
        self,
        answered: Collection[PathKey],
        broken: Collection[PathKey],
        targets: Mapping[PathKey, PathTarget],
        rows: Mapping[str, PathRow],
    ) -> None:
        """`answered` belongs to the last round's probes, and `targets` to the next ones."""
        mesh = {path: target for path, target in targets.items() if path.tunnel is PathKind.MESH}
        self._proven.update(self._in_clear.intersection(answered))
        self._in_clear = {path for path, target in mesh.items() if not target.encrypted}
        self._proven = self._proven.intersection(self._in_clear).difference(broken)
        # A host that announces no size has no mesh, so it cannot answer.
        able = (path for path in mesh if PathKind.MESH in rows.get(path.peer, PathRow()).sizes)
        self.unanswered = sorted(mesh[path].underlay for path in able if path not in self._proven)
