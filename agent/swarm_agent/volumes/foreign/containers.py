"""Reads the engine's containers, and tells the cluster's from all others. The calls raise EngineError."""

from __future__ import annotations

import json
from collections.abc import Container, Iterable
from typing import Any

import msgspec

from swarm_agent.model.host.survey import BoundPort, ForeignContainer, ForeignMount
from swarm_agent.model.service.container_labels import OWN_LABEL, believed
from swarm_agent.system.engine import EngineHttp, suppress_refusal
from swarm_agent.system.listeners import normalize_address
from swarm_agent.volumes.engine_volumes import TASK_ID_LABEL

PROJECT = "com.docker.compose.project"
SERVICE_NAME = "com.docker.swarm.service.name"
RESERVED_FOR = "swarm.volumes.reserved"
"""On a container that only occupies a name (reservations.py): STACK/SERVICE, whose data this protects."""
_SYSTEM_PATHS = ("/dev/", "/etc/", "/proc/", "/run/", "/sys/", "/var/run/")  # often mounted writable, but no data


class _ListedMount(msgspec.Struct, frozen=True, rename="pascal"):
    type: str = ""
    name: str = ""
    source: str = ""
    destination: str = ""
    is_writable: bool = msgspec.field(name="RW", default=False)


class _ListedPort(msgspec.Struct, frozen=True, rename="pascal"):
    type: str = "tcp"
    public_port: int = 0
    address: str = msgspec.field(name="IP", default="")


class HostContainer(msgspec.Struct, frozen=True, rename="pascal"):
    """An entry of the engine's list."""

    id: str
    names: list[str] | None = None
    image: str = ""
    image_id: str = msgspec.field(name="ImageID", default="")
    command: str | None = None
    state: str = ""
    labels: dict[str, str] | None = None
    mounts: list[_ListedMount] | None = None
    ports: list[_ListedPort] | None = None

    def get_label(self, key: str) -> str:
        return (self.labels or {}).get(key, "")

    @property
    def name(self) -> str:
        """Its other names are those of links."""
        return next((name[1:] for name in self.names or () if name.count("/") == 1), self.id[:12])

    @property
    def is_helper(self) -> bool:
        return "." not in self.name and self.name.startswith(tuple(OWN_LABEL))

    @property
    def task_id(self) -> str:
        return believed(self.names or (), self.labels or {}).get(TASK_ID_LABEL, "")

    @property
    def reserved_for(self) -> str:
        return "" if self.is_helper or self.task_id else self.get_label(RESERVED_FOR)

    @property
    def is_foreign(self) -> bool:
        return not (self.is_helper or self.task_id or self.reserved_for)

    @property
    def project(self) -> str:
        """Its Compose project. An image that Compose has built passes on the project's label, but not `oneoff`."""
        return self.get_label(PROJECT) if self.is_foreign and self.get_label("com.docker.compose.oneoff") else ""

    @property
    def compose_service(self) -> str:
        return self.get_label("com.docker.compose.service") if self.project else ""

    @property
    def is_one_off(self) -> bool:
        return self.get_label("com.docker.compose.oneoff") == "True"

    @property
    def service_name(self) -> str:
        """A task's service, or the name that a service of Compose would have in a stack."""
        if self.task_id:
            return self.get_label(SERVICE_NAME)
        name = f"{self.project}_{self.compose_service}".replace(".", "-")
        return name if self.project and not self.is_one_off else ""

    @property
    def written(self) -> dict[str, str]:
        """The target of each volume and each path of the host whose data it may change."""
        targets = {it.name or it.source: it.destination for it in self.mounts or () if it.is_writable}
        return {source: target for source, target in targets.items() if may_hold_data(source)}

    @property
    def published(self) -> list[BoundPort]:
        public = (it for it in self.ports or () if it.public_port)
        return list(dict.fromkeys(BoundPort(it.public_port, it.type, normalize_address(it.address)) for it in public))


def may_hold_data(source: str) -> bool:
    """Return whether a mount's source is a volume, or a path outside the system's folders."""
    return bool(source) and not f"{source}/".startswith(_SYSTEM_PATHS)


def is_running(container: HostContainer | ForeignContainer) -> bool:
    """Return whether it runs, is paused or restarts."""
    return container.state not in ("created", "exited", "dead")


def find_original(
    other: HostContainer, containers: Iterable[HostContainer], managed: Container[str]
) -> HostContainer | None:
    """Return the task of which a foreign container is a copy: both run one program on the same data.

    A backup or a repair often has the task's image, but never its command too."""
    for task in containers:
        shared = task.written.keys() & other.written.keys() if task.task_id and other.is_foreign else set()
        if shared and task.service_name == other.service_name:
            return task
        has_same_mount = any(name in managed and task.written[name] == other.written[name] for name in shared)
        has_same_image = task.image_id == other.image_id or _strip_version(task.image) == _strip_version(other.image)
        if has_same_mount and has_same_image and task.command == other.command:
            return task
    return None


def _strip_version(image: str) -> str:
    return image if image.startswith("sha256:") else image.partition("@")[0].rpartition("/")[2].partition(":")[0]


async def list_containers(engine: EngineHttp, **filters: list[str]) -> list[HostContainer]:
    """Return the containers in any state."""
    return await engine.get(list[HostContainer], "/containers/json", {"all": "1", "filters": json.dumps(filters)})


async def inspect_foreign(engine: EngineHttp, listed: HostContainer) -> ForeignContainer | None:
    """Return a container with its true state, or None if it is gone."""
    found = await _find(engine, f"/containers/{listed.id}/json")
    if found is None:
        return None
    has_run = not found["State"]["StartedAt"].startswith("0001-")
    with_data = [it for it in listed.mounts or () if it.type in ("volume", "bind")]
    mounts = [ForeignMount(it.type, it.name or it.source, it.destination, it.is_writable) for it in with_data]
    return ForeignContainer(
        id=listed.id,
        name=listed.name,
        project=listed.project,
        service=listed.compose_service,
        is_one_off=listed.is_one_off,
        image=found["Config"]["Image"],
        state=found["State"]["Status"],
        restart=found["HostConfig"]["RestartPolicy"]["Name"] or "no",
        has_run=has_run,
        starts_at_boot=has_run and _is_restarted(found) and await _has_networks(engine, found),
        mounts=sorted(mounts, key=lambda mount: mount.target),
        ports=listed.published,
    )


def _is_restarted(found: dict[str, Any]) -> bool:
    """Return whether the restart policy applies when the engine starts (moby, `RestartManager.ShouldRestart`)."""
    policy, state = found["HostConfig"]["RestartPolicy"], found["State"]
    if policy["Name"] == "on-failure":
        return bool(state["Running"] or state["ExitCode"])
    return bool(policy["Name"] == "always" or (policy["Name"] == "unless-stopped" and state["Running"]))


async def _has_networks(engine: EngineHttp, found: dict[str, Any]) -> bool:
    """Return False if a removed network keeps it from starting. The default bridge gets a new id at each boot."""
    networks = {} if found["State"]["Running"] else found["NetworkSettings"]["Networks"] or {}
    for name, joined in networks.items():
        if name != "bridge" and await _find(engine, f"/networks/{joined['NetworkID'] or name}") is None:
            return False
    return True


async def _find(engine: EngineHttp, path: str) -> dict[str, Any] | None:
    with suppress_refusal(404):
        return await engine.get(dict[str, Any], path)
    return None
