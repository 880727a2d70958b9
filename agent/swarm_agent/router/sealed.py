"""Keeps the leader's last messages on disk, so that a router starts after a boot without a manager.

They contain keys. So they are encrypted with a key that is derived from the node's own, which autolock protects.
"""

from __future__ import annotations

import hmac
import logging
from pathlib import Path
from typing import Generic, TypeVar

import msgspec

from swarm_agent.pki import locking
from swarm_agent.pki.files import write_private

log = logging.getLogger(__name__)

T = TypeVar("T")


class SealedFile(Generic[T]):
    """One value in one file. `node_key` is the node's private key. The methods block."""

    def __init__(self, path: Path, kind: type[T]) -> None:
        self._path = path
        self._kind = kind
        self._saved: tuple[T | None, str] | None = None

    def load(self, node_key: str) -> T | None:
        """None if the file is missing or cannot be opened."""
        try:
            value = msgspec.json.decode(locking.unwrap(self._path.read_bytes(), _derived(node_key)), type=self._kind)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, locking.Locked, msgspec.MsgspecError) as error:
            log.warning("cannot open %s (%s); the router waits for a manager", self._path, type(error).__name__)
            return None
        self._saved = (value, node_key)
        return value

    def holds(self, value: T | None, node_key: str) -> bool:
        """Whether `save` has nothing to do. Does not block."""
        return self._saved == (value, node_key)

    def save(self, value: T | None, node_key: str) -> None:
        """None removes the file. Raises OSError."""
        if value is None:
            self._path.unlink(missing_ok=True)
        else:
            write_private(self._path, locking.wrap(msgspec.json.encode(value), _derived(node_key)))
        self._saved = (value, node_key)


def _derived(node_key: str) -> bytes:
    return hmac.digest(node_key.encode(), b"swarm router files", "sha256")
