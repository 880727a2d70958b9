"""A host's side of a backup on several hosts: it reports each gate that it reaches, and waits there for the others.

Each attempt has a new ticket. A gate is open only for the tickets with which the leader has opened it, so no host takes
the progress of another attempt for its own. manager/backups/joint_pauses.py has the leader's side.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable

from swarm_agent.model.backup.backup_api import INTERRUPTED
from swarm_agent.model.backup.backups import JointPause, PauseGate

from .errors import BackupError


class Meeting:
    """`report` gets the attempt's ticket and its gate."""

    def __init__(self, report: Callable[[str, PauseGate], None]) -> None:
        self._report = report
        self._joint, self._news = JointPause(), asyncio.Event()
        self._ticket, self._is_admitted = "", False

    @property
    def instant(self) -> str:
        """The time at which the containers of all hosts were paused, once that gate is open."""
        return self._joint.instant

    def hear(self, joint: JointPause | None) -> None:
        self._joint = joint or JointPause()
        self._news.set()

    def begin_attempt(self) -> None:
        self._ticket, self._is_admitted = secrets.token_hex(8), False
        self.arrive(PauseGate.NONE)

    def arrive(self, gate: PauseGate) -> None:
        self._report(self._ticket, gate)

    async def meet(self, gate: PauseGate) -> bool:
        self.arrive(gate)
        return await self.wait(gate)

    async def wait(self, gate: PauseGate) -> bool:
        """Wait until the gate opens. Returns False if another host has begun anew. Raises BackupError."""
        while True:
            self._news.clear()
            if self._ticket in self._joint.tickets:
                self._is_admitted = True
                if self._joint.gate >= gate:
                    return True
            elif self._joint.gate is PauseGate.CAPTURED:
                raise BackupError(f"{INTERRUPTED}: the agent has restarted while the other hosts stored their volumes")
            elif self._is_admitted:
                return False
            await self._news.wait()


class Alone(Meeting):
    """For a backup on one host."""

    def __init__(self) -> None:
        super().__init__(lambda _ticket, _gate: None)

    async def wait(self, gate: PauseGate) -> bool:
        return True
