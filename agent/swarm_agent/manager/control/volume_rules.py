"""What the rule of managed volumes demands of the specs of services and the cluster, and of a node's removal."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.predicates import mode_of
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument, concerning, refusing
from swarm_agent.model.levels import V0_5
from swarm_agent.model.objects import Node
from swarm_agent.model.service.extensions import read_duration
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.volume.kept_folders import covers, kept_mounts
from swarm_agent.model.volume.volume_labels import (
    ABANDON,
    KEEP_OLD,
    LABEL,
    LOCAL,
    MANAGED,
    REPLICATED,
    SHARED,
    is_managed,
    is_per_slot,
    local_mounts,
    name_of,
    says_replicated,
    suits_default,
)
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader
from swarm_client.rules.folders import SCRATCH, clean_path

from . import levels


def with_default(view: Reader, spec: ServiceSpec, old: ServiceSpec | None = None) -> ServiceSpec:
    """The spec with the cluster's default label. An update keeps it, because the client's file does not have it."""
    if LABEL in spec.labels or view.cluster_labels().get(LABEL) != MANAGED:
        return spec
    if old is None:
        applies = suits_default(spec) and levels.current(view) >= V0_5
    else:
        applies = old.labels.get(LABEL) == MANAGED and bool(local_mounts(spec.task_template))
    return replace(spec, labels={**spec.labels, LABEL: MANAGED}) if applies else spec


def for_rollback(old: ServiceSpec, new: ServiceSpec) -> ServiceSpec:
    """The old spec with the folders that the new one begins to keep. Their data leaves the anonymous volumes, so a
    rollback without these mounts would start on empty folders."""
    template, container = old.task_template, old.task_template.container_spec
    added = [mount for mount in kept_mounts(new.task_template) if not covers(template, mount.target)]
    if not added or container is None or not is_managed(new.labels):
        return old
    folders = {clean_path(mount.target) for mount in added}
    mounts = [*(mount for mount in container.mounts if clean_path(mount.target) not in folders), *added]
    template = replace(template, container_spec=replace(container, mounts=mounts))
    is_alone = _at_once(old) <= 1 or all(it.read_only or is_per_slot(it) for it in local_mounts(template))
    labels = old.labels if is_managed(old.labels) else {**old.labels, LABEL: MANAGED if is_alone else SHARED}
    return replace(old, task_template=template, labels=labels)


@concerning("Labels")
def check_service(view: Reader, spec: ServiceSpec) -> None:
    """Raise InvalidArgument if the service's volumes cannot have one owner and one writer, and FailedPrecondition
    below the feature level."""
    value = spec.labels.get(LABEL, LOCAL)
    if value not in (MANAGED, SHARED, LOCAL):
        raise InvalidArgument(f"label {LABEL}: {value!r} is not one of {MANAGED}, {SHARED}, {LOCAL}")
    for word in (word.strip() for word in spec.labels.get(SCRATCH, "all").split(",")):
        if word != "all" and not word.startswith("/"):
            raise InvalidArgument(f"label {SCRATCH}: {word!r} is neither all nor an absolute path in the container")
    if is_managed(spec.labels):
        levels.require(view, V0_5, "a managed volume")
        _check_names(spec)
    if value != SHARED and _at_once(spec) > 1:
        _check_writers(view, spec)
    _check_replicated(spec)


def _check_replicated(spec: ServiceSpec) -> None:
    if spec.labels.get(REPLICATED, "false") not in ("true", "false"):
        raise InvalidArgument(f"label {REPLICATED}: {spec.labels[REPLICATED]!r} is neither true nor false")
    has_own_volumes = is_managed(spec.labels) and any(map(is_per_slot, local_mounts(spec.task_template)))
    if says_replicated(spec.labels) and not has_own_volumes:
        raise InvalidArgument(
            f"label {REPLICATED} has no effect without a managed volume for each slot; put {{{{.Task.Slot}}}} in the "
            f"volume's name, and label the service {LABEL}={MANAGED}"
        )


def _check_names(spec: ServiceSpec) -> None:
    mode = mode_of(spec)
    if mode.is_per_node:
        raise InvalidArgument(
            f"label {LABEL}: the tasks of a global service never change their node, and each has its own volumes; "
            "remove the label"
        )
    for mount in local_mounts(spec.task_template):
        if not name_of(mount, spec.name, 0 if mode.is_job else 1):
            allowed = "{{.Service.Name}}" if mode.is_job else "{{.Service.Name}} and {{.Task.Slot}}"
            raise InvalidArgument(
                f"volume {mount.source} cannot be managed: its name must be a valid volume name that is the same on "
                f"every node, with no templates but {allowed}"
            )


def _at_once(spec: ServiceSpec) -> int:
    """How many tasks of the service may run at once on one node."""
    if spec.mode.replicated_job is not None:
        job = spec.mode.replicated_job
        return min(job.max_concurrent or 1, job.total_completions or job.max_concurrent or 1)
    return (spec.mode.replicated.replicas or 0) if spec.mode.replicated is not None else 1


def _check_writers(view: Reader, spec: ServiceSpec) -> None:
    for mount in local_mounts(spec.task_template):
        name = name_of(mount, spec.name, 1)
        has_owner = any(volume.node_id for volume in view.find(Volume, volume=name))
        if not mount.read_only and not is_per_slot(mount) and (is_managed(spec.labels) or has_owner):
            raise InvalidArgument(
                f"{_at_once(spec)} tasks would write to the managed volume {name} at once, which destroys a database; "
                f"put {{{{.Task.Slot}}}} in its name to give each its own, or label the service {LABEL}={SHARED}"
            )


def check_cluster(labels: Mapping[str, str]) -> None:
    """Raise InvalidArgument for a malformed setting."""
    if labels.get(LABEL, LOCAL) not in (MANAGED, LOCAL):
        raise InvalidArgument(f"label {LABEL}: {labels[LABEL]!r} is neither {MANAGED} nor {LOCAL}")
    with refusing(f"label {KEEP_OLD}: "):
        read_duration(labels.get(KEEP_OLD, "0"))


def check_removal(view: Reader, node: Node) -> None:
    """Raise FailedPrecondition if the node owns volumes, unless its label consents to their loss."""
    owned = [volume for volume in view.find(Volume, node_id=node.id) if volume.node_id == node.id]
    names = sorted(volume.name for volume in owned if not previews.find_owner(view, volume))
    if names and node.spec.labels.get(LABEL) != ABANDON:
        raise FailedPrecondition(
            f"node {node.display_name} owns the managed volumes {levels.format_names(names)}",
            remedy=f"move, recover or remove them with swarm volume, "
            f"or give up their data with: swarm docker node update --label-add {LABEL}={ABANDON} {node.id}",
        )
