"""What a restore of a state backup would bring back, for its plan. It needs no cluster, and changes no repository.

The state has the passwords of the volumes' repositories. It is older than their last backups, so they are listed anew.
"""

from __future__ import annotations

import asyncio
import ssl
import tempfile
from collections.abc import Iterable
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.backups import findings, jobs, offsite, sets
from swarm_agent.manager.control import backup_plans
from swarm_agent.manager.images import locations
from swarm_agent.manager.predicates import is_live
from swarm_agent.manager.scheduler.mobility import host_folders
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backups import CLUSTER, STATE, BackupState, Snapshot
from swarm_agent.model.base import Object, always
from swarm_agent.model.network.encryption import wants_encryption
from swarm_agent.model.objects import Cluster, Network, Node, Service, Task
from swarm_agent.model.routing.certificates import Certificate
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.routing.routes import is_router, routing
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.times import SECOND
from swarm_agent.model.volume.volume_labels import LABEL, LOCAL, mounts_of
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.view import Reader

from . import repository, repository_names
from .errors import BackupError
from .offsite import as_listed
from .restic import Restic

_AT_ONCE = 4  # repositories; restic takes about 60 MiB to open one
_UNTIL_RESTORE = " (until you run `swarm backup restore`)"


class SavedHost(Object, frozen=True):
    id: str = always(str)
    hostname: str = always(str)
    address: str = always(str)
    manager: str = always(str)  # HOST:PORT; "" for a worker
    router: bool = always(bool)


class SavedVolume(Object, frozen=True):
    name: str = always(str)
    node_id: str = always(str)
    snapshot: Snapshot | None = None  # the newest of its present data
    problem: str = always(str)  # why it has none
    in_set: Snapshot | None = None  # its backup of the newest complete set, if that is an older one
    mix: str = ""  # see sets.SetChoice
    note: str = ""
    warnings: list[str] = []


class SavedName(Object, frozen=True):
    """A name that the routers serve. `certificate` is empty unless only this cluster has its key."""

    name: str = always(str)
    certificate: str = always(str)
    not_after: int = always(int)  # seconds since the epoch; 0 without a certificate


class SavedContents(Object, frozen=True):
    """It has no secret."""

    cluster_id: str = always(str)
    root: str = always(str)
    is_copy: bool = always(bool)  # the repository is the cluster's off-site copy, perhaps at a new address
    autolock: bool = always(bool)
    encrypted: bool = always(bool)
    data_path_port: int = always(int)
    certificate_seconds: int = always(int)
    subnets: list[str] = always(list)
    floating: list[str] = always(list)
    hosts: list[SavedHost] = always(list)
    volumes: list[SavedVolume] = always(list)
    names: list[SavedName] = always(list)
    services: list[str] = always(list)
    access_keys: list[AccessKey] = always(list)
    page_tokens: list[str] = always(list)  # their names
    unmanaged: dict[str, list[str]] = always(dict)  # by service: the volumes and folders that no recovery restores
    built: dict[str, str] = always(dict)  # the project of each service whose image or content no registry has
    unknown_volumes: list[str] = always(list)  # they have repositories, but the state is older or newer than they are
    unlisted: list[str] = always(list)  # why there may be more of them


def read(view: Reader, place: str, keys: bytes) -> SavedContents:
    """`place` and `keys` are those of the repository that the state came from. Blocks."""
    volumes = asyncio.run(_volumes(view, place, keys))
    known = {volume.name for volume in volumes} | {it.folder.name for it in view.all(BackupState) if it.folder}
    unknown, errors = _unknown_volumes(view, place, keys, known)
    return replace(without_volumes(view, place), volumes=volumes, unknown_volumes=unknown, unlisted=errors)


def _unknown_volumes(view: Reader, place: str, keys: bytes, known: set[str]) -> tuple[list[str], list[str]]:
    """The other volumes that have backups beside the state's or in the off-site copy, and the errors of the search."""
    places = {place: keys}
    if (copy := offsite.get_setting(view)) is not None and not _is_copy(view, place):
        places.setdefault(copy.repository, copy.secret.encode())
    names, errors = set(), []
    for address, secret in places.items():
        try:
            names.update(repository_names.unknown(address, secret, known | {STATE}))
        except BackupError as error:
            errors.append(str(error))
    return sorted(names), errors


def without_volumes(view: Reader, place: str) -> SavedContents:
    """What the state alone tells. Pure."""
    cluster, services = view.all(Cluster)[0], [it for it in view.all(Service) if not previews.find_owner(view, it)]
    reports = [router.report for router in view.all(RouterState)]
    return SavedContents(
        cluster_id=cluster.id,
        root=cluster.trust_bundle,
        is_copy=_is_copy(view, place),
        autolock=bool(cluster.unlock_key),
        encrypted=wants_encryption(cluster.spec.labels),
        data_path_port=cluster.data_path_port,
        certificate_seconds=cluster.spec.ca_config.node_cert_expiry // SECOND,
        subnets=sorted(subnet for network in view.all(Network) for subnet in _subnets(network)),
        floating=sorted({report.floating.address for report in reports if report.floating is not None}),
        hosts=sorted(map(_host, view.all(Node)), key=lambda host: (host.hostname, host.id)),
        names=list(_names(view, services)),
        services=sorted(service.spec.name for service in services),
        access_keys=sorted(view.all(AccessKey), key=lambda key: key.name),
        page_tokens=sorted(token.name for token in cluster.page_tokens),
        unmanaged={it.spec.name: data for it in services if (data := _unmanaged(view, it))},
        built={it.spec.name: it.spec.labels.get(STACK, "") for it in services if locations.local_images(view, it)},
    )


def _is_copy(view: Reader, place: str) -> bool:
    """The state backups may have a repository of their own, and a user may name that one."""
    state = view.get(BackupState, STATE)
    return offsite.get_setting(view) is not None and (state is None or state.plan.repository != place)


def _subnets(network: Network) -> list[str]:
    configs = network.ipam_options.configs if network.ipam_options is not None else ()
    return [config.subnet for config in configs if config.subnet]


def _host(node: Node) -> SavedHost:
    manager = node.manager_status.addr if node.manager_status is not None else ""
    hostname, address = node.description.hostname, node.status.addr
    return SavedHost(id=node.id, hostname=hostname, address=address, manager=manager, router=is_router(node))


def _names(view: Reader, services: Iterable[Service]) -> Iterable[SavedName]:
    routings = filter(None, (routing(service.spec.labels) for service in services))
    for name in sorted({name for wanted in routings for name in wanted.hosts}):
        certificate = view.get(Certificate, name) or Certificate()
        leaf, end, _rest = certificate.chain.partition(ssl.PEM_FOOTER)
        own = "" if certificate.issued_by == "secret" else leaf + end
        yield SavedName(name=name, certificate=own, not_after=certificate.not_after // SECOND)


def _unmanaged(view: Reader, service: Service) -> list[str]:
    """On new hosts, the service would start without these."""
    if service.spec.labels.get(LABEL) == LOCAL:
        return []
    tasks = [task for task in view.find(Task, service_id=service.id) if is_live(task)]
    volumes = {name for task in tasks for name in mounts_of(task) if records.by_name(view, name) is None}
    folders = {path for task in tasks for path in host_folders(task) if _writes(task, path)}
    found = [*(("volume", name) for name in sorted(volumes)), *(("folder", path) for path in sorted(folders))]
    saved = _list_saved_folders(view)
    return [f"{kind} {name}" + (_UNTIL_RESTORE if name in saved else "") for kind, name in found]


def _list_saved_folders(view: Reader) -> set[str]:
    """Return the plain volumes and the paths whose backups have survived the hosts."""
    states = (it for it in view.all(BackupState) if it.plan.repository != CLUSTER or offsite.is_covered(view, it))
    return {source for it in states if it.folder and it.last for source in (it.folder.volume, it.folder.path)}


def _writes(task: Task, path: str) -> bool:
    return any(not mount.read_only and mount.source.rstrip("/") == path for mount in task.spec.container.mounts)


async def _volumes(view: Reader, place: str, keys: bytes) -> list[SavedVolume]:
    turns = asyncio.Semaphore(_AT_ONCE)
    backups: dict[str, list[Snapshot]] = {}

    async def listed(volume: Volume) -> SavedVolume:
        found = SavedVolume(name=volume.name, node_id=volume.node_id)
        if (state := view.get(BackupState, volume.id)) is None:
            return replace(found, problem="it has no backups")
        if state.plan.repository == CLUSTER and not offsite.is_covered(view, state):
            return replace(found, problem="only the lost hosts had its backups, because there was no off-site copy")
        try:
            async with turns:
                snapshots = await _snapshots(view, state, volume.name, place, keys)
        except (BackupError, ValueError) as error:
            return replace(found, problem=str(error))
        backups[volume.id] = [jobs.apply_restored_generation(state, it) for it in snapshots]  # as a recovery does
        newest = findings.find_newest_backup(state, volume, backups[volume.id])
        found = replace(found, warnings=findings.describe_newer(view, state, volume, snapshots) if newest else [])
        return replace(found, snapshot=newest, problem="" if newest else "its repository has no backup of its data")

    owned = [it for it in view.all(Volume) if it.node_id and it.state is not VolumeState.REMOVING]
    owned = [it for it in owned if not previews.find_owner(view, it)]  # a restore ends all previews
    saved = await asyncio.gather(*map(listed, sorted(owned, key=lambda it: it.name)))
    return [_add_set(view, volume, backups) for volume in saved]


def _add_set(view: Reader, saved: SavedVolume, backups: dict[str, list[Snapshot]]) -> SavedVolume:
    volume = records.find_volume(view, saved.name)
    choice = sets.choose_after_total_loss(view, volume, lambda state, _: backups.get(state.id, []))
    return replace(saved, in_set=choice.snapshot if choice.note else None, mix=choice.mix, note=choice.note)


async def _snapshots(view: Reader, state: BackupState, name: str, place: str, keys: bytes) -> list[Snapshot]:
    access = backup_plans.access(view, state.plan, name)
    if state.plan.repository == CLUSTER:
        given = replace(access, repository=f"{place}/{name}", keys=keys)
        access = given if _is_copy(view, place) else offsite.make_order(view, state, name).access
    with tempfile.TemporaryDirectory() as scratch, repository.opened(access, Path(scratch)) as opened:
        found = await Restic(opened).tagged()
    copy = offsite.get_setting(view) if state.plan.repository == CLUSTER else None
    return as_listed(found, copy.writers) if copy is not None else list(found)
