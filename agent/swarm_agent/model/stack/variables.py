"""The variables that the cluster keeps for a stack. Clients put them into the project's files when they deploy.

    GET  /swarm-agent/v1/variables                 those of all stacks, without their values
    GET  /swarm-agent/v1/variables/STACK           those of one stack, without their values
    GET  /swarm-agent/v1/variables/STACK/values    with their values
    POST /swarm-agent/v1/variables/STACK           VariableChanges
    GET  /swarm-agent/v1/variables/STACK/history          the VariableRecords, oldest first, without their values
    GET  /swarm-agent/v1/variables/STACK/history/values   with their values
    POST /swarm-agent/v1/variables/STACK/history/purge    VariablePurge

The stack need not exist. No agent reads a value, and no worker gets one except in a task's spec.
"""

from __future__ import annotations

from typing import ClassVar

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import Stored


class Variable(Stored, frozen=True):
    """Its id is STACK/NAME."""

    KIND: ClassVar[str] = "variable"
    stack: str = always(str)
    name: str = always(str)
    data: str | None = None  # the value; None where an answer leaves it out
    files: list[str] = always(list)  # the env files that it was imported from, relative to the project's folder
    user: str = always(str)  # who has set it
    expires_at: str = ""  # only in the list of one stack; see VariableExpiry


class VariableRecord(Stored, frozen=True):
    """What one change did to one variable, with the value that the variable had before it."""

    KIND: ClassVar[str] = "variable record"
    stack: str = always(str)
    name: str = always(str)
    change: int = always(int)  # numbers the stack's requests
    count: int = always(int)  # the variables of that request; with fewer records, it cannot be undone as a whole
    action: str = always(str)  # added, changed or removed
    user: str = always(str)  # who made the change
    data: str | None = None  # the earlier value; None if there was none, after a purge, or in an answer without values
    files: list[str] = []
    set_by: str = ""  # who had set the earlier value
    set_at: str = ""
    purged: bool = False


class VariableExpiry(Stored, frozen=True):
    """Whether and when the variables of a stack expire; its name is the id (manager/variable_expiry.py)."""

    KIND: ClassVar[str] = "variable expiry"
    index: int = 0  # of the log at the removal
    seconds_left: int = 0
    never: bool = False  # the stack has had data that can outlast it; then nothing counts down


class VariablePurge(Object, frozen=True):
    """The variables whose earlier values are deleted."""

    names: list[str] = []


class VariableValue(Object, frozen=True):
    data: str = ""
    files: list[str] = []


class VariableChanges(Object, frozen=True):
    """All of them happen, or none. A variable that stays as it is keeps its time and its user."""

    set: dict[str, VariableValue] = {}
    remove: list[str] = []
    user: str = ""
    dry_run: bool = False
