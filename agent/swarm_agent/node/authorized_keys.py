"""Keeps the authorized_keys file of the system user in step with the store. It is empty unless this host is a manager.

The file only tells the login program which key has logged in. The agent then looks that id up for each request, so a
line that is out of date gives no access. Expired keys keep their lines, so that their users learn why they are refused.
The module swarm_agent creates the user and the folder. Without the folder, nothing is written.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.stack.access import USER, AccessKey
from swarm_agent.system.background import is_set_within

if TYPE_CHECKING:
    from swarm_agent.store.store import Store
    from swarm_agent.store.view import Change

    from .cluster_node import ClusterNode

log = logging.getLogger(__name__)

FILE = Path(f"/var/lib/{USER}/.ssh/authorized_keys")
PERIOD = 2.0  # seconds between looks at the node's role and at the file


def text_of(keys: Iterable[AccessKey]) -> str:
    """`restrict` forbids every kind of forwarding, and terminals."""
    return "".join(sorted(f'restrict,command="{key.id}" {key.public_key} {key.name}\n' for key in keys))


def present_text() -> str:
    """Raises OSError."""
    try:
        return FILE.read_text(errors="replace")
    except FileNotFoundError:
        return ""


async def follow(node: ClusterNode) -> None:
    """Run until cancelled."""
    changed, complaint = asyncio.Event(), ""

    def notice(changes: list[Change]) -> None:
        if any(change.kind is AccessKey for change in changes):
            changed.set()

    while True:
        changed.clear()
        store = _store_of(node)
        unsubscribe = store.subscribe(notice) if store is not None else None
        try:
            # A manager that is locked or starts keeps its file.
            if store is not None or not (node.is_manager or node.local_state == "locked"):
                await asyncio.to_thread(_write, text_of(store.view().all(AccessKey) if store is not None else ()))
            complaint = ""
        except OSError as error:
            if complaint != (complaint := str(error.strerror)):
                log.error("cannot write %s: %s", FILE, complaint)
        await is_set_within(changed, PERIOD)
        if unsubscribe is not None:
            unsubscribe()


def _store_of(node: ClusterNode) -> Store | None:
    try:
        return node.manager().store
    except ClusterError:
        return None


def _write(text: str) -> None:
    """sshd reads the file as the user. Only the user's group can enter its folder."""
    if FILE.parent.is_dir() and present_text() != text:
        temporary = FILE.with_suffix(".new")
        temporary.write_text(text)
        temporary.chmod(0o644)
        os.replace(temporary, FILE)
