"""A table of the page whose rows are recomputed in groups, and that tells which rows changed."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Generic, TypeVar

from swarm_agent.model.times import SECOND

from .schema import DeploymentRow, ReleaseRow, RouteRow, VolumeRow

R = TypeVar("R", DeploymentRow, ReleaseRow, RouteRow, VolumeRow)

RECHECK = 30 * SECOND
"""How often all rows are recomputed. A certificate expires and a backup gets overdue without a change in the store."""


class GroupedRows(Generic[R]):
    """`groups` has the rows by the name of their group, and then by their id."""

    def __init__(self) -> None:
        self.groups: dict[str, dict[str, R]] = {}
        self._checked: int | None = None

    def is_due(self, now: int) -> bool:
        """Whether all rows must be recomputed. It is true at the first call, and then once in each period."""
        due = self._checked is None or abs(now - self._checked) >= RECHECK
        if due:
            self._checked = now
        return due

    def rows(self) -> dict[str, R]:
        return {id_: row for group in self.groups.values() for id_, row in group.items()}

    def put(self, group: str, rows: Iterable[R]) -> dict[str, R | None]:
        """Replace a group's rows. Returns those that changed, with None for a removed one."""
        old, new = self.groups.pop(group, {}), {row.id: row for row in rows}
        if new:
            self.groups[group] = new
        return {id_: new.get(id_) for id_ in old | new if old.get(id_) != new.get(id_)}
