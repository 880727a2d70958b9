"""A client for long work on one manager. It waits out a restart of the agent and a change of leader.

Each such outage counts as a failover to the same manager, so a deployment recovers as it does on the next manager.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from .errors import ClientError, Kind, ManagerLost, NoAnswer
from .levels import AgentClient
from .polling import PATIENCE, poll

MOST_OUTAGES = 10  # so that a request which crashes the agent ends


@dataclass
class _Outages:
    """What all copies of a client share."""

    count: int = 0
    has_answered: bool = False  # a host without an agent must fail at once
    is_given_up: bool = False  # so that the requests that clean up do not wait again


class PatientClient(AgentClient):
    """Repeats reads and removals. Any other request raises ManagerLost, for `write_once`."""

    def __init__(self, path: str, timeout: float) -> None:
        super().__init__(path, timeout)
        self._outages = _Outages()

    def count_failovers(self) -> int:
        """Return how often the manager has come back."""
        return self._outages.count

    def call(self, method: str, path: str, query: Any = None, body: Any = None, raw: bool = False) -> Any:
        """Send one request. Raises ClientError."""
        is_repeated = False
        while True:
            seen = self.count_failovers()
            try:
                return super().call(method, path, query, body, raw)
            except ClientError as error:
                if method == "DELETE" and is_repeated and error.status == 404:
                    return None
                if not _is_outage(error) or not self._await_manager():
                    raise
                self._outages.count = max(self._outages.count, seen + 1)  # several threads see one outage
                if method not in ("GET", "DELETE"):
                    raise ManagerLost(error.cause, error.call) from None
                is_repeated = True

    def exchange(self, method: str, target: str, payload: str | None, headers: dict[str, str]) -> Any:
        """Send one HTTP request. A refusal is an answer too."""
        answer = super().exchange(method, target, payload, headers)
        self._outages.has_answered = True
        return answer

    def _await_manager(self) -> bool:
        """Return whether the manager answers for the cluster again."""
        if not self._outages.has_answered or self._outages.is_given_up or self._outages.count >= MOST_OUTAGES:
            return False
        for waited in poll(PATIENCE, 0.5):
            try:
                if waited:  # a leader that hands over still answers reads
                    super().call("GET", "/swarm")
                    return True
            except ClientError:
                continue
        self._outages.is_given_up = True
        return False


def _is_outage(error: ClientError) -> bool:
    """A timeout is none: the agent may still work on the request, as it does for a slow registry."""
    is_cut_off = isinstance(error, NoAnswer) and error.kind != Kind.TIMEOUT
    return is_cut_off or error.kind in (Kind.ELECTION, Kind.LEADER_LOST)
