"""What the rule of managed volumes demands of the specs of services and the cluster, and of a node's removal."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.predicates import mode_of
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument, concerning, refusing
from swarm_agent.model.objects import Node
from swarm_agent.model.service.extensions import follows_compose, read_duration
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import Mount, ServiceSpec
from swarm_agent.model.volume.kept_folders import covers, is_kept, kept_mounts
from swarm_agent.model.volume.volume_labels import (
    ABANDON,
    KEEP_OLD,
    LABEL,
    LOCAL,
    MANAGED,
    REPLICATED,
    SHARED,
    count_at_once,
    is_managed,
    is_per_slot,
    list_common_mounts,
    local_mounts,
    name_of,
    says_replicated,
)
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.folders import SCRATCH, clean_path
from swarm_client.rules.programs import recognise_program, select_data_targets

from . import levels
from .volume_defaults import list_sharers


def for_rollback(old: ServiceSpec, new: ServiceSpec) -> ServiceSpec:
    """Return the old spec as one whose tasks can run on the volumes that the new one makes managed."""
    if not is_managed(new.labels):
        return old
    old = _with_kept_folders(old, new)
    sources = {mount.source for mount in local_mounts(new.task_template)}
    if LABEL not in old.labels and any(mount.source in sources for mount in list_common_mounts(old)):
        return replace(old, labels={**old.labels, LABEL: SHARED})  # or all its replicas but one would wait
    return old


def _with_kept_folders(old: ServiceSpec, new: ServiceSpec) -> ServiceSpec:
    """The old spec with the folders that the new one begins to keep. Their data leaves the anonymous volumes, so a
    rollback without these mounts would start on empty folders."""
    template, container = old.task_template, old.task_template.container_spec
    added = [mount for mount in kept_mounts(new.task_template) if not covers(template, mount.target)]
    if not added or container is None:
        return old
    folders = {clean_path(mount.target) for mount in added}
    mounts = [*(mount for mount in container.mounts if clean_path(mount.target) not in folders), *added]
    template = replace(template, container_spec=replace(container, mounts=mounts))
    is_alone = not list_common_mounts(replace(old, task_template=template))
    labels = old.labels if is_managed(old.labels) else {**old.labels, LABEL: MANAGED if is_alone else SHARED}
    return replace(old, task_template=template, labels=labels)


@concerning("Labels")
def check_service(view: Reader, spec: ServiceSpec) -> None:
    """Raise InvalidArgument if the service's volumes cannot have one owner and one writer."""
    value = spec.labels.get(LABEL, LOCAL)
    if value not in (MANAGED, SHARED, LOCAL):
        raise InvalidArgument(f"label {LABEL}: {value!r} is not one of {MANAGED}, {SHARED}, {LOCAL}")
    for word in (word.strip() for word in spec.labels.get(SCRATCH, "all").split(",")):
        if word != "all" and not word.startswith("/"):
            raise InvalidArgument(f"label {SCRATCH}: {word!r} is neither all nor an absolute path in the container")
    if value != LOCAL:
        _check_names(spec)
    if value != SHARED and count_at_once(spec) > 1:
        _check_writers(view, spec)
    if value == MANAGED and not follows_compose(spec.labels):  # a deployment has its own check
        _check_second_database(view, spec)
    if REPLICATED in spec.labels:
        _check_replicated(spec)


def _check_replicated(spec: ServiceSpec) -> None:
    if spec.labels[REPLICATED] not in ("true", "false"):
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


def _check_writers(view: Reader, spec: ServiceSpec) -> None:
    for mount in list_common_mounts(spec):
        name = name_of(mount, spec.name, 1)
        has_owner = any(volume.node_id and not _is_released(volume) for volume in view.find(Volume, volume=name))
        is_asked = any(is_managed(user.labels) for user in (spec, *list_sharers(view, spec, name)))
        if has_owner or is_asked:
            raise InvalidArgument(
                f"{count_at_once(spec)} tasks would write to the managed volume {name} at once, which destroys a "
                f"database; put {{{{.Task.Slot}}}} in its name to give each its own, or label the service "
                f"{LABEL}={SHARED}; for a volume on each host, as in Swarm, label all its services {LABEL}={LOCAL}"
            )


def _check_second_database(view: Reader, spec: ServiceSpec) -> None:
    """Refuse a database on the files of one that runs, as after a rename in a stack file. The volume would bring both
    to one host. A service with another command, such as a dump, is no second server."""
    for mount in _list_database_mounts(spec):
        name = name_of(mount, spec.name, 1)
        for other in list_sharers(view, spec, name):
            folders = {(name_of(it, other.name, 1), clean_path(it.target)) for it in _list_database_mounts(other)}
            if (name, clean_path(mount.target)) in folders and _read_command(other) == _read_command(spec):
                raise InvalidArgument(
                    f"the databases {spec.name} and {other.name} would both write to volume {name}; after a rename, "
                    f"remove {other.name} first, as --prune does; for a volume on each host, label both {LABEL}={LOCAL}"
                )


def _list_database_mounts(spec: ServiceSpec) -> list[Mount]:
    """Return the volumes with the data of a service that has replicas of a well-known database."""
    written = [mount for mount in local_mounts(spec.task_template) if not mount.read_only]
    program = recognise_program(spec.labels, [spec.task_template.container.image])
    has_replicas = spec.mode.replicated is not None and count_at_once(spec) > 0
    if not has_replicas or program is None or not program.is_database:
        return []
    targets = select_data_targets(program, [mount.target for mount in written])
    return [mount for mount in written if mount.target in targets]


def _read_command(spec: ServiceSpec) -> list[str]:
    return [*spec.task_template.container.command, *spec.task_template.container.args]


def _is_released(volume: Volume) -> bool:
    return volume.state is VolumeState.RELEASING


def release_local_volumes(tx: Tx, spec: ServiceSpec, old: ServiceSpec) -> None:
    """Stop managing the volumes of a service that gets the label LOCAL, if all their other users have it too. The data
    stays. A Compose project keeps its volumes, because LOCAL gives its services a fixed host."""
    if spec.labels.get(LABEL) != LOCAL or old.labels.get(LABEL) == LOCAL or follows_compose(spec.labels):
        return
    slots = range(1, max(count_at_once(old), 1) + 1)
    mounts = [mount for mount in local_mounts(old.task_template) if not is_kept(mount)]
    for name in sorted({name_of(mount, old.name, slot) for mount in mounts for slot in slots}):
        for volume in tx.find(Volume, volume=name):
            is_idle = volume.state is VolumeState.READY and volume.move is None
            is_own = stack_in(volume.labels) == stack_in(spec.labels)
            if is_idle and is_own and all(user.labels.get(LABEL) == LOCAL for user in list_sharers(tx, spec, name)):
                tx.update(replace(volume, state=VolumeState.RELEASING, hold="", stranded=""))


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
            remedy=f"move or recover them with swarm volume, "
            f"or give up their data with: swarm docker node update --label-add {LABEL}={ABANDON} {node.id}",
        )
