"""Decides how each service of a Compose project keeps its data: by managed volumes, by a fixed host, or both. No I/O.

Services that share a volume form a group, and the decision is the group's. Otherwise the first service to start would
take the volume to a host where the others may not run, or an unlabelled one would make copies of it on other hosts.
"""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, field, replace

from ...api.answers import Json
from ...api.parts import constraints_of
from ...api.schema import ServiceSpec
from ...resources.volumes import LABEL, LOCAL, MANAGED, SHARED
from ...rules.findings import Finding, Kind, Severity
from ..desired import Step
from ..state import SERVICE_NAME, SLOT, expand_slots, list_mounts
from .kept_folders import Folders
from .project_folders import is_data

UNMANAGED = Kind("unmanaged", Severity.WARNING, "the service", "The cluster does not keep its data with its tasks.")
BESIDE = "swarm.volumes.beside"
ON_HOST = "node.hostname=="


@dataclass(frozen=True)
class User:
    """A service as a user of local data. `volumes` are names, which may hold templates."""

    name: str
    volumes: tuple[str, ...]
    mode: str
    replicas: int
    label: str
    constraints: frozenset[str]
    stays: bool  # it needs a fixed host unless its volumes are managed
    tied: bool  # it has local data or devices that the cluster cannot move
    external: frozenset[str]  # its volumes that the project does not define
    has_data_folder: bool
    fixed_host: str = ""  # in its present spec

    @classmethod
    def from_service(
        cls, name: str, full_name: str, params: Json, step: Step, current: ServiceSpec | None = None
    ) -> User:
        """Read a translated service. `current` is its present spec."""
        return cls(
            name=name,
            volumes=tuple(SERVICE_NAME.sub(full_name, source) for source in step["volumes"]),
            mode=params["mode"],
            replicas=params.get("replicas") or 1,
            label=params["labels"].get(LABEL, ""),
            constraints=frozenset(text.replace(" ", "") for text in params["placement"]["constraints"] or ()),
            stays=step["stays"],
            tied=step["tied"],
            external=frozenset(step["external"]),
            has_data_folder=any(map(is_data, params["mounts"])),
            fixed_host=read_fixed_host(current),
        )

    @property
    def names(self) -> set[str]:
        """Return the volumes of all its slots."""
        return expand_slots(self.volumes, self.replicas)

    @property
    def is_only_writer(self) -> bool:
        """Return whether no two of its tasks have the same volume."""
        return self.replicas == 1 or all(SLOT.search(name) for name in self.volumes)

    @property
    def may_be_managed(self) -> bool:
        """Return whether the cluster accepts a label for it."""
        names = [SLOT.sub("", name) for name in self.volumes] if self.mode == "replicated" else self.volumes
        has_fixed_names = not any("{{" in name for name in names)
        return bool(self.volumes) and has_fixed_names and self.mode.startswith("replicated") and self.label != LOCAL

    @property
    def suits_default(self) -> bool:
        """Return whether it is a reason to manage its group's volumes."""
        return self.may_be_managed and (self.has_data_folder or (self.mode == "replicated" and self.is_only_writer))


@dataclass
class Decision:
    """By service: the label to add, and whether it gets a fixed host. That is the owner of its volumes, or else ""."""

    labels: dict[str, str] = field(default_factory=dict)
    pinned: dict[str, str] = field(default_factory=dict)
    warnings: list[Finding] = field(default_factory=list)

    def manages_volumes(self, user: User) -> bool:
        """Return whether the service's volumes will be managed."""
        return user.name in self.labels or user.label in (MANAGED, SHARED)

    def select_services(self, services: Container[str]) -> Decision:
        """Return the decision for these services alone."""
        labels = {name: label for name, label in self.labels.items() if name in services}
        return Decision(labels, {name: host for name, host in self.pinned.items() if name in services}, self.warnings)


def decide_storage(users: list[User], owners: dict[str, str] | None) -> Decision:
    """Decide which services get managed volumes or a fixed host.

    `owners` has the hostname, or "", of each managed volume. It is None if the cluster cannot manage volumes."""
    decision = Decision()
    for group in _group_users(users):
        known = [owners[name] for user in group for name in sorted(user.names) if owners and name in owners]
        is_asked = any(user.label in (MANAGED, SHARED) for user in group)
        is_managed = owners is not None and (is_asked or bool(known) or _takes_default(group, decision.warnings))
        if is_managed:
            unlabelled = [user for user in group if user.may_be_managed and not user.label]
            decision.labels.update({user.name: MANAGED if user.is_only_writer else SHARED for user in unlabelled})
        owner = next(filter(None, known), "")
        is_held = not is_asked and _is_held_by_external(group, owners or {}, owner)
        if not is_managed or is_held or any(user.tied for user in group):
            decision.pinned.update({user.name: owner for user in group if user.stays})
    return decision


def _is_held_by_external(group: list[User], owners: dict[str, str], owner: str) -> bool:
    """Return whether external volumes give the group a fixed host. Until one is managed, only the hosts know whether
    it is a plain volume. A fixed host that is still right stays, because its removal could restart tasks."""
    external = {name for user in group for name in user.external}
    can_follow = all(map(owners.get, external)) and all(user.may_be_managed for user in group)
    is_fixed = any(user.stays and user.fixed_host == owner for user in group)
    return bool(external) and (is_fixed or not can_follow)


def add_kept_folders(
    users: list[User], folders: dict[str, Folders], owners: dict[str, str] | None, level: int
) -> tuple[list[User], dict[str, Folders], list[Finding]]:
    """Choose the services whose folders get volumes. Returns all users with those volumes, the folders of the chosen
    ones, and a warning for each other one. Only a managed volume can take over the data of a running task."""
    plain = decide_storage(users, owners)
    candidates = [user for user in users if folders[user.name].paths]
    obstacles = {user.name: folders[user.name].find_obstacle(level, plain.manages_volumes(user)) for user in candidates}

    def extend_users() -> list[User]:
        names = {name: folders[name].names for name, obstacle in obstacles.items() if not obstacle}
        return [replace(user, volumes=(*user.volumes, *names.get(user.name, ()))) for user in users]

    with_folders = decide_storage(extend_users(), owners)
    for user in (user for user in candidates if not obstacles[user.name] and not with_folders.manages_volumes(user)):
        obstacles[user.name] = "its volumes are not managed; mount a named volume there"
    keeping = {name: folders[name] for name, obstacle in obstacles.items() if not obstacle}
    warnings = [Finding(UNMANAGED, name, folders[name].format_warning(it)) for name, it in obstacles.items() if it]
    return extend_users(), keeping, warnings


def read_fixed_host(spec: ServiceSpec | None) -> str:
    """Return the fixed host in a service's spec; "" if it has none."""
    return find_named_host(constraints_of(spec))


def find_named_host(constraints: list[str] | None) -> str:
    """Return the host that constraints ask for by its name; "" if they do not."""
    for constraint in constraints or []:
        if constraint.replace(" ", "").startswith(ON_HOST):
            return constraint.partition("==")[2].strip()
    return ""


def plan_adoptions(users: list[User], specs: dict[str, ServiceSpec], owners: dict[str, str]) -> dict[str, str]:
    """Return the host of each volume without an owner that these services have used on one fixed host.

    `specs` are their present specs. The cluster would wait for a choice if other hosts had volumes of the same name."""
    hosts: dict[str, set[str]] = {}
    for user in (user for user in users if user.name in specs):
        spec = specs[user.name]
        sources = {SERVICE_NAME.sub(spec["Name"], mount.get("Source", "")) for mount in list_mounts(spec)}
        for name in replace(user, volumes=tuple(sources.intersection(user.volumes))).names:
            hosts.setdefault(name, set()).add(read_fixed_host(spec))
    only_hosts = {name: min(found) for name, found in hosts.items() if len(found) == 1}
    return {name: host for name, host in only_hosts.items() if host and not owners.get(name)}


def list_companions(users: list[User], owners: dict[str, str]) -> dict[str, str]:
    """Return the label BESIDE for each service that may create a volume, and mounts only a part of its group's."""
    found = {}
    plain_users = [replace(user, volumes=tuple(it for it in user.volumes if "{{" not in it)) for user in users]
    for group in _group_users(plain_users):
        names = {name for user in group for name in user.names}
        for user in group:
            if names != user.names and not all(map(owners.get, user.names)):
                found[user.name] = ",".join(sorted(names - user.names))
    return found


def _takes_default(group: list[User], warnings: list[Finding]) -> bool:
    """Return whether the group's volumes become managed without being asked for."""
    if not any(user.suits_default for user in group) or any(user.label == LOCAL for user in group):
        return False
    spread = [it.name for it in group if not it.may_be_managed or (it.constraints and not it.is_only_writer)]
    if spread:
        reason = f"{', '.join(spread)} may use another volume on each host"
    elif len({user.constraints for user in group}) > 1:
        reason = "these services have different placement constraints"
    else:
        return True
    fact = f"the volumes of {', '.join(user.name for user in group)} are not managed, because {reason}"
    remedy = f"To decide it yourself, set the label {LABEL} to {MANAGED} or {LOCAL}."
    warnings += [Finding(UNMANAGED, user.name, fact, remedy) for user in group]
    return False


def _group_users(users: list[User]) -> list[list[User]]:
    """Group the services that share volumes, directly or through others."""
    groups: list[tuple[set[str], list[User]]] = []
    for user in users:
        names, members = user.names, [user]
        for other in [group for group in groups if group[0] & names]:
            groups.remove(other)
            names, members = names | other[0], [*other[1], *members]
        groups.append((names, members))
    return [members for _names, members in groups]
