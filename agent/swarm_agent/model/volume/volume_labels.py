"""The labels of volumes, and which volumes a task uses."""

from __future__ import annotations

import re
from collections.abc import Mapping

from swarm_agent.model.objects import Task
from swarm_agent.model.specs import Mount, ServiceSpec, TaskSpec
from swarm_agent.model.times import SECOND

LABEL = "swarm.volumes"
"""On a service: MANAGED, SHARED or LOCAL. On the cluster: LOCAL turns the default off (control/volume_defaults.py).
On a node: ABANDON consents to its removal although it owns volumes."""

MANAGED = "managed"
SHARED = "shared"  # managed, and several replicas may write to one volume
LOCAL = "local"  # no default applies
ABANDON = "abandon"

REPLICATED = "swarm.volumes.replicated"
"""On a service: "true" says that its slots copy their data to each other. The cluster cannot see that."""

BESIDE = "swarm.volumes.beside"
"""On a service: volumes that other services will mount together with its own, separated by commas. A deployment creates
its services one after the other, so the cluster does not know these yet."""

KEEP_OLD = "swarm.volumes.keep_old"
"""On the cluster: how long the source of a move keeps its copy."""
KEEP_OLD_DEFAULT = 7 * 24 * 3600 * SECOND

NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}")
"""The engine's rule for the names of volumes. Case matters."""

MAX_REPORTED = 2000
"""Entries in each list of a report. A host with more lists those with a marker or a survey first."""


# --- which volumes a task uses ---------------------------------------------------------------------------------------

_SLOT = re.compile(r"\{\{\s*\.Task\.Slot\s*\}\}")
_SERVICE = re.compile(r"\{\{\s*\.Service\.Name\s*\}\}")
_ON_EVERY_HOST = ("/dev/", "/proc/", "/run/", "/sys/", "/tmp/", "/var/run/", "/etc/localtime/", "/etc/timezone/")


def is_on_every_host(path: str) -> bool:
    """Return whether a host's path belongs to its system, and so holds no service's data."""
    return f"{path}/".startswith(_ON_EVERY_HOST)


def is_managed(labels: Mapping[str, str]) -> bool:
    """Whether a service with these labels asks for managed volumes."""
    return labels.get(LABEL) in (MANAGED, SHARED)


def says_replicated(labels: Mapping[str, str]) -> bool:
    return labels.get(REPLICATED) == "true"


def local_mounts(spec: TaskSpec) -> list[Mount]:
    """The mounts of named volumes on the host's own disk. A driver or driver options (NFS) put the data elsewhere."""
    container = spec.container_spec
    return [it for it in container.mounts if _is_local(it)] if container is not None and container.mounts else []


def _is_local(mount: Mount) -> bool:
    driver = mount.volume_options.driver_config if mount.volume_options is not None else None
    plain = driver is None or (driver.name in ("", "local") and not driver.options)
    return mount.type == "volume" and bool(mount.source) and plain


def is_per_slot(mount: Mount) -> bool:
    return _SLOT.search(mount.source) is not None


def name_of(mount: Mount, service: str, slot: int) -> str:
    """The volume's name in one slot; "" if it depends on more than the service's name and the slot."""
    name = _SERVICE.sub(lambda _: service, mount.source)
    name = _SLOT.sub(str(slot), name) if slot else name
    return name if NAME.fullmatch(name) else ""


def mounts_of(task: Task) -> dict[str, Mount]:
    """The task's volumes that can be managed, by name. Of two mounts of one volume, a writable one counts."""
    if task.spec.container_spec is None or not task.spec.container_spec.mounts:
        return {}
    mounts = sorted(local_mounts(task.spec), key=lambda mount: not mount.read_only)
    return {name: mount for mount in mounts if (name := name_of(mount, task.service_name, task.slot))}


def count_at_once(spec: ServiceSpec) -> int:
    """Return how many tasks of the service may run at once on one node."""
    if spec.mode.replicated_job is not None:
        job = spec.mode.replicated_job
        return min(job.max_concurrent or 1, job.total_completions or job.max_concurrent or 1)
    return (spec.mode.replicated.replicas or 0) if spec.mode.replicated is not None else 1


def list_common_mounts(spec: ServiceSpec) -> list[Mount]:
    """Return the mounts through which several tasks of the service would write to one volume."""
    written = [mount for mount in local_mounts(spec.task_template) if not mount.read_only]
    return [mount for mount in written if not is_per_slot(mount)] if count_at_once(spec) > 1 else []


def may_follow_volumes(spec: ServiceSpec) -> bool:
    """Return whether the service has replicas that could run with the label MANAGED."""
    if spec.mode.replicated is None or spec.mode.replicated.replicas == 0:  # it may get several later
        return False
    has_fixed_names = all(name_of(mount, spec.name, 1) for mount in local_mounts(spec.task_template))
    return has_fixed_names and not list_common_mounts(spec)


def suits_default(spec: ServiceSpec) -> bool:
    """Whether a default makes the service's volumes managed: it writes to some, and each has one writing replica."""
    return any(not mount.read_only for mount in local_mounts(spec.task_template)) and may_follow_volumes(spec)


def find_host_rule(spec: ServiceSpec) -> str:
    """Return the constraint that ties the service to one host, or ""."""
    placement = spec.task_template.placement
    rules = placement.constraints if placement is not None else ()
    return next((it for it in rules if "".join(it.split()).lower().startswith(("node.id==", "node.hostname=="))), "")
