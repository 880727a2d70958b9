"""Decides how each service of a Compose project keeps its data: by managed volumes, by a fixed host, or both. No I/O.

Services that share a volume form a group, and the decision is the group's. Otherwise the first service to start would
take the volume to a host where the others may not run, or an unlabelled one would make copies of it on other hosts.
"""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, field, replace

from ...api.answers import Json
from ...api.parts import constraints_of, labels_of
from ...api.schema import ServiceSpec
from ...resources.volumes import LABEL, LOCAL, MANAGED, SHARED
from ...rules.findings import Finding, Kind, Severity
from ..desired import Desired, Step
from ..state import SERVICE_NAME, SLOT, State, expand_slots, list_mounts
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
    writes: bool  # to one of its named volumes
    per_host: int  # how many of its tasks fit on one host; 0 for any number
    current: ServiceSpec | None = None
    nodes: frozenset[str] = frozenset()  # where its tasks run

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
            writes=any(it.get("source") in step["volumes"] and not it.get("readonly") for it in params["mounts"]),
            per_host=1 if _binds_host_port(params) else params["placement"]["replicas_max_per_node"] or 0,
            current=current,
        )

    @property
    def fixed_host(self) -> str:
        """Return the fixed host in its present spec, or ""."""
        return read_fixed_host(self.current)

    @property
    def named_host(self) -> str:
        """Return the host that its own constraints name, or ""."""
        return find_named_host(sorted(self.constraints))

    @property
    def common_volumes(self) -> set[str]:
        """Return the volumes that all its tasks have in common."""
        return {name for name in self.volumes if not SLOT.search(name)}

    @property
    def is_settled_job(self) -> bool:
        """Return whether it is a job that was deployed with a fixed host and no label. A change would run it again."""
        is_unlabelled = not self.label and LABEL not in labels_of(self.current or {})
        return self.mode.endswith("-job") and self.stays and bool(self.fixed_host) and is_unlabelled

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
        has_own_volumes = self.mode == "replicated" and self.is_only_writer
        return self.may_be_managed and (has_own_volumes or self.has_data_folder or self.writes)


def _binds_host_port(params: Json) -> bool:
    return any(port["mode"] == "host" and port["published_port"] for port in params["publish"])


def read_users(desired: Desired, state: State) -> list[User]:
    """Return the project's services with what is deployed of them."""
    users = []
    for short, step in desired.steps.items():
        service, spec = state.find_service(short), state.find_spec(short)
        user = User.from_service(short, desired.to_full_name(short), desired.services[short], step, spec)
        tasks = [task for task in state.running_tasks if service and task["ServiceID"] == service["ID"]]
        users.append(replace(user, nodes=frozenset(task.get("NodeID", "") for task in tasks)))
    return users


@dataclass
class Decision:
    """By service: the label to add, and whether it gets a fixed host. That is the owner of its volumes, or else "".
    `constraints` are those that it takes from the services with which it shares volumes."""

    labels: dict[str, str] = field(default_factory=dict)
    pinned: dict[str, str] = field(default_factory=dict)
    warnings: list[Finding] = field(default_factory=list)
    constraints: dict[str, list[str]] = field(default_factory=dict)

    def manages_volumes(self, user: User) -> bool:
        """Return whether the service's volumes will be managed."""
        return user.name in self.labels or user.label in (MANAGED, SHARED)

    def select_services(self, services: Container[str]) -> Decision:
        """Return the decision for these services alone."""
        labels = {name: label for name, label in self.labels.items() if name in services}
        pinned = {name: host for name, host in self.pinned.items() if name in services}
        constraints = {name: added for name, added in self.constraints.items() if name in services}
        findings = [it if it.subject in services else it.to_warning() for it in self.warnings]
        return Decision(labels, pinned, findings, constraints)


def decide_storage(users: list[User], owners: dict[str, str]) -> Decision:
    """Decide which services get managed volumes or a fixed host.

    `owners` has the hostname, or "", of each managed volume."""
    decision = Decision()
    for group in _group_users(users):
        known = [owners[name] for user in group for name in sorted(user.names) if name in owners]
        is_asked = any(user.label in (MANAGED, SHARED) for user in group)
        is_managed = is_asked or bool(known) or _takes_default(group, decision.warnings)
        owner = next(filter(None, known), "")
        if is_managed:
            unlabelled = [user for user in group if user.may_be_managed and not user.label and not user.is_settled_job]
            decision.labels.update({user.name: MANAGED if user.is_only_writer else SHARED for user in unlabelled})
            decision.constraints.update(_share_constraints(group, has_owner=bool(owner)))
        decision.pinned.update({user.name: owner for user in group if user.is_settled_job})
        is_held = not is_asked and _is_held_by_external(group, owners, owner)
        if not is_managed or is_held or any(user.tied for user in group):
            decision.pinned.update({user.name: owner for user in group if user.stays})
    return decision


def _share_constraints(group: list[User], has_owner: bool) -> dict[str, list[str]]:
    """Return the constraints that each service takes from the others. The first task chooses the host of a new volume,
    which must suit them all. A service keeps what it has taken, or the next deployment would change it."""
    followers = [user for user in group if user.may_be_managed]
    of_all = {text for user in followers for text in user.constraints}
    shared = {}
    for user in followers:
        missing = of_all - user.constraints
        if has_owner or user.current is not None:
            missing &= set(constraints_of(user.current))
        if missing:
            shared[user.name] = sorted(missing)
    return shared


def _is_held_by_external(group: list[User], owners: dict[str, str], owner: str) -> bool:
    """Return whether external volumes give the group a fixed host. Until one is managed, only the hosts know whether
    it is a plain volume. A fixed host that is still right stays, because its removal could restart tasks."""
    external = {name for user in group for name in user.external}
    can_follow = all(map(owners.get, external)) and all(user.may_be_managed for user in group)
    is_fixed = any(user.stays and user.fixed_host == owner for user in group)
    return bool(external) and (is_fixed or not can_follow)


def add_kept_folders(
    users: list[User], folders: dict[str, Folders], owners: dict[str, str]
) -> tuple[list[User], dict[str, Folders], list[Finding]]:
    """Choose the services whose folders get volumes. Returns all users with those volumes, the folders of the chosen
    ones, and a warning for each other one. Only a managed volume can take over the data of a running task."""
    candidates = [user for user in users if folders[user.name].paths]
    obstacles = {user.name: folders[user.name].find_obstacle() for user in candidates}
    replicated = [user for user in candidates if not folders[user.name].is_per_node]

    def extend_users() -> list[User]:
        names = {user.name: folders[user.name].names for user in replicated if not obstacles[user.name]}
        return [replace(user, volumes=(*user.volumes, *names.get(user.name, ()))) for user in users]

    with_folders = decide_storage(extend_users(), owners)
    for user in (user for user in replicated if not obstacles[user.name] and not with_folders.manages_volumes(user)):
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


def _takes_default(group: list[User], findings: list[Finding]) -> bool:
    """Return whether the group's volumes become managed without being asked for. If they cannot, a writer without a
    fixed host could start on other data, and its user must choose."""
    if not any(user.suits_default for user in group) or any(user.label == LOCAL for user in group):
        return False
    reason = _find_reason_to_spread(group)
    if not reason:
        return True
    fact = f"the volumes of {', '.join(user.name for user in group)} are not managed, because {reason}"
    for user in (user for user in group if user.may_be_managed):
        if user.writes and not user.stays and not user.named_host:
            remedy = f"Constrain it to one node.hostname, or label it `{LABEL}: {LOCAL}` for a volume on each host."
            loss = f"{fact}. So {user.name} would start without its data on another host"
            findings.append(Finding(UNMANAGED, user.name, loss, remedy, Severity.ERROR))
        elif len(group) > 1:
            remedy = f"To decide it yourself, set the label {LABEL} to {MANAGED} or {LOCAL}."
            findings.append(Finding(UNMANAGED, user.name, fact, remedy))
    return False


def _find_reason_to_spread(group: list[User]) -> str:
    """Return why the tasks that share the group's volumes cannot all run on one host; "" if they can."""
    if spread := [user.name for user in group if not user.may_be_managed]:
        return f"{', '.join(spread)} may use another volume on each host"
    if crowded := [user.name for user in group if user.common_volumes and 0 < user.per_host < user.replicas]:
        return f"the replicas of {', '.join(crowded)} do not fit on one host"
    if len({user.named_host for user in group} - {""}) > 1:
        return "their placement constraints name different hosts"
    nodes = {node for user in group if user.common_volumes & _list_sources(user.current) for node in user.nodes}
    return "several hosts use volumes of the same name" if len(nodes) > 1 else ""


def _list_sources(spec: ServiceSpec | None) -> set[str]:
    return {mount.get("Source", "") for mount in list_mounts(spec)}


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
