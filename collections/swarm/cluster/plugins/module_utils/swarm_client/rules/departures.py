"""Finds the release that a rollback undoes. The backup from just before it is the way back. Pure."""

from __future__ import annotations

from collections.abc import Sequence, Sized
from typing import Protocol, TypeVar


class Recorded(Protocol):
    """An entry of a stack's history, as the agent or the client has it."""

    @property
    def number(self) -> int:
        """Return its number."""

    @property
    def result(self) -> str:
        """Return how it has ended."""

    @property
    def restores(self) -> int:
        """Return the deployment that it has restored, if it is a rollback."""

    @property
    def kept(self) -> bool:
        """Return whether a rollback can restore it."""

    @property
    def undone(self) -> bool:
        """Return whether it has failed, and has left the stack wholly as it was."""

    @property
    def repeats(self) -> Sequence[int]:
        """Return the deployments with the same services whose place it has taken."""

    @property
    def backups(self) -> Sized:
        """Return the backups that it has made."""


R = TypeVar("R", bound=Recorded)


def find_departure(history: Sequence[R], target: Recorded) -> R | None:
    """Return the release that has last taken the stack away from a kept deployment; None if there is none.

    After a release that has wholly gone back, users have written on the old version again. So it counts only until
    the next release. `history` begins with the oldest entry."""
    same = {target.number, *target.repeats}
    departure, is_home = None, True
    for entry in (it for it in history if it.number > min(same) and it.result != "removed"):
        if entry.number in same or (entry.restores in same and entry.result == "succeeded"):
            is_home = True
        elif is_home and entry.undone:
            departure = departure if entry.restores else entry
        elif is_home and entry.restores not in same:
            departure, is_home = entry, False
    return departure


def find_first_attempt(history: Sequence[R], target: Recorded) -> R | None:
    """Return the first release with a backup after a kept deployment. Its migration may have done unnoticed harm."""
    return next((entry for entry in history if entry.number > target.number and entry.backups), None)


def list_departures(history: Sequence[R]) -> list[R]:
    """Return the releases whose backups must stay: the departure from each kept deployment, and the first attempt."""
    kept = [entry for entry in history if entry.kept]
    found = [find(history, entry) for entry in kept for find in (find_departure, find_first_attempt)]
    return [entry for entry in found if entry is not None]
