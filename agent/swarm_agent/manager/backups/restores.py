"""Restores and recoveries. A host fills a folder while the task runs on; one transaction then makes that folder the
volume's next generation. So a restore that fails changes nothing, and the replaced data is only set aside."""

from __future__ import annotations

import random

from msgspec.structs import replace

from swarm_agent.manager.control.lookup import candidates, find
from swarm_agent.manager.predicates import accepts_tasks, node_is_lost
from swarm_agent.manager.volumes import listing, records, targets
from swarm_agent.model.backup_api import Recovery, Started, VolumeRestoreRequest
from swarm_agent.model.backups import CLUSTER, BackupState, Job, JobAction, Snapshot
from swarm_agent.model.errors import BadRequest, Conflict, NotFound
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Node
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.model.volume_labels import NAME
from swarm_agent.model.volume_messages import DataOrigin
from swarm_agent.model.volumes import HostVolumes, Volume, VolumeState
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import comeback, jobs, keepers, places

MIN_PREFIX = 4  # characters of a backup's id


def start(tx: Tx, volume: Volume, request: VolumeRestoreRequest, rng: random.Random) -> Started:
    """Check a restore, and start it unless it is a dry run. Raises BadRequest, NotFound, Conflict."""
    state = jobs.state_of(tx, volume)
    snapshot = _chosen(volume, state, request.snapshot)
    if request.to:
        _check_new_name(tx, request.to)
        node = reader(tx, volume, request.node)
    else:
        node = _check_in_place(tx, volume, snapshot, request)
    warnings = [] if request.to else _warnings(tx, volume, state, snapshot)
    host, names = records.hostname(tx, node.id), [request.to or volume.name]
    if places.is_elsewhere(snapshot, host):
        raise Conflict(
            f"backup {snapshot.id[:8]} is in a folder on the disk of {snapshot.hostname}, which {host} cannot read; "
            f"move the volume there, or restore it with --to NEW_VOLUME --node {snapshot.hostname}"
        )
    answer = Started(volumes=names, hostname=host, snapshot=snapshot, generation=volume.generation, warnings=warnings)
    if request.dry_run:
        return answer
    job = Job(id=new_id(rng), action=JobAction.RESTORE, node_id=node.id, started_at=tx.now, snapshot=snapshot)
    jobs.begin(tx, volume, replace(job, to=request.to, recovery=not request.to and jobs.is_lost(tx, volume.node_id)))
    return replace(answer, job=job.id)


def commit(tx: Tx, volume: Volume, job: Job, rng: random.Random) -> Job:
    """Make the restored folder the data of its volume. Raises ClusterError before it writes anything."""
    if job.to:
        _check_new_name(tx, job.to)
    elif job.recovery and not jobs.is_lost(tx, volume.node_id):
        raise Conflict(f"{volume.hostname} is back, and its data is newer than the backup")
    elif _is_outdated(tx, volume):
        raise Conflict(f"a host has newer data of volume {volume.name} than the cluster knew; see swarmctl volume ls")
    new = records.replace_data(tx, job.to or volume.name, job.node_id, DataOrigin.RESTORE, job.id, rng=rng)
    return replace(job, committed=True, generation=new.generation, step="replacing the data")


def _is_outdated(view: Reader, volume: Volume) -> bool:
    """A snapshot of the cluster's state can bring back a job that has ended long ago."""
    markers = (records.marker_of(found, volume) for found in records.found_anywhere(view, volume.name).values())
    return any(marker is not None and marker.generation > volume.generation for marker in markers)


def reader(view: Reader, volume: Volume, term: str) -> Node:
    """The node that reads the volume's repository: the one named, else the owner, a keeper or any. Raises Conflict."""
    if term:
        return _ready(view, term)
    owner = view.get(Node, volume.node_id)
    state = view.get(BackupState, volume.id)
    keeper = view.get(Node, keepers.best_holder(view, state, volume)) if state is not None else None
    for node in (owner, keeper, *sorted(view.all(Node), key=lambda node: not accepts_tasks(node))):
        if node is not None and not node_is_lost(node):
            return node
    raise Conflict("all nodes are down")


def _ready(view: Reader, term: str) -> Node:
    node = find(view, Node, term)
    if node_is_lost(node):
        raise Conflict(f"node {term} is down")
    return node


def _chosen(volume: Volume, state: BackupState, term: str) -> Snapshot:
    hint = f"see swarmctl volume backups {volume.name}"
    if not term:
        if (newest := jobs.newest(state)) is None:
            others = "only backups of earlier data under its name; name one" if state.snapshots else "no backup"
            raise NotFound(f"volume {volume.name} has {others}; {hint}")
        return newest
    found = [it for it in state.snapshots if it.id.startswith(term)]
    if not found:
        raise NotFound(f"volume {volume.name} has no backup {term}; {hint}")
    if len(found) > 1 or len(term) < MIN_PREFIX:
        raise BadRequest(f"{term} is too short to name one backup; {hint}")
    return found[0]


def _check_new_name(view: Reader, name: str) -> None:
    if not NAME.fullmatch(name):
        raise BadRequest(f"{name!r} is not a volume name; use two or more letters, digits, '_', '.' and '-'")
    if records.by_name(view, name) is not None:
        raise Conflict(f"volume {name} exists; choose another name")
    for host in view.find(HostVolumes, volume=name):
        if any(it.name == name and it.exists for it in host.report.volumes):
            raise Conflict(f"{records.hostname(view, host.id)} has a volume {name}; choose another name")


def _check_in_place(tx: Tx, volume: Volume, snapshot: Snapshot, request: VolumeRestoreRequest) -> Node:
    """The node that gets the data."""
    if snapshot.dump:
        raise Conflict(
            f"backup {snapshot.id[:8]} is a command's output, which cannot replace the files of volume {volume.name}; "
            "restore it with --to NEW_VOLUME, and load the file `dump` in that volume with your database's own tool"
        )
    if volume.state not in (VolumeState.READY, VolumeState.ARRIVING):
        raise Conflict(f"volume {volume.name} is {volume.state}; see swarmctl volume inspect {volume.name}")
    if volume.move is not None:
        raise jobs.Busy(f"volume {volume.name} is moving; try again afterwards")
    if not request.dry_run and request.replace_generation != volume.generation:
        changed = request.replace_generation is not None
        raise Conflict(
            f"volume {volume.name} has changed since the consent was given; try again"
            if changed
            else f"a restore replaces the data of volume {volume.name}; consent with ReplaceGeneration"
        )
    if jobs.is_lost(tx, volume.node_id):
        return find(tx, Node, _target(tx, volume, request.node, targets.Room(tx, parse_rfc3339(tx.now)), {}))
    node = _ready(tx, request.node or volume.node_id)
    if node.id != volume.node_id:
        raise Conflict(f"volume {volume.name} is restored on its owner, {volume.hostname}; move it first, or use --to")
    return node


def _warnings(view: Reader, volume: Volume, state: BackupState, snapshot: Snapshot) -> list[str]:
    found = _missing(state)
    if snapshot.series != state.series:
        found.append("this backup holds earlier data of that name, possibly from another cluster")
    if jobs.is_lost(view, volume.node_id):
        found.append(f"{volume.hostname} must be switched off: if it is only cut off, its task still runs")
        found += _copies(view, volume)
    elif others := [it.name for it in _group(view, volume) if it.id != volume.id]:
        found.append(f"the other volumes of its tasks keep their present data: {', '.join(others)}")
    return found


def _copies(view: Reader, volume: Volume) -> list[str]:
    """The source of a recent move may still have data that is newer than any backup."""
    copies = listing.describe(view, volume).copies
    hosts = sorted({it.hostname for it in copies if not jobs.is_lost(view, it.node_id)})
    return [f"{host} has a copy that may be newer; see swarmctl volume inspect {volume.name}" for host in hosts]


def _missing(state: BackupState | None) -> list[str]:
    """A folder that hosts do not share can hold only some of the backups."""
    if state is None or state.last is None or any(it.id == state.last.id for it in state.snapshots):
        return []
    return [f"the repository lacks the last backup, of {state.last.time[:19]}Z; another host may see other content"]


# --- after a host is lost --------------------------------------------------------------------------------------------


def recovery(view: Reader, lost: str, target: str, now: int) -> list[Recovery]:
    """What would happen to each volume of a lost or removed node. Raises NotFound, Conflict."""
    owned = _owned_by_lost(view, lost)
    if target:
        _ready(view, target)
    placed: dict[str, str] = {}
    found, room = [], targets.Room(view, now)
    for volume in owned:
        state = view.get(BackupState, volume.id)
        snapshot = jobs.newest(state) if state is not None else None
        entry = Recovery(
            volume=volume.name,
            generation=volume.generation,
            configured=state is not None,
            snapshot=snapshot,
            missing_images=comeback.missing_images(view, volume),
        )
        try:
            placed[volume.id] = _target(view, volume, target, room, placed)
        except Conflict as error:
            found.append(replace(entry, problem=str(error)))
            continue
        node_id, host = placed[volume.id], records.hostname(view, placed[volume.id])
        usable = jobs.newest(state, host) if state is not None else None
        warnings = _missing(state) + _out_of_step(view, volume, usable) + _copies(view, volume)
        if usable is None and state is not None and state.plan.repository == CLUSTER:
            down = [it for it in view.all(Node) if node_is_lost(it) and it.id != volume.node_id]
            warnings += [f"{it.description.hostname} is down and may keep its backups" for it in down]
        if snapshot is not None and snapshot != usable:
            warnings.append(
                f"its newest backup, of {snapshot.time[:19]}Z, is only on the disk of {snapshot.hostname}; "
                "if that host is up, choose it with --node"
            )
        found.append(replace(entry, node_id=node_id, hostname=host, snapshot=usable, warnings=warnings))
    return found


def _owned_by_lost(view: Reader, term: str) -> list[Volume]:
    """A removed node is known only by its volumes' records, and a new host may have taken its name."""
    nodes = candidates(view, Node, term)
    ids = {term, *(node.id for node in nodes)}
    owned = [it for it in view.all(Volume) if it.node_id and (it.node_id in ids or it.hostname == term)]
    lost = sorted((it for it in owned if jobs.is_lost(view, it.node_id)), key=lambda it: it.name)
    if not lost and not nodes:
        raise NotFound(f"node {term} not found, and no volume names it as its owner")
    if not lost and not any(map(node_is_lost, nodes)):
        raise Conflict(f"node {term} is not down; move its volumes with swarmctl volume move, which loses nothing")
    return lost


def _out_of_step(view: Reader, volume: Volume, snapshot: Snapshot | None) -> list[str]:
    states = ((it, view.get(BackupState, it.id)) for it in _group(view, volume))
    others = [(it.name, jobs.newest(state)) for it, state in states if state is not None]
    apart = [name for name, theirs in others if snapshot and theirs and theirs.job != snapshot.job]
    return [f"it was not saved at the same instant as {', '.join(apart)}"] if apart else []


def _group(view: Reader, volume: Volume) -> list[Volume]:
    return targets.group_of(view, records.usage(view), volume)


def _target(view: Reader, volume: Volume, term: str, room: targets.Room, placed: dict[str, str]) -> str:
    """The new owner of a lost volume: a node where its tasks can run, beside the rest of its group. `placed` has the
    nodes that were chosen for other volumes, by volume id. Raises Conflict."""
    group = _group(view, volume)
    tasks = targets.tasks_of(view, records.usage(view), [it.name for it in group])
    homes = [placed.get(it.id) or _next_owner(view, it) for it in group if it.id != volume.id]
    home = next((it for it in homes if not jobs.is_lost(view, it)), "")
    node_id = _ready(view, term).id if term else home or room.choose(tasks, without=[volume.node_id])
    if not node_id or jobs.is_lost(view, node_id):
        raise Conflict(room.no_target(tasks, volume.node_id))
    if home and node_id != home:
        raise Conflict(f"volume {volume.name} must join its tasks' other volumes on {records.hostname(view, home)}")
    if not home:
        if refusal := room.refusal(tasks, node_id):
            raise Conflict(f"{records.hostname(view, node_id)} cannot run the tasks of {volume.name}: {refusal}")
        room.charge(tasks, node_id)
    return node_id


def _next_owner(view: Reader, volume: Volume) -> str:
    state = view.get(BackupState, volume.id)
    return state.job.node_id if state is not None and state.job is not None and state.job.recovery else volume.node_id
