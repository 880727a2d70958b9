"""Everything that a plan depends on, as reading.py found it in the cluster."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from ..api.answers import Json
from ..api.objects import Blob
from ..api.parts import container_of, labels_of
from ..api.schema import (
    HostImage,
    KeptService,
    Mount,
    NetworkResource,
    Node,
    Platform,
    ProjectVolume,
    Service,
    ServiceSpec,
    Task,
    VolumeInfo,
)
from ..resources.origins import Entry
from ..resources.stack import KINDS, NAMESPACE
from ..resources.survey import HostSurvey
from ..rules import levels, programs
from ..rules.subnets import DEFAULT_POOL

BUILDS = programs.BUILDS
SLOT = re.compile(r"\{\{\s*\.Task\.Slot\s*\}\}")
SERVICE_NAME = re.compile(r"\{\{\s*\.Service\.Name\s*\}\}")
FILES, NO_FILES = "swarm.volumes.files", "none"
"""On the mount of a merged folder: the image with its files. The agent's model/volume/merged_folders.py explains it."""
FileOwner = tuple[int, int, int]
"""A file's uid, gid and mode."""


def name_repository(stack: str) -> str:
    """Return the repository in which a stack's builds are tagged with their digests."""
    return f"{BUILDS}{stack.lower()}"


def expand_slots(sources: Iterable[str], replicas: int | None) -> set[str]:
    """Return the names that these volumes have in all slots of a service."""
    slots = range(1, (replicas or 1) + 1)
    return {SLOT.sub(str(slot), name) for name in sources for slot in (slots if "{{" in name else (1,))}


def make_stack_filter(stack: str) -> Json:
    """Return the filter for a stack's objects."""
    return {"label": {f"{NAMESPACE}={stack}": True}}


@dataclass(frozen=True)
class Image:
    """What a service's image stands for. `reference` is "" before its build.

    `login` is the label for its registry's credentials. `folders` are its VOLUMEs, or None if they are unknown."""

    reference: str
    platforms: list[Platform] | None = None
    login: str = ""
    folders: list[str] | None = None
    is_unread: bool = False  # the folders matter, but no host has the image


class Update(NamedTuple):
    """`digest` is the service's present one if no other qualifies. `error`: why there may be a newer one."""

    digest: str
    notes: list[str]
    error: str = ""


@dataclass(frozen=True)
class Donor:
    """A running task whose copy of content a new volume takes over."""

    service: str  # its name in the file
    task: str
    node: str
    target: str
    image: str


@dataclass(frozen=True)
class VolumeFiles:
    """The project's files in a folder's volume. `error` says why they are unknown."""

    version: str = ""  # the digest of those that were brought last
    revision: str = ""
    conflicts: list[str] = field(default_factory=list)
    changed: list[str] = field(default_factory=list)  # by the merge that is due, like the next two
    removed: list[str] = field(default_factory=list)
    released: list[str] = field(default_factory=list)  # paths that git has begun to ignore
    is_due: bool = False  # the project has files that it lacks
    donor: Donor | None = None
    error: str = ""


@dataclass(frozen=True)
class State:
    """Objects are as the API returns them, and by name."""

    stack: str
    level: int = levels.OLDEST
    labels: dict[str, str] = field(default_factory=dict)  # the cluster's
    manager: str = ""  # the id of the node that answers; "" without a cluster
    nodes: list[Node] = field(default_factory=list)
    build_node: Node = field(default_factory=Node)  # the node that builds, if one does
    build_platform: Platform = field(default_factory=Platform)  # of the engine that builds; empty if it is unknown
    all_services: list[Service] = field(default_factory=list)
    tasks: list[Task] = field(default_factory=list)  # of the stack
    networks: dict[str, NetworkResource] = field(default_factory=dict)
    blobs: dict[str, dict[str, Blob]] = field(default_factory=lambda: {kind: {} for kind in KINDS})
    volumes: list[VolumeInfo] = field(default_factory=list)  # the managed ones
    saved_data: list[ProjectVolume] = field(default_factory=list)  # the stack's volumes and folders with a repository
    volume_hosts: dict[str, list[Json]] = field(default_factory=dict)  # of external volumes and those with options
    volume_stacks: dict[str, str] = field(default_factory=dict)  # who has created the unmanaged ones with a fixed name
    unmanaged_data: frozenset[str] = frozenset()  # of the volumes that are backed up first: those that only hosts have
    built: dict[str, Json] = field(default_factory=dict)  # by digest
    images: dict[str, Image] = field(default_factory=dict)  # by the service's name in the file
    updates: dict[str, Update] = field(default_factory=dict)  # of --min-age, by the service's name in the file
    imageless: frozenset[str] = frozenset()  # the services without a build whose image no host has any more
    image_hosts: dict[str, list[HostImage]] = field(default_factory=dict)  # by reference: the hosts' answers so far
    volume_files: dict[str, VolumeFiles] = field(default_factory=dict)  # by volume
    written: dict[str, list[str]] = field(default_factory=dict)  # by task: some files that only its content has
    history: list[Entry] = field(default_factory=list)
    departed: dict[str, KeptService] = field(default_factory=dict)  # services of the last kept deployment that are gone
    former_stacks: tuple[str, ...] = ()  # of a new stack: those of its repository that are down and have volumes
    contested_names: frozenset[tuple[str, str]] = frozenset()  # of secrets and configs, each with its kind
    moved_files: dict[str, dict[str, FileOwner]] = field(default_factory=dict)  # by service and target; private ones
    survey: tuple[HostSurvey, ...] = ()  # what the cluster did not create
    pools: tuple[str, ...] = DEFAULT_POOL  # from which new networks get their subnets
    compose_subnets: tuple[str, ...] | None = None  # in a move: those that Compose's containers leave

    def is_own(self, item: Service | NetworkResource | Blob) -> bool:
        """Return whether an object belongs to the stack."""
        return labels_of(item).get(NAMESPACE) == self.stack

    @property
    def services(self) -> dict[str, Service]:
        """Return the stack's services."""
        return {service["Spec"]["Name"]: service for service in self.all_services if self.is_own(service)}

    @property
    def running_tasks(self) -> list[Task]:
        """Return the stack's tasks that run."""
        return [it for it in self.tasks if it["Status"]["State"] == "running" and it["DesiredState"] == "running"]

    @property
    def managed_names(self) -> set[str]:
        """Return the names of the managed volumes."""
        return {volume["Name"] for volume in self.volumes}

    @property
    def backup_passwords(self) -> set[str]:
        """Return the secrets that existing backups may need, whatever the labels say now."""
        return {name for volume in self.volumes for name in volume.get("BackupPasswords", ())}

    def to_full_name(self, short: str) -> str:
        """Return a service's name in the cluster."""
        return f"{self.stack}_{short}"

    def to_short_name(self, name: str) -> str:
        """Return a service's name in the file."""
        return name.removeprefix(f"{self.stack}_")

    def find_service(self, short: str) -> Service | None:
        """Return the service with this name in the file, even if it lacks the stack's label."""
        name = self.to_full_name(short)
        return next((service for service in self.all_services if service["Spec"]["Name"] == name), None)

    def find_spec(self, short: str) -> ServiceSpec | None:
        """Return a service's present spec."""
        return (self.find_service(short) or {}).get("Spec")

    def find_last_spec(self, short: str) -> ServiceSpec | None:
        """Return a service's present spec, or the one that it had before `down`."""
        return self.find_spec(short) or self.departed.get(self.to_full_name(short), {}).get("Spec")

    def list_tasks(self, service: Service) -> list[Task]:
        """Return a service's tasks, with their history."""
        return [task for task in self.tasks if task["ServiceID"] == service["ID"]]


def list_mounts(spec: ServiceSpec | None) -> list[Mount]:
    """Return the mounts in a service's spec."""
    return list(container_of(spec).get("Mounts") or [])


def list_folder_images(spec: ServiceSpec | None) -> set[str]:
    """Return the images with the files of a spec's content and merged folders."""
    content = {mount["Source"] for mount in list_mounts(spec) if mount.get("Type") == "content"}
    merged = {mount.get("VolumeOptions", {}).get("Labels", {}).get(FILES, NO_FILES) for mount in list_mounts(spec)}
    return content | (merged - {NO_FILES})
