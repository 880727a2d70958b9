"""Turns the cluster's encryption on or off, one stage at a time (model/report/encryption_stages.py)."""

from __future__ import annotations

import asyncio
import logging

from msgspec.structs import replace

from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.report.encryption_stages import EncryptionStage
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .control.encryption import (
    check_join_encrypted,
    goal_of,
    is_join_exposed,
    next_stage,
    prepare_join,
    protect_public_hosts,
)
from .reconcile.single_loop import SingleLoop

log = logging.getLogger(__name__)

JOIN_PATIENCE = 15.0  # seconds; the joining host gives its request 20
POLL = 0.1  # seconds


class EncryptionSwitch(SingleLoop):
    """Runs on the leader. The hosts confirm each stage in their descriptions."""

    NAME = "encryption-switch"
    KINDS = (Cluster, Node)

    async def reconcile(self) -> None:
        if protect_public_hosts(self._store.view()) is not None and await self._store.update(_turn_on):
            log.info("turning encryption between hosts on, because a host has a public address")
        if _stepped(self._store.view()) is not None and (stage := await self._store.update(_step)) is not None:
            log.info("encryption between hosts is now in the stage %s", stage)


async def encrypt_before_join(store: Store, joining: Node, lacking: str) -> None:
    """Turn encryption on if the join needs it, and wait until the members encrypt. Raises FailedPrecondition.

    `lacking`: why the joining host has no WireGuard, or ""."""
    if not is_join_exposed(store.view(), joining):
        return
    await store.update(lambda tx: prepare_join(tx, joining, lacking))
    loop = asyncio.get_running_loop()
    deadline = loop.time() + JOIN_PATIENCE
    while is_join_exposed(store.view(), joining) and loop.time() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(POLL)
    check_join_encrypted(store.view(), joining)


def _turn_on(tx: Tx) -> bool:
    cluster = protect_public_hosts(tx)
    if cluster is not None:
        tx.update(cluster)
    return cluster is not None


def _stepped(view: Reader) -> Cluster | None:
    """The cluster in its next stage, if that is due."""
    cluster = view.cluster()
    if cluster is None or cluster.encryption is goal_of(cluster):
        return None
    stage = next_stage(cluster, view.all(Node))
    return None if stage is cluster.encryption else replace(cluster, encryption=stage)


def _step(tx: Tx) -> EncryptionStage | None:
    cluster = _stepped(tx)
    return None if cluster is None else tx.update(cluster).encryption
