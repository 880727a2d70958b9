"""Rotates the gossip encryption key every 12 hours, in steps that keep every message readable for every host.

| step | keys | next step |
|---|---|---|
| 0 | [old] | when the key has been used for PERIOD, or a removed node knows it |
| 1 | [old, new] | when every live host has both, so all can read the new one |
| 2 | [new, old] | when every live host encrypts with the new one |
| 0 | [new] | |

The keys are in the cluster object and reach hosts with Welcome. Each host gossips a hash of its key list, so the leader
knows which keys it has. The leader does not wait for dead hosts: they get the current keys with their next session. It
waits at most STEP_TIMEOUT for the others, since a removed node could pose as another host to keep its key in use. Step
and time are stored too, so a new leader can continue.
"""

from __future__ import annotations

import asyncio
import base64
import functools
import hashlib
import logging
import secrets
import time
from collections.abc import Callable, Iterable, Sequence

from msgspec.structs import replace

from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model import times
from swarm_agent.model.objects import ZERO_TIME, Cluster
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

log = logging.getLogger(__name__)

PERIOD = 12 * 3600 * times.SECOND
CHECK_INTERVAL = 5.0  # seconds between checks; a rotation lasts two intervals
STEP_TIMEOUT = 60.0  # seconds that a step waits for hosts to confirm the keys
KEY_SIZE = 32


def name_of(keys: Sequence[bytes]) -> str:
    """A name that identifies a list of keys and does not reveal them."""
    return hashlib.sha256(b"swarm gossip keys" + b"".join(keys)).hexdigest()[:16]


def encode_meta(data_path: str, keys: Sequence[bytes], membership: bytes = b"") -> bytes:
    """Encode a host's gossip metadata: its data path address, the name of its keys, and the leader's signature on its
    membership."""
    return f"{data_path} {name_of(keys)} {base64.b64encode(membership).decode()}".encode()


def decode_meta(meta: bytes) -> tuple[str, str, bytes]:
    """Decode the metadata into (data path address, name of the keys, signature). Missing fields are empty."""
    data_path, name, signature, *_ = [*meta.decode("ascii", "replace").split(" "), "", "", ""]
    try:
        return data_path, name, base64.b64decode(signature)
    except ValueError:
        return data_path, name, b""


def have_all(metas: Iterable[bytes], keys: Sequence[bytes]) -> bool:
    """Whether all hosts with these metas hold these keys."""
    wanted = name_of(keys)
    return all(decode_meta(meta)[1] == wanted for meta in metas)


def raw(cluster: Cluster) -> list[bytes]:
    return [base64.b64decode(key) for key in cluster.gossip_keys]


def is_due(cluster: Cluster, now: int, settled: Callable[[Sequence[bytes]], bool]) -> bool:
    """Whether the next rotation step is due. Pure except for `settled`; times are in nanoseconds."""
    if not cluster.gossip_keys or not settled(raw(cluster)):
        return False
    if cluster.gossip_step or cluster.gossip_exposed:
        return True
    since = cluster.gossip_changed_at or cluster.created_at
    return since != ZERO_TIME and now - times.parse_rfc3339(since) >= PERIOD


def next_step(cluster: Cluster, fresh: str, now: int) -> Cluster:
    """The cluster after the next step. `fresh` is a new key, base64."""
    keys = cluster.gossip_keys
    if cluster.gossip_step == 0:
        return replace(cluster, gossip_step=1, gossip_keys=[keys[0], fresh], gossip_exposed=False)
    if cluster.gossip_step == 1:
        return replace(cluster, gossip_step=2, gossip_keys=[keys[1], keys[0]])
    return replace(cluster, gossip_step=0, gossip_keys=keys[:1], gossip_changed_at=times.rfc3339(now))


class GossipKeys(SingleLoop):
    """Rotates the key, on the leader. `settled(keys)` says whether every live host holds exactly these keys."""

    NAME = "gossip-keys"

    def __init__(self, store: Store, settled: Callable[[Sequence[bytes]], bool]) -> None:
        super().__init__(store, every=CHECK_INTERVAL, retry=CHECK_INTERVAL)
        self._settled = settled
        self._keys: list[str] = []
        self._waiting_since = 0.0

    async def reconcile(self) -> None:
        now = asyncio.get_running_loop().time()
        for cluster in self._store.view().all(Cluster):
            if cluster.gossip_keys != self._keys:
                self._keys, self._waiting_since = cluster.gossip_keys, now
            late = now - self._waiting_since >= STEP_TIMEOUT
            if is_due(cluster, time.time_ns(), (lambda _: True) if late else self._settled):
                step = await self._store.update(functools.partial(self._take, seen=cluster))
                if step == 0:
                    log.info("all live hosts use the new gossip key")

    def _take(self, tx: Tx, seen: Cluster) -> int:
        cluster = tx.get(Cluster, seen.id)
        if cluster is None or cluster.gossip_keys != seen.gossip_keys:
            return -1
        fresh = base64.b64encode(secrets.token_bytes(KEY_SIZE)).decode()
        return tx.update(next_step(cluster, fresh, time.time_ns())).gossip_step
