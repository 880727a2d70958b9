"""Decides what the deletion of a set-aside copy would lose. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.host.disk_api import CopyStanding, JudgedCopy
from swarm_agent.model.objects import Node
from swarm_agent.model.volume.volume_messages import SetAside
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.view import Reader

from . import starts
from .records import by_name, hostname

Confirmed = Mapping[str, Mapping[str, int]]
"""Node id → volume id → the generation that the node has just found usable. A stored report may be outdated."""


def judge_copy(view: Reader, node_id: str, copy: SetAside, confirmed: Confirmed, now: str) -> JudgedCopy:
    """Return a node's copy with its standing."""
    host = hostname(view, node_id)
    volume = by_name(view, copy.name)
    standing, reason = find_standing(volume, copy, confirmed)
    if volume is not None and standing is CopyStanding.REPLACED and (waits := starts.waits(view, volume, now)):
        standing, reason = CopyStanding.LAST_COPY, f"the data that replaced it may be unusable; {waits[0].reason}"
    if node_is_lost(view.get(Node, node_id)):
        standing, reason = CopyStanding.UNREACHABLE, f"{host} is down"
    return JudgedCopy(copy.id, node_id, host, copy.name, copy.size, copy.changed_at, standing, reason)


def find_standing(volume: Volume | None, copy: SetAside, confirmed: Confirmed) -> tuple[CopyStanding, str]:
    """Return a copy's standing and the reason. `volume` is the record that has the copy's name."""
    if volume is None:
        return CopyStanding.LAST_COPY, "no managed volume has this name"
    if volume.move is not None or volume.state is VolumeState.ARRIVING:
        return CopyStanding.IN_USE, "the volume is moving or its data is being replaced"
    if copy.volume_id != volume.id:
        return CopyStanding.LAST_COPY, "it never belonged to the current volume of this name"
    is_confirmed = confirmed.get(volume.node_id, {}).get(volume.id) == volume.generation
    if not is_confirmed or volume.hold or volume.state is not VolumeState.READY:
        return CopyStanding.LAST_COPY, f"{volume.hostname or 'its owner'} does not confirm that it has the volume"
    if copy.generation > volume.generation:
        return CopyStanding.LAST_COPY, "it is newer than the volume's data"
    if copy.generation < volume.emptied:
        return CopyStanding.LAST_COPY, "the volume was started empty after this copy was made"
    if copy.generation >= (volume.descends_from or volume.generation):
        return CopyStanding.MOVED, f"left by a move; the volume is on {volume.hostname}"
    return CopyStanding.REPLACED, "replaced by a restore, import or adoption; may have writes that exist nowhere else"
