"""A Compose project as its host's engine describes it. No I/O."""

from __future__ import annotations

import graphlib
from collections.abc import Iterator
from dataclasses import dataclass, field

from ...api.answers import Json
from ...resources.patch import read

PROJECT = "com.docker.compose.project"
_NEVER = "0001-"  # how the start time of a new container begins
Files = dict[str, bytes]
"""The contents of files, by their paths in a container."""
SECRETS = "/run/secrets"
Permissions = dict[str, tuple[int, int, int]]
"""The uid, gid and mode of files, by their paths in a container."""


@dataclass(frozen=True)
class OwnFiles:
    """Some paths outside a container's mounts. `is_data`: they are a database's, or large."""

    paths: list[str]
    is_data: bool


@dataclass(frozen=True)
class Container:
    """`inspected` and `image` are the engine's answers. `files` has the files of its small mounts, by target."""

    inspected: Json = field(repr=False)
    image: Json = field(default_factory=dict, repr=False)
    files: dict[str, Files] = field(default_factory=dict, repr=False)
    permissions: Permissions = field(default_factory=dict, repr=False)  # of those files
    written_secrets: tuple[str, ...] = ()  # the paths of those that Compose has written into it, without a mount
    unread: dict[str, str] = field(default_factory=dict)  # by target: why `files` lacks a mount

    def read_label(self, name: str) -> str:
        """Return one of Compose's labels, or ""."""
        return str(self.inspected["Config"]["Labels"].get(f"com.docker.compose.{name}", ""))

    @property
    def id(self) -> str:
        return str(self.inspected["Id"])

    @property
    def name(self) -> str:
        return str(self.inspected["Name"]).lstrip("/")

    @property
    def service(self) -> str:
        """Return its service's name in the cluster, which allows no dots."""
        return self.read_label("service").replace(".", "-")

    @property
    def runs(self) -> bool:
        return bool(self.inspected["State"]["Running"])

    @property
    def works(self) -> bool:
        """Return whether it runs, and is neither paused nor between two crashes."""
        return self.runs and not any(self.inspected["State"].get(it) for it in ("Paused", "Restarting"))

    @property
    def is_unhealthy(self) -> bool:
        """A stop sets the same status."""
        return self.works and read(self.inspected, "State.Health.Status") == "unhealthy"

    @property
    def started_at(self) -> str:
        """Return the time of its last start, or ""."""
        stamp = str(self.inspected["State"]["StartedAt"])
        return "" if stamp.startswith(_NEVER) else stamp

    @property
    def mounts(self) -> list[Json]:
        """Return the mounts that outlast a stop."""
        lasting = [it for it in self.inspected["Mounts"] or () if it["Type"] in ("bind", "volume")]
        return sorted(lasting, key=lambda it: it["Destination"])

    @property
    def endpoints(self) -> dict[str, Json]:
        """Return its settings for each network, by the network's name."""
        return dict(read(self.inspected, "NetworkSettings.Networks") or {})

    @property
    def namespace_owner(self) -> str:
        """Return the id of the container whose network it shares, as with `network_mode: service:`; otherwise ""."""
        kind, _colon, owner = str(read(self.inspected, "HostConfig.NetworkMode") or "").partition(":")
        return owner if kind == "container" else ""

    @property
    def needs(self) -> dict[str, str]:
        """Return the condition for each service that it depends on."""
        entries = [entry.split(":") for entry in self.read_label("depends_on").split(",") if entry]
        return {service.replace(".", "-"): "".join(rest[:1]) for service, *rest in entries}


@dataclass(frozen=True)
class Project:
    """`others` are the host's other running containers as the engine lists them, with those of `compose run`."""

    name: str
    node: str
    hostname: str
    containers: list[Container]
    networks: list[Json] = field(default_factory=list)  # those that Compose has created for it
    others: list[Json] = field(default_factory=list)
    host_volumes: frozenset[str] = frozenset()
    image_ids: dict[str, str] = field(default_factory=dict)  # what the stack's image names stand for on this host
    cluster_networks: frozenset[str] = frozenset()  # those that its containers have joined
    defaults: Json = field(default_factory=dict)  # what the engine puts into a HostConfig
    engine: Json = field(default_factory=dict, repr=False)  # its answer to /info

    def list_containers(self, service: str) -> list[Container]:
        """Return a service's containers."""
        return [it for it in self.containers if it.service == service]

    def list_guests(self, network: str) -> list[Json]:
        """Return the other containers on a network."""
        return [it for it in self.others if network in (read(it, "NetworkSettings.Networks") or {})]


def name_source(mount: Json) -> str:
    """Return the volume's name or the host's path in a container's mount."""
    return str(mount.get("Name") or mount["Source"])


def group_by_start(containers: list[Container]) -> Iterator[list[Container]]:
    """Yield the containers in groups, each after the groups that it depends on."""
    sorter = graphlib.TopologicalSorter({it.service: it.needs for it in containers})
    try:
        sorter.prepare()
    except graphlib.CycleError:  # they come from different versions of the file
        yield containers
        return
    while services := sorter.get_ready():
        yield [it for it in containers if it.service in services]
        sorter.done(*services)
