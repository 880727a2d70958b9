"""Gives managed volumes to the folders that would be anonymous volumes: `volumes: [/db]` and an image's VOLUME. No I/O.

Compose hands such a volume to the next container, but a task would start with an empty one. A *kept folder* is a mount
of the volume SERVICE.SLOT.PATH with the label FOLDER. The agents fill it from the anonymous volume of a running task.
A global service has the plain volume SERVICE.node.PATH on each host instead, which takes over nothing.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from ...api.answers import Json
from ...api.parts import container_of, volume_options_of
from ...api.schema import ServiceSpec, VolumeInfo
from ...resources.stack import NAMESPACE
from ...rules.findings import Finding
from ...rules.folders import SCRATCH, clean_path, list_scratch
from ..changes import UNMOUNTED

FOLDER = "swarm.volumes.folder"
_SLOT = "{{.Task.Slot}}"
_PLAIN_PATH = re.compile(r"(/[a-zA-Z0-9_-]+)+")
_LONGEST_PATH = 120
_TEMPORARY = re.compile(r"^(/var)?/run(/|$)|/\.?(cache|temp|tmp)(/|$)")


def name_kept_volume(service: str, folder: str, slot: str = _SLOT) -> str:
    """Return a kept folder's volume name. It is unique, because a service's name has no dot."""
    words = ".".join(re.findall(r"[a-zA-Z0-9_-]+", folder[:_LONGEST_PATH]))
    if len(folder) > _LONGEST_PATH or not _PLAIN_PATH.fullmatch(folder):
        words += ".." + hashlib.sha256(folder.encode(errors="replace")).hexdigest()[:8]
    return f"{service}.{slot}.{words}"


class KeptVolume(NamedTuple):
    """The parts of the name of a kept folder's volume."""

    service: str
    slot: str
    words: str


def parse_kept_volume(stack: str, name: str) -> KeptVolume | None:
    """Return the parts of a volume's name; None unless it is a kept folder of the stack."""
    found = re.fullmatch(rf"({re.escape(stack)}_[^.]+)\.([0-9]+)\.(.+)", name)
    return KeptVolume(*found.groups()) if found else None


def _is_anonymous(mount: Json) -> bool:
    return mount["type"] == "volume" and not mount.get("source") and not mount.get("readonly")


@dataclass(frozen=True)
class Folders:
    """One service's folders without a named volume. `kept`: those for which its present spec has a volume."""

    service: str
    params: Json
    paths: tuple[str, ...]
    kept: frozenset[str]
    replicas: int
    is_deployed: bool

    @classmethod
    def from_service(
        cls, service: str, params: Json, current: ServiceSpec | None, declared: Iterable[str] | None
    ) -> Folders:
        """Find a service's folders. `declared` are the image's; if they are unknown, the kept folders stay the same."""
        mounts = container_of(current).get("Mounts") or []
        kept = frozenset(it["Target"] for it in mounts if FOLDER in (volume_options_of(it).get("Labels") or {}))
        listed = [mount["target"] for mount in params["mounts"] if _is_anonymous(mount)]
        scratch = list_scratch(params["labels"])
        others = [*(mount["target"] for mount in params["mounts"] if not _is_anonymous(mount)), *scratch]
        replicas = params.get("replicas") or 1
        of_image = set(map(clean_path, kept if declared is None else declared))
        if replicas > 1 or params["mode"] == "global":  # a cache is no reason to tie each replica to its host
            of_image = {path for path in of_image if path in kept or not _TEMPORARY.search(path)}
        paths = of_image.union(map(clean_path, listed))
        paths = paths.difference(map(clean_path, others)) if may_have_data(params) else set()
        return cls(service, params, tuple(sorted(paths)), kept, replicas, current is not None)

    @property
    def is_per_node(self) -> bool:
        """Return whether each host has the volumes of its own task, so that they need no management."""
        return bool(self.params["mode"] == "global")

    @property
    def names(self) -> list[str]:
        """Return the volumes that it would get."""
        slot = "node" if self.is_per_node else _SLOT
        return [name_kept_volume(self.service, path, slot) for path in self.paths]

    def find_obstacle(self) -> str:
        """Return why the folders get no volumes, or ""."""
        if self.is_per_node and self.is_deployed and not self.kept:  # the new mounts would drop its present data
            return "it is global; mount a named volume there"
        if any("{{" in path for path in self.paths):
            return "the path is a template; mount a named volume there"
        return ""

    def format_warning(self, obstacle: str) -> str:
        """Return the warning about folders that get no volumes."""
        return (
            f"service {self.service} loses the data in {', '.join(self.paths)} with each update or restart, because "
            f"{obstacle}. If that data is temporary, label the service {SCRATCH}=all."
        )

    def add_mounts(self, stack: str) -> Json:
        """Return the service's parameters with a volume for each folder."""
        listed = {clean_path(mount["target"]): mount for mount in self.params["mounts"] if _is_anonymous(mount)}
        mounts = [mount for mount in self.params["mounts"] if clean_path(mount["target"]) not in self.paths]
        for path, name in zip(self.paths, self.names, strict=True):
            labels = {NAMESPACE: stack, FOLDER: path}
            mounts.append({**listed.get(path, {}), "type": "volume", "source": name, "target": path, "labels": labels})
        orders = {key: {**self.params[key], "order": "stop-first"} for key in ("update_config", "rollback_config")}
        return {**self.params, "mounts": mounts, **orders}

    def describe(self) -> list[Json]:
        """Describe the folders for the module's result and the plan."""
        return [
            {
                "service": self.service,
                "folder": path,
                "volume": name.replace(_SLOT, "1") if self.replicas == 1 else name,
                "new": path not in self.kept,
            }
            for path, name in zip(self.paths, self.names, strict=True)
        ]


def may_have_data(params: Json) -> bool:
    """Return whether a service's anonymous volumes matter. Each run of a job begins anew."""
    scratch = list_scratch(params["labels"])
    return "all" not in scratch and not params["mode"].endswith("-job")


def warn_of_unused_volumes(
    stack: str, volumes: Iterable[VolumeInfo], mounted: set[str], keeping: Iterable[Folders], staying: set[str]
) -> Iterator[Finding]:
    """Warn about the volumes of folders that no task will have. `mounted`: the volumes that the files use.
    `staying`: services that this run leaves alone."""
    templates = {name for it in keeping for name in it.names}
    for volume in (it for it in volumes if it["Name"] not in mounted):
        found = parse_kept_volume(stack, volume["Name"])
        if found is None or found.service in staying or set(volume["Services"]) - {found.service}:
            continue
        if not volume["Services"] or f"{found.service}.{_SLOT}.{found.words}" not in templates:
            yield describe_unused_volume(
                volume["Name"], f"a folder of service {found.service}, but no task will use it"
            )


def describe_unused_volume(name: str, origin: str) -> Finding:
    """Return the warning about a volume that the cluster has made for a folder."""
    remedy = f"To use it, declare a volume with that name. `swarm volume export {name} FOLDER` fetches its files."
    return Finding(UNMOUNTED, name, f"volume {name} has the data of {origin}", remedy)
