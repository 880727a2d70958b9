"""How a feature of the leader talks to the hosts: complete wanted states go out, complete actual states come back.

Neither side sends changes, so a lost session or a new leader needs no recovery: both states are sent again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

from swarm_agent.model.message import SessionMessage
from swarm_agent.model.objects import FeatureLevel, Node
from swarm_agent.model.session import ToNode
from swarm_agent.store.view import Change, Reader

Message = TypeVar("Message", bound=SessionMessage)


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Feed:
    """A message that each node keeps up to date. A session gets it whenever it differs from the last one.

    `compute` returns None to send nothing. It runs at the start of a session, when the session's node changes, and
    for all sessions after a change of the feature level, or of one of `kinds` that `matters`. That function
    gets the state after the change.
    """

    kinds: tuple[type[Any], ...]
    compute: Callable[[Reader, Node], ToNode | None]
    matters: Callable[[Reader, Change], bool] = lambda view, change: True

    def is_affected_by(self, view: Reader, changes: list[Change]) -> bool:
        for change in changes:
            if change.kind is FeatureLevel or (change.kind in self.kinds and self.matters(view, change)):
                return True
        return False


class HostReports:
    """The newest report of each type from each node that has a session. The content is unchecked."""

    def __init__(self) -> None:
        self._latest: dict[type[Any], dict[str, Any]] = {}
        self._listeners: dict[type[Any], list[Callable[[str], None]]] = {}

    def latest(self, kind: type[Message]) -> Mapping[str, Message]:
        """The reports of one type by node id."""
        return self._latest.setdefault(kind, {})

    def listen(self, kind: type[SessionMessage], changed: Callable[[str], None]) -> None:
        """Call `changed(node id)` when a node's report of this type arrives or is dropped."""
        self._listeners.setdefault(kind, []).append(changed)

    def add(self, node_id: str, report: SessionMessage) -> None:
        self._latest.setdefault(type(report), {})[node_id] = report
        self._notify(type(report), node_id)

    def forget(self, node_id: str) -> None:
        """Drop the reports of a session that has ended."""
        for kind, reports in list(self._latest.items()):
            if reports.pop(node_id, None) is not None:
                self._notify(kind, node_id)

    def _notify(self, kind: type[Any], node_id: str) -> None:
        for changed in self._listeners.get(kind, ()):
            changed(node_id)
