"""Reads the records of volumes and what the hosts report about them, and gives a volume a new generation."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from swarm_agent.manager.orchestrator.tasks import replicas_of
from swarm_agent.manager.predicates import is_live, node_is_lost, occupies_node
from swarm_agent.manager.scheduler.pins import StoreLedger
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.errors import Conflict, FailedPrecondition, InvalidArgument, NotFound
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.volume.volume_labels import NAME, is_per_slot, local_mounts, mounts_of, name_of
from swarm_agent.model.volume.volume_messages import DataOrigin, Found, Marker, MarkerState, VolumeReport
from swarm_agent.model.volume.volumes import Fallback, HostVolumes, Volume, VolumeState
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.words import format_size, format_stamp

LEAVING = (VolumeState.REMOVING, VolumeState.RELEASING)

_NO_REPORT = VolumeReport()


def by_name(view: Reader, name: str) -> Volume | None:
    return StoreLedger(view).volume(name)


def find_volume(view: Reader, name: str) -> Volume:
    """The volume of exactly this name. Raises NotFound."""
    volume = by_name(view, name)
    if volume is None:
        raise NotFound(f"managed volume {name} not found")
    return volume


def hostname(view: Reader, node_id: str) -> str:
    node = view.get(Node, node_id)
    return (node.description.hostname if node is not None else "") or node_id


# --- reports ---------------------------------------------------------------------------------------------------------


def report_of(view: Reader, node_id: str) -> VolumeReport:
    host = view.get(HostVolumes, node_id)
    return host.report if host is not None else _NO_REPORT


def found_on(view: Reader, node_id: str, name: str) -> Found | None:
    """What the node last reported under this name."""
    return next((it for it in report_of(view, node_id).volumes if it.name == name), None)


def found_anywhere(view: Reader, name: str) -> dict[str, Found]:
    """What each node last reported under this name, by node id."""
    hosts = sorted(host.id for host in view.find(HostVolumes, volume=name))
    return {node_id: found for node_id in hosts if (found := found_on(view, node_id, name)) is not None}


def marker_of(found: Found | None, volume: Volume) -> Marker | None:
    """The marker, if it belongs to this volume and not to an earlier one of the same name."""
    return found.marker if found is not None and found.marker is not None and found.marker.id == volume.id else None


def holds(found: Found | None, volume: Volume, *states: MarkerState) -> bool:
    """Whether a host has the data of the volume's generation, with a marker in one of these states."""
    marker = marker_of(found, volume)
    if found is None or marker is None:
        return False
    return found.exists and marker.generation == volume.generation and marker.state in states


def data_is_lost(view: Reader, volume: Volume) -> bool:
    """Whether the owner is down or was removed, or reports that the data has vanished."""
    if not volume.node_id:
        return False
    if node_is_lost(view.get(Node, volume.node_id)):
        return True
    if volume.state is not VolumeState.READY or volume.move or view.get(HostVolumes, volume.node_id) is None:
        return False
    return not holds(found_on(view, volume.node_id, volume.name), volume, MarkerState.OPEN, MarkerState.SEALED)


def measured(found: Found | None) -> str:
    """A copy's size and last change, for messages."""
    changed = f", changed {format_stamp(found.changed_at)}" if found and found.changed_at else ""
    return format_size(found.size if found else -1) + changed


# --- users -----------------------------------------------------------------------------------------------------------


def names_of(view: Reader, service: Service) -> set[str]:
    """The volumes that the service's spec or its live tasks use."""
    mounts, name = local_mounts(service.spec.task_template), service.spec.name
    if not mounts and not (service.previous_spec and local_mounts(service.previous_spec.task_template)):
        return set()
    live = [task for task in view.find(Task, service_id=service.id) if is_live(task)]
    slots = range(1, replicas_of(service) + 1) if service.spec.mode.replicated and not live else ()
    names = {name_of(mount, name, slot) for mount in mounts for slot in (slots if is_per_slot(mount) else (1,))}
    return names.union(*map(mounts_of, live)) - {""}


def usage(view: Reader) -> dict[str, list[Service]]:
    """The services that use each name, managed or not."""
    found: dict[str, list[Service]] = {}
    for service in view.all(Service):
        for name in sorted(names_of(view, service)):
            found.setdefault(name, []).append(service)
    return found


def services_of(view: Reader, name: str) -> list[Service]:
    return usage(view).get(name, [])


def active_tasks(view: Reader, names: Iterable[str]) -> list[Task]:
    """The tasks on these volumes that may have a running container, except on lost nodes."""
    tasks = {task.id: task for name in names for task in view.find(Task, volume=name) if occupies_node(task)}
    return [task for task in tasks.values() if not node_is_lost(view.get(Node, task.node_id))]


# --- generations -----------------------------------------------------------------------------------------------------


def with_new_data(tx: Tx, volume: Volume, node_id: str, origin: DataOrigin, copy_id: str = "") -> Volume:
    """The record with its next generation. It is above all markers and backups, which a restored store may lack."""
    seen = [it.marker.generation for it in found_anywhere(tx, volume.name).values() if it.marker is not None]
    if (backups := tx.get(BackupState, volume.id)) is not None:
        known = [*backups.snapshots, *(backups.search.snapshots if backups.search is not None else ())]
        known += backups.offsite.snapshots if backups.offsite is not None else []
        seen += [it.generation for it in known if it.series == backups.series or it.series.startswith(volume.id)]
    generation = max([volume.generation, *seen]) + 1
    return replace(
        volume,
        state=VolumeState.ARRIVING,
        node_id=node_id,
        hostname=hostname(tx, node_id),
        generation=generation,
        emptied=generation if origin is DataOrigin.EMPTY else volume.emptied,
        origin=origin,
        copy_id=copy_id,
        survey="",
        move=None,
        reopen="",
        hold="",
        stranded="",
        stamp=0,
        descends_from=0,
        arriving_since=tx.now,
        fallback=_fallback(tx, volume),
    )


def _fallback(view: Reader, volume: Volume) -> Fallback | None:
    """The volume's present data, if tasks may use it."""
    if volume.state is VolumeState.ARRIVING:
        return volume.fallback
    found = found_on(view, volume.node_id, volume.name)
    if volume.hold or not holds(found, volume, MarkerState.OPEN, MarkerState.SEALED):
        return None
    return Fallback(volume.node_id, volume.generation, volume.emptied, volume.descends_from, volume.old_copies)


def has_whole_data(view: Reader, volume: Volume) -> bool:
    """Whether the owner has last reported the volume's data as usable."""
    found = found_on(view, volume.node_id, volume.name)
    is_whole = found is not None and not found.doubt and found.stamp >= volume.stamp
    return is_whole and not volume.hold and holds(found, volume, MarkerState.OPEN)


def replace_data(
    tx: Tx, name: str, node_id: str, origin: DataOrigin, copy_id: str = "", *, rng: random.Random
) -> Volume:
    """Make other data the volume's current data, and create the record if there is none. The tasks stop, the node
    installs the data, and the state becomes READY. The former data is set aside and never deleted.

    Raises InvalidArgument, NotFound (node), FailedPrecondition (move, removal).
    """
    if not NAME.fullmatch(name):
        raise InvalidArgument(f"{name!r} is not a volume name: use 2 to 255 letters, digits and the characters _.-")
    if tx.get(Node, node_id) is None:
        raise NotFound(f"node {node_id} not found")
    volume = by_name(tx, name) or tx.create(Volume(id=new_id(rng), name=name))
    check_idle(volume)
    # The old copies of its moves may be newer than the data that replaces it, so they no longer expire.
    return tx.update(replace(with_new_data(tx, volume, node_id, origin, copy_id), old_copies=[]))


def check_idle(volume: Volume) -> None:
    """Raise FailedPrecondition while the volume moves or is being removed."""
    if volume.move is not None:
        remedy = f"wait, or run: swarm volume move {volume.name} --cancel"
        raise FailedPrecondition(f"volume {volume.name} is moving", remedy=remedy)
    if volume.state in LEAVING:
        raise FailedPrecondition(f"volume {volume.name} is being removed; wait until it has gone")


def refuse_second_writer(view: Reader, name: str, is_alive: Callable[[str], bool | None]) -> None:
    """Call it before a volume is taken from its owner. Raises Conflict while gossip hears that host, although it counts
    as down, as one without a link to the leader does."""
    volume = by_name(view, name)
    owner = view.get(Node, volume.node_id) if volume is not None else None
    if owner is not None and node_is_lost(owner) and is_alive(owner.id):
        host = owner.display_name
        raise Conflict(
            f"{host} still runs: the leader has no contact with it, but other hosts do. Volume {name} would get a "
            f"second writer. Repair the link (see swarm status), or switch {host} off and try again in half a minute"
        )
