"""Which stack an object or a name belongs to. "" stands for no stack: such a thing is the administrators'.

A label decides about an object that exists. A free name belongs to the longest known stack that it begins with, so
shop_x_db is shop's only while there is no stack shop_x.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import Any, NamedTuple

from swarm_agent.model.backup.backup_labels import REPOSITORY
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.backup.proofs import ProofState
from swarm_agent.model.kinds import Kind
from swarm_agent.model.network.rows import ROUTER_PORTS
from swarm_agent.model.objects import Config, Network, Secret, Service, Task
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.routing.routes import wildcard_of
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.ends import EndRecord
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import Mount, ServiceSpec
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.stack.deployments import Deployment, KeptService, Retired
from swarm_agent.model.stack.previews import Preview
from swarm_agent.model.stack.releases import Release
from swarm_agent.model.stack.variables import Variable, VariableExpiry, VariableRecord
from swarm_agent.model.volume.volumes import HostVolumes, Volume
from swarm_agent.store.view import Reader

_SERVICE_NAME = re.compile(r"\{\{\s*\.Service\.Name\s*\}\}")
_CHOSEN = re.compile(r"\{\{\s*\.(?:Task\.(?:Slot|ID|Name)|Service\.ID|Node\.(?:ID|Hostname))\s*\}\}")
_SLOT_OR_ID = "(?:[0-9]+|[a-z0-9]{25})"
_MOST_CHOSEN = 2  # more would make a pattern slow


def _labelled(_reader: Reader, obj: Network | Secret | Config) -> str:
    return obj.spec.labels.get(STACK, "")


def _of_task(reader: Reader, task: Task) -> str:
    service = reader.get(Service, task.service_id)
    return stack_in(service.spec.labels if service is not None else task.service_labels)


def _of_kept_service(reader: Reader, kept: KeptService) -> str:
    return stack_of(reader, reader.get(Deployment, kept.deployment_id) or reader.get(Release, kept.deployment_id))


def _of_its_volume(reader: Reader, state: BackupState | ProofState) -> str:
    backups = state if isinstance(state, BackupState) else reader.get(BackupState, state.id)
    return backups.folder.stack if backups and backups.folder else stack_of(reader, reader.get(Volume, state.id))


OF_STACKS: dict[Kind, Callable[[Reader, Any], str]] = {
    Service: lambda _, service: stack_in(service.spec.labels),
    Task: _of_task,
    Network: _labelled,
    Secret: _labelled,
    Config: _labelled,
    Volume: lambda _, volume: volume.labels.get(STACK, ""),
    BackupState: _of_its_volume,
    ProofState: _of_its_volume,
    Deployment: lambda _, deployment: deployment.stack,
    Release: lambda _, release: release.stack,
    KeptService: _of_kept_service,
    Retired: lambda reader, retired: stack_of(reader, retired.secret or retired.config),
    Variable: lambda _, variable: variable.stack,
    VariableRecord: lambda _, record: record.stack,
    VariableExpiry: lambda _, expiry: expiry.id,
    EndRecord: lambda _, record: record.stack,
    Maintenance: lambda _, maintenance: maintenance.id,
}
"""The kinds that stacks have. All others are the cluster's."""


def stack_of(reader: Reader, obj: Any) -> str:
    """`reader` must see the whole store."""
    find = OF_STACKS.get(type(obj))
    return find(reader, obj) if find is not None else ""


def is_predictable(template: str) -> bool:
    """Whether its values come from the cluster alone. Other templates can read labels, and so give any text."""
    rest, count = _CHOSEN.subn("x", _SERVICE_NAME.sub("x", template))
    return "{{" not in rest and count <= _MOST_CHOSEN


class VolumeNames(NamedTuple):
    """The volumes that a mount's source can stand for: `parts`, with a slot or an id between each two."""

    parts: tuple[str, ...]

    @classmethod
    def of(cls, mount: Mount, service: str) -> VolumeNames:
        if "{{" not in mount.source:
            return cls((mount.source,))
        return cls(tuple(_CHOSEN.split(_SERVICE_NAME.sub(lambda _: service, mount.source), _MOST_CHOSEN)))

    @property
    def first(self) -> str:
        """The name in slot 1."""
        return "1".join(self.parts)

    def has(self, name: str) -> bool:
        return name.startswith(self.parts[0]) and bool(re.fullmatch(_SLOT_OR_ID.join(map(re.escape, self.parts)), name))


def volume_mounts(spec: ServiceSpec) -> Iterator[Mount]:
    return (mount for mount in spec.task_template.container.mounts if mount.type == "volume" and mount.source)


def find_mounts(spec: ServiceSpec, volume: str) -> list[Mount]:
    """Return the service's mounts that can stand for this volume."""
    return [mount for mount in volume_mounts(spec) if VolumeNames.of(mount, spec.name).has(volume)]


def declared_for(mount: Mount) -> str:
    """The stack that the mount's volume gets as its label; "" for an external one."""
    return mount.volume_options.labels.get(STACK, "") if mount.volume_options is not None else ""


class Owners:
    """Answers for one state of the whole store."""

    def __init__(self, reader: Reader) -> None:
        self.reader = reader

    @cached_property
    def _stacks(self) -> set[str]:
        kinds: tuple[Kind, ...] = (Service, Network, Secret, Config, Volume, Deployment, Variable)
        found = {stack_of(self.reader, obj) for kind in kinds for obj in self.reader.all(kind)}
        return found.union(*(key.grant.stacks for key in self.reader.all(AccessKey))) - {""}

    def free_name(self, name: str, asker: str) -> str:
        """The stack that may create something of this name. `asker` counts as known. Names ignore case."""
        fitting = [it for it in (asker, *self._stacks) if name.lower().startswith((f"{it.lower()}_", f"{it.lower()}."))]
        return max(fitting, key=len, default="")

    def named(self, kind: Kind, name: str) -> str | None:
        """The stack of the object with this name; None if there is no such object."""
        found = self.reader.by_name(kind, name)
        return stack_of(self.reader, found) if found is not None else None

    @cached_property
    def known_specs(self) -> list[ServiceSpec]:
        """The specs of present and kept services."""
        return [it.spec for it in self.reader.all(Service)] + [it.spec for it in self.reader.all(KeptService)]

    def find_users(self, volume: str) -> list[ServiceSpec]:
        """Return the specs of the present services that mount a volume."""
        return [it.spec for it in self.reader.all(Service) if find_mounts(it.spec, volume)]

    @cached_property
    def _mounted(self) -> dict[VolumeNames, set[str]]:
        """The volumes of present and kept services, each with the stacks that declare it as their own."""
        found: dict[VolumeNames, set[str]] = {}
        for spec in self.known_specs:
            for mount in volume_mounts(spec):
                declaring = found.setdefault(VolumeNames.of(mount, spec.name), set())
                declaring |= {stack_in(spec.labels)}.intersection([declared_for(mount)]) - {""}
        return found

    @cached_property
    def _templates(self) -> list[VolumeNames]:
        return [names for names in self._mounted if len(names.parts) > 1]

    @cached_property
    def volume_names(self) -> set[str]:
        """All that have a record, that a host reports, or that a service mounts."""
        reported = (name for host in self.reader.all(HostVolumes) for name in host.names)
        mounted = (names.first for names in self._mounted)
        return {*reported, *mounted, *(volume.name for volume in self.reader.all(Volume))}

    def expand_names(self, names: VolumeNames) -> set[str]:
        """Return the name in slot 1, and the known volumes of the other slots."""
        return {names.first, *filter(names.has, self.volume_names if len(names.parts) > 1 else ())}

    def volume(self, name: str) -> str | None:
        """The stack of a volume, managed or not; None if the name is free.

        Hosts report no labels. So a volume without a labelled record is of the one stack that declares it."""
        for record in self.reader.find(Volume, volume=name):
            if STACK in record.labels:
                return record.labels[STACK]
        fitting = [VolumeNames((name,)), *(it for it in self._templates if it.has(name))]
        declaring = {stack for names in fitting for stack in self._mounted.get(names, ())}
        if len(declaring) == 1:
            return declaring.pop()
        return "" if declaring or name in self.volume_names else None

    @cached_property
    def ports(self) -> dict[tuple[int, str], set[str]]:
        """The stacks that publish each number and protocol."""
        found: dict[tuple[int, str], set[str]] = {}
        for service in self.reader.all(Service):
            declared = service.spec.endpoint_spec.ports if service.spec.endpoint_spec is not None else []
            for port in (*declared, *service.endpoint.ports):
                published = (port.published_port, port.protocol or "tcp")
                found.setdefault(published, set()).add(stack_in(service.spec.labels))
        return found

    def host_name(self, name: str) -> set[str]:
        """The stacks that may get requests for this name now. A proxy on a router's port gets all without a route."""
        covering = (name, wildcard_of(name))  # as in the routers, a wildcard stands for one label
        routed = {stack_in(it.spec.labels) for host in covering for it in self.reader.find(Service, http_host=host)}
        if any(name in preview.hosts for preview in self.reader.all(Preview)):  # an administrator gave it the domain
            return routed
        return routed.union(*(self.ports.get((number, "tcp"), ()) for number in ROUTER_PORTS))

    @cached_property
    def repositories(self) -> set[tuple[str, str]]:
        """Each backup repository that is or was in use, with its stack."""
        found = {(it.spec.labels.get(REPOSITORY, ""), stack_in(it.spec.labels)) for it in self.reader.all(Service)}
        for state in self.reader.all(BackupState):
            plans = [state.plan, *(it.plan for it in state.former)]
            found.update((plan.repository, stack_of(self.reader, state)) for plan in plans)
        return {(place.strip().rstrip("/"), stack) for place, stack in found if place}

    def has_driver(self, name: str) -> bool:
        """Whether some host defines the volume with a driver or options, which may lead anywhere."""
        hosts = self.reader.find(HostVolumes, volume=name)
        return any(found.external for host in hosts for found in host.report.volumes if found.name == name)


class Checked(NamedTuple):
    """The object that a check is about. `service` is empty for other kinds."""

    owners: Owners
    stack: str
    name: str
    service: ServiceSpec = ServiceSpec()
