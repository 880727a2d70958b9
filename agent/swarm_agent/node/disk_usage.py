"""Measures what uses this host's disks. It runs only on request, and writes nothing, so it works on a full disk."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from swarm_agent.identity.state import StateFolder
from swarm_agent.images.upkeep import CONTAINERD
from swarm_agent.logs import layout
from swarm_agent.logs.host import FOLDER as LOGS
from swarm_agent.model.host.disk_api import DiskUsage, UsageItem, UsageKind
from swarm_agent.model.image.images import BUILDS
from swarm_agent.model.service.runs import stack_in
from swarm_agent.system.engine import EngineError, EngineHttp
from swarm_agent.system.reserve import RESERVE
from swarm_agent.volumes import programs
from swarm_agent.volumes.engine_volumes import EngineVolume, EngineVolumes
from swarm_agent.volumes.errors import VolumeError
from swarm_agent.volumes.foreign.containers import SERVICE_NAME
from swarm_agent.volumes.store import VolumeStore

ENGINE_SECONDS = 300.0
ENGINE_USAGE = "/system/df?type=image&type=container&type=build-cache"  # engines before 23 also walk the volumes
WORK_FOLDERS = {
    "moves": (UsageKind.VOLUMES, "incoming moves"),
    "scratch": (UsageKind.VOLUMES, "imports and exports under way"),
    "backups": (UsageKind.BACKUPS, "backups and restores under way"),
    "backup-reads": (UsageKind.BACKUPS, "running reads from backups"),
    "working-copies": (UsageKind.BACKUPS, "working copies, which give way when space is short"),
    "replaced-folders": (UsageKind.SET_ASIDE, "replaced by restores"),
    "proofs": (UsageKind.BACKUPS, "restore tests"),
    "trash": (UsageKind.SET_ASIDE, "being deleted"),
}

Json = Mapping[str, Any]


class DiskConsumer(NamedTuple):
    """Something that takes space on the disk of `path`."""

    path: Path
    kind: UsageKind
    stack: str
    name: str


async def measure_disks(engine: EngineHttp, data_root: Path, state: StateFolder) -> tuple[list[DiskUsage], list[str]]:
    """Return the usage of each disk, and what could not be measured. That part counts as `other`."""
    sizes: list[tuple[DiskConsumer, int]] = []
    volumes, errors = [], []
    try:
        volumes = await EngineVolumes(engine).all()
        info = await engine.get(dict[str, Any], "/info")
        usage = await engine.get(dict[str, Any], ENGINE_USAGE, timeout=ENGINE_SECONDS)
        layers = CONTAINERD if "io.containerd.snapshotter" in str(info.get("DriverStatus")) else data_root
        sizes += await asyncio.to_thread(list, _list_engine_usage(usage, data_root, layers))
    except EngineError as error:
        errors.append(f"the engine does not report its usage: {error}")
    for consumer in await asyncio.to_thread(list, _list_folders(volumes, data_root, state)):
        try:
            if consumer.path.is_dir() and os.listdir(consumer.path):
                sizes.append((consumer, (await programs.measure(consumer.path)).size))
        except (VolumeError, OSError) as error:
            if consumer.path.exists():
                errors.append(str(error))
    return await asyncio.to_thread(_sort_by_disk, (data_root, CONTAINERD, state.root), sizes), errors


def _list_folders(volumes: Sequence[EngineVolume], data_root: Path, state: StateFolder) -> Iterator[DiskConsumer]:
    store = VolumeStore(data_root)
    stacks = {volume.name: stack_in(volume.labels or {}) for volume in volumes}
    for volume in (it for it in volumes if not it.is_external):
        yield DiskConsumer(Path(volume.mountpoint), UsageKind.VOLUMES, stacks[volume.name], volume.name)
    for copy in store.copies():
        yield DiskConsumer(Path(copy.path), UsageKind.SET_ASIDE, stacks.get(copy.name, ""), copy.name)
    for folder in store.home.glob("repositories/*"):
        yield DiskConsumer(folder, UsageKind.BACKUPS, stacks.get(folder.name, ""), folder.name)
    for name, (kind, title) in WORK_FOLDERS.items():
        yield DiskConsumer(store.home / name, kind, "", title)
    for folder in (data_root / LOGS).glob("*/*/*"):
        stack = "" if folder.parent.name == layout.name_folder("") else folder.parent.name
        yield DiskConsumer(folder, UsageKind.LOGS, stack, folder.name.removesuffix(layout.REQUESTS))
    yield DiskConsumer(state.images, UsageKind.IMAGES, "", "spares")
    yield DiskConsumer(state.raft, UsageKind.OTHER, "", "raft log")


def _list_engine_usage(usage: Json, data_root: Path, layers: Path) -> Iterator[tuple[DiskConsumer, int]]:
    stacks_of_image = defaultdict(set)
    for container in usage.get("Containers") or ():
        labels, folder = container.get("Labels") or {}, data_root / "containers" / container["Id"]
        stack, name = stack_in(labels), labels.get(SERVICE_NAME) or (container.get("Names") or [""])[0].lstrip("/")
        stacks_of_image[container.get("ImageID")].add(stack)
        yield DiskConsumer(layers, UsageKind.CONTAINERS, stack, name), container.get("SizeRw") or 0
        yield DiskConsumer(folder, UsageKind.LOGS, stack, name), _measure_unkept_logs(folder)
    shared = usage.get("LayersSize") or 0
    for image in usage.get("Images") or ():
        name, stacks = (image.get("RepoTags") or ["<none>:"])[0].rpartition(":")[0], stacks_of_image[image["Id"]]
        if not stacks and name.startswith(BUILDS):
            stacks = {name.removeprefix(BUILDS)}
        own = max(min(image["Size"] - max(image.get("SharedSize", 0), 0), shared), 0)
        shared -= own
        yield DiskConsumer(layers, UsageKind.IMAGES, min(stacks) if len(stacks) == 1 else "", name), own
    yield DiskConsumer(layers, UsageKind.IMAGES, "", "shared layers"), shared
    cache = sum(record["Size"] for record in usage.get("BuildCache") or () if not record.get("Shared"))
    yield DiskConsumer(layers, UsageKind.BUILD_CACHE, "", ""), cache


def _measure_unkept_logs(container: Path) -> int:
    """Return the bytes of a container's log files. A file with a second name is counted among the kept logs."""
    size = 0
    with contextlib.suppress(OSError):  # the container was removed meanwhile
        for file in (*container.glob("*.log*"), *container.glob("local-logs/*")):
            status = file.stat()
            size += status.st_blocks * 512 if status.st_nlink == 1 else 0
    return size


def _sort_by_disk(roots: Sequence[Path], sizes: Sequence[tuple[DiskConsumer, int]]) -> list[DiskUsage]:
    paths: dict[int, list[Path]] = {}
    totals: dict[int, Counter[tuple[UsageKind, str, str]]] = defaultdict(Counter)
    for root in roots:
        with contextlib.suppress(OSError):
            paths.setdefault(root.stat().st_dev, []).append(root)
    for consumer, size in sizes:
        with contextlib.suppress(OSError):
            device = consumer.path.stat().st_dev
            paths.setdefault(device, [_find_mount_point(consumer.path)])
            totals[device][consumer.kind, consumer.stack, consumer.name] += max(size, 0)
    return [_describe_disk(folders, totals[device]) for device, folders in paths.items()]


def _find_mount_point(path: Path) -> Path:
    real = path.resolve()
    return next(folder for folder in (real, *real.parents) if folder.is_mount())


def _describe_disk(paths: Sequence[Path], totals: Counter[tuple[UsageKind, str, str]]) -> DiskUsage:
    disk, (reserve, full_reserve) = os.statvfs(paths[0]), RESERVE.measure(paths[0])
    used, free = (disk.f_blocks - disk.f_bfree) * disk.f_frsize, disk.f_bavail * disk.f_frsize
    totals[UsageKind.RESERVE, "", ""] = reserve
    totals[UsageKind.OTHER, "", "the system and all other files"] = used - totals.total()
    items = [UsageItem(*key, size) for key, size in totals.most_common() if size > 0]
    names = [str(path) for path in paths]
    return DiskUsage(names, used + free, used, free, disk.f_files, disk.f_favail, reserve, full_reserve, items)
