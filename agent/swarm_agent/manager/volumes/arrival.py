"""Ends the wait for a generation that its host does not install, after a move, a restore or an adoption.

No task starts before the leader has seen the new generation open. So the former data is still the latest, and the
volume can go back to it under a further generation. That also outdates whatever the failing host installs later.
"""

from __future__ import annotations

from collections.abc import Container

from msgspec.structs import replace

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.objects import Node
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.volume.volume_messages import DataOrigin, MarkerState
from swarm_agent.model.volume.volumes import FailedArrival, Fallback, Volume
from swarm_agent.store.tx import Tx

from .records import found_on, marker_of, with_new_data

ARRIVE_WITHIN = 45 * SECOND
"""How long a host may take to install a generation, beyond the time that the volume's tasks have to stop."""


def after_deadline(tx: Tx, volume: Volume, current: Container[str], grace: int, now: int) -> Volume:
    """The record of an arriving volume, which has failed if its time is over. `current`: the nodes that have reported
    to this leader. `grace`: nanoseconds that its tasks have to stop."""
    is_lost = node_is_lost(tx.get(Node, volume.node_id))
    since = parse_rfc3339(volume.arriving_since or volume.updated_at)
    if now < since + grace + ARRIVE_WITHIN or not (is_lost or volume.node_id in current):
        return volume
    found = found_on(tx, volume.node_id, volume.name)
    cause = "it is down" if is_lost else (found.error if found else "") or "it did not finish in time"
    failure = FailedArrival(volume.generation, f"{volume.hostname} cannot install the data: {cause}")
    former, last = volume.fallback, volume.last_move
    can_return = volume.origin is not DataOrigin.FORMER
    if former is None or not can_return or former.node_id not in current or not _is_intact(tx, volume, former):
        is_told = volume.failed_arrival is not None and volume.failed_arrival.generation == volume.generation
        return volume if is_told or is_lost else replace(volume, failed_arrival=failure)
    is_move = last is not None and not last.error and volume.copy_id.startswith(last.id)
    return replace(
        with_new_data(tx, volume, former.node_id, DataOrigin.FORMER),
        emptied=former.emptied,
        descends_from=former.descends_from or former.generation,
        old_copies=former.old_copies,
        failed_arrival=failure,
        last_move=replace(last, ended_at=tx.now, error=failure.reason) if last is not None and is_move else last,
    )


def _is_intact(tx: Tx, volume: Volume, former: Fallback) -> bool:
    """Whether the former owner is up and has not moved on. It has if the managers were restored from a backup that was
    taken during the arrival, and then tasks may have written to the new generation."""
    marker = marker_of(found_on(tx, former.node_id, volume.name), volume)
    if marker is None or marker.generation != former.generation or node_is_lost(tx.get(Node, former.node_id)):
        return False
    return former.node_id == volume.node_id or marker.state is not MarkerState.RETIRED
