"""Computes a host's orders from the store. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.feeds import Feed
from swarm_agent.model.objects import Node, Service
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.project_folders import images_of
from swarm_agent.model.volume.volume_messages import (
    Disposal,
    Dispose,
    MarkerState,
    MovePhase,
    NeededImage,
    Own,
    SetAside,
    Survey,
    Transfer,
    VolumeOrders,
    VolumeReport,
)
from swarm_agent.model.volume.volumes import HostVolumes, OldCopy, Volume, VolumeMove, VolumeState
from swarm_agent.store.view import Change, Reader

from .records import LEAVING, active_tasks, by_name, has_whole_data, hostname, report_of

_SURVEYED = (VolumeState.SEARCHING, VolumeState.AMBIGUOUS)


def orders_for(view: Reader, node: Node) -> VolumeOrders:
    mine = sorted((it for it in view.find(Volume, node_id=node.id) if it.state not in LEAVING), key=lambda it: it.name)
    moves = [(it, it.move) for it in mine if it.move is not None]
    report = report_of(view, node.id)
    owned = [it for it in mine if it.node_id == node.id]
    incoming = [(it, move) for it, move in moves if move.target == node.id and move.phase is not MovePhase.PREPARE]
    of_volumes = [Survey(it.survey, it.name) for state in _SURVEYED for it in view.find(Volume, state=state)]
    of_copies = [Survey(copy.id, it.name) for it in owned for copy in _left_by_moves(view, it)]
    return VolumeOrders(
        own=[_own(it) for it in owned],
        send=[_transfer(view, it, move, move.target) for it, move in moves if move.source == node.id],
        receive=[replace(_transfer(view, it, move, move.source), images=_images(view, it)) for it, move in incoming],
        dispose=list(_disposals(view, node.id, report)),
        discard=[copy.id for copy in report.set_aside if _is_due(view, node.id, copy)],
        surveys=of_volumes + of_copies,
    )


def _own(it: Volume) -> Own:
    former = it.fallback.generation if it.fallback is not None else 0
    return Own(it.name, it.id, it.generation, it.origin, it.copy_id, it.reopen, it.labels, it.stamp, former)


def _left_by_moves(view: Reader, volume: Volume) -> Iterator[SetAside]:
    for host in view.find(HostVolumes, volume=volume.name):
        yield from (copy for copy in host.report.set_aside if _is_superseded(volume, copy))


def _is_superseded(volume: Volume, copy: SetAside) -> bool:
    """Whether a failed move left the copy, and the volume's data has not been replaced since."""
    oldest = volume.descends_from or volume.generation
    return bool(copy.move_id) and copy.volume_id == volume.id and oldest <= copy.generation <= volume.generation


def copy_id_of(volume: Volume, move: VolumeMove) -> str:
    """The name of the staging folder."""
    return f"{move.id}-{volume.id}"


def _transfer(view: Reader, volume: Volume, move: VolumeMove, peer_id: str) -> Transfer:
    peer = view.get(Node, peer_id)
    return Transfer(
        name=volume.name,
        id=volume.id,
        generation=volume.generation,
        move_id=move.id,
        copy_id=copy_id_of(volume, move),
        phase=move.phase,
        peer_id=peer_id,
        peer_hostname=hostname(view, peer_id),
        peer_address=peer.status.addr if peer is not None else "",
        size=move.size,
    )


def images_for(view: Reader, node_id: str) -> list[NeededImage]:
    """The images that the node needs for the volumes that are moving to it."""
    coming = (it for it in view.find(Volume, node_id=node_id) if it.move is not None and it.move.target == node_id)
    return [image for volume in coming for image in _images(view, volume)]


def _images(view: Reader, volume: Volume) -> list[NeededImage]:
    """The images of the services that run on the volume. A stopped service must not hold up a drain."""
    running = {it.service_id for it in active_tasks(view, [volume.name]) if it.status.state is TaskState.RUNNING}
    needed = []
    for service_id in sorted(running):
        if service := view.get(Service, service_id):
            for place, image in enumerate(images_of(service.spec.task_template)):
                login = service.registry_auth if place == 0 else ""  # it is for the first image
                needed.append(NeededImage(image, login))
    return needed


def _disposals(view: Reader, node_id: str, report: VolumeReport) -> Iterator[Dispose]:
    for found in report.volumes:
        marker = found.marker
        volume = by_name(view, found.name) if marker is not None else None
        if marker is None or volume is None or marker.id != volume.id:
            continue
        is_outdated = marker.generation < volume.generation and marker.state is not MarkerState.RETIRED
        if volume.state in LEAVING and (volume.node_id == node_id or not is_outdated):
            # Only the owner deletes data. What another host has in its engine, no move has left there.
            deletes = volume.state is VolumeState.REMOVING and volume.node_id == node_id
            generation = volume.generation if deletes else marker.generation
            yield Dispose(volume.name, volume.id, generation, Disposal.DELETE if deletes else Disposal.FORGET)
        elif is_outdated and volume.node_id != node_id and volume.state is not VolumeState.ARRIVING:
            yield Dispose(volume.name, volume.id, volume.generation, Disposal.RETIRE)


def is_old_copy(volume: Volume, old: OldCopy, copy: SetAside) -> bool:
    return (copy.volume_id, copy.generation) == (volume.id, old.generation) and not copy.move_id


def _is_due(view: Reader, node_id: str, copy: SetAside) -> bool:
    """Whether a move left this copy, and it is no longer kept."""
    volume = by_name(view, copy.name)
    if volume is None or volume.copy_id == copy.id:
        return False
    if copy.volume_id == volume.id and previews.is_discarded(view, volume):
        return True
    if copy.move_id:
        # The owner's report may be older than the failure. Its answer to a survey for this copy is not.
        is_confirmed = copy.id in report_of(view, volume.node_id).surveyed and has_whole_data(view, volume)
        is_removed = volume.state is VolumeState.REMOVING and copy.volume_id == volume.id
        return is_removed or (_is_superseded(volume, copy) and is_confirmed)
    olds = (old for old in volume.old_copies if old.node_id == node_id and is_old_copy(volume, old, copy))
    return any(old.expired or volume.state is VolumeState.REMOVING for old in olds)


def _matters(view: Reader, change: Change) -> bool:
    """Sizes and progress change often, and no order depends on them."""
    if change.kind is not HostVolumes:
        return True
    return _inventory(change.old) != _inventory(change.new)


def _inventory(host: HostVolumes | None) -> tuple[object, ...]:
    report = host.report if host is not None else VolumeReport()
    marked = [(it.marker, it.exists, it.doubt) for it in report.volumes if it.marker is not None]
    return marked, [it.id for it in report.set_aside], report.surveyed


FEED = Feed(kinds=(Volume, HostVolumes), compute=orders_for, matters=_matters)
