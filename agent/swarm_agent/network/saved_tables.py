"""Saves the data plane's tables, so that an agent restart does not disrupt traffic.

A restarted agent receives the other hosts' rows one host at a time. For up to `SETTLE` seconds it uses saved rows for
the missing hosts. Otherwise the first plan would remove every remote endpoint, and later plans would add them back. The
file must not survive a reboot, so it belongs under /run.
"""

from __future__ import annotations

import logging
import time
from dataclasses import replace
from pathlib import Path

import msgspec

from swarm_agent.pki.files import write_private

from .plan.tables import NetworkTables

log = logging.getLogger("swarm.network")

SETTLE = 10.0  # seconds after startup during which saved rows fill in for missing hosts


class SavedTables:
    """Manages the file and the tables that the previous agent saved in it."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._old: NetworkTables | None = None
        self._saved: NetworkTables | None = None
        self.due = float("inf")  # when the saved rows expire, which requires a new plan

    def load(self) -> None:
        """Read the saved tables. Blocking."""
        try:
            self._old = msgspec.msgpack.decode(self._path.read_bytes(), type=NetworkTables)
            self.due = time.monotonic() + SETTLE
        except FileNotFoundError:
            pass
        except (OSError, msgspec.DecodeError) as error:
            log.warning("ignoring the saved network tables in %s: %s", self._path, error)

    def completed(self, tables: NetworkTables) -> NetworkTables:
        """The tables, plus the saved rows of hosts whose rows have not arrived yet."""
        if self._old is not None and time.monotonic() < self.due and not is_settled(tables, self._old):
            return with_saved(tables, self._old)
        self._old, self.due = None, float("inf")
        return tables

    def save(self, tables: NetworkTables) -> None:
        """Write the tables to the file if they changed. Only root can read it: it shows where tasks run. Blocking."""
        if tables is self._saved or not tables.networks:
            return
        try:
            write_private(self._path, msgspec.msgpack.encode(tables))
            self._saved = tables
        except OSError as error:
            log.warning("cannot save network tables to %s: %s", self._path, error)

    def remove(self) -> None:
        """Delete the file and discard the saved rows."""
        self._old = None
        self._path.unlink(missing_ok=True)


def with_saved(tables: NetworkTables, saved: NetworkTables) -> NetworkTables:
    """The tables, plus the saved rows of hosts that have no rows in them."""
    arrived = _owners(tables)
    known = {row.task_id for _, row in tables.endpoints}
    awaited = [item for item in saved.endpoints if item[0] not in arrived and item[1].task_id not in known]
    return replace(
        tables,
        networks=tables.networks or saved.networks,
        own=tables.own or saved.own,
        hosts={**saved.hosts, **tables.hosts},
        endpoints=[*tables.endpoints, *awaited],
        peers=[*tables.peers, *(item for item in saved.peers if item[0] not in arrived)],
    )


def is_settled(tables: NetworkTables, saved: NetworkTables) -> bool:
    """Whether rows have arrived from every saved host, so that the saved rows are no longer needed."""
    return _owners(tables) >= _owners(saved)


def _owners(tables: NetworkTables) -> set[str]:
    return {owner for owner, _ in (*tables.endpoints, *tables.peers)}
