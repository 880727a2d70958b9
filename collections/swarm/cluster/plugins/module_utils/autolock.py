# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Carries a manager with autolock through a restart of its agent.

The running agent tells the unlock key, and the new one gets it back. So the key stays in this process on the host.
"""

from __future__ import annotations

import os

from .swarm_client.api.client import Client
from .swarm_client.api.errors import ClientError

LOCKED_BLOCK = b"-----BEGIN LOCKED KEY-----"
KEY_PREFIX = "SWMKEY-1-"
NOT_LOCKED = 409


class UnlockError(Exception):
    """The key is missing or wrong. The message does not contain it."""


def locks_on_restart(state_dir: str) -> bool:
    """Whether the node's key on disk is encrypted. Unlike the API, the file tells this without a quorum."""
    try:
        with open(os.path.join(state_dir, "certificates", "node.key"), "rb") as file:
            return LOCKED_BLOCK in file.read()
    except FileNotFoundError:
        return False


def key_for_restart(client: Client, given: str) -> str:
    """The cluster's unlock key, or `given` if the cluster cannot tell it. Raises UnlockError if there is neither."""
    try:
        return str(client.get("/swarm/unlockkey")["UnlockKey"] or given)
    except ClientError as error:
        if given.strip().startswith(KEY_PREFIX):
            return given
        raise UnlockError(
            f"Autolock is on, so a restart would lock this manager, and the cluster did not return its unlock key "
            f"({error}). The agent was left running. Bring the other managers back, or set swarm_unlock_key (the "
            f"module's option unlock_key) to the key, which starts with {KEY_PREFIX}."
        ) from None


def is_locked(client: Client) -> bool:
    """Whether the agent waits for its unlock key. False if it does not answer."""
    try:
        return bool(client.get("/info")["Swarm"]["LocalNodeState"] == "locked")
    except ClientError:
        return False


def unlock(client: Client, key: str) -> None:
    """Unlock the manager if it is locked. Raises UnlockError."""
    try:
        client.post("/swarm/unlock", {"UnlockKey": key})
    except ClientError as error:
        if error.status == NOT_LOCKED:
            return
        raise UnlockError(
            f"This manager is locked, and unlocking it failed: {error}. Check swarm_unlock_key, or run this on the "
            "host: docker --context swarm swarm unlock"
        ) from None
