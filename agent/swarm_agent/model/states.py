"""The ordered task states. A task's observed and desired states only move forward."""

from __future__ import annotations

import enum


class TaskState(enum.StrEnum):
    """A task's state; compare with `rank`, not with the strings."""

    rank: int
    """Position in the life cycle, with SwarmKit's numbers (gaps of 64)."""
    is_terminal: bool
    """True when the task will never run again."""

    def __new__(cls, value: str, rank: int) -> TaskState:
        state = str.__new__(cls, value)
        state._value_ = value
        state.rank = rank
        state.is_terminal = rank > 512  # running
        return state

    NEW = "new", 0
    PENDING = "pending", 64
    ASSIGNED = "assigned", 192
    ACCEPTED = "accepted", 256
    PREPARING = "preparing", 320
    READY = "ready", 384
    STARTING = "starting", 448
    RUNNING = "running", 512
    COMPLETE = "complete", 576
    SHUTDOWN = "shutdown", 640
    FAILED = "failed", 704
    REJECTED = "rejected", 768
    REMOVE = "remove", 800
    ORPHANED = "orphaned", 832
