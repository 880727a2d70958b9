"""Lists the writable data of services that no backup saves. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from swarm_agent.access import previews
from swarm_agent.access.ownership import VolumeNames
from swarm_agent.manager.control import default_plans
from swarm_agent.manager.control.folder_plans import read_bound_path
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.project_backups import UnprotectedData
from swarm_agent.model.objects import Service
from swarm_agent.model.service.runs import is_run, stack_in
from swarm_agent.model.specs import Mount
from swarm_agent.model.volume.volume_labels import is_on_every_host, local_mounts
from swarm_agent.store.view import Reader

from .projects import Uses

OFF = "backups are off"


def list_unprotected(view: Reader, uses: Uses, stack: str | None = None) -> list[UnprotectedData]:
    """Return the data of one stack, or of all services."""
    saved = {use.folder.volume or use.folder.path if use.folder else name for name, use in uses.items()}
    services = sorted(view.all(Service), key=lambda it: it.spec.name)
    own = (
        it for it in services if stack in (None, stack_in(it.spec.labels)) and it.spec.task_template.container.mounts
    )
    lasting = (service for service in own if not is_run(service) and not previews.find_owner(view, service))
    return [data for service in lasting for data in _list_of_service(view, service, saved)]


def _list_of_service(view: Reader, service: Service, saved: set[str]) -> Iterator[UnprotectedData]:
    spec = service.spec
    for mount in (it for it in spec.task_template.container.mounts if not it.read_only):
        if mount.type == "bind":
            is_saved = is_on_every_host(mount.source) or mount.source.rstrip("/") in saved
        else:
            is_saved = mount.type != "volume" or any(map(VolumeNames.of(mount, spec.name).has, saved))
        if not is_saved and not _is_in_memory(mount):
            reason, remedy = _explain(view, service, mount)
            yield UnprotectedData(stack_in(spec.labels), spec.name, mount.target, mount.source, reason, remedy)


def _is_in_memory(mount: Mount) -> bool:
    driver = mount.volume_options.driver_config if mount.volume_options is not None else None
    return driver is not None and driver.options.get("type") == "tmpfs"


def _explain(view: Reader, service: Service, mount: Mount) -> tuple[str, str]:
    labels = service.spec.labels
    if not mount.source:
        return "an anonymous volume", "give the volume a name"
    if mount not in local_mounts(service.spec.task_template) and not read_bound_path(mount):
        return "a driver keeps it outside the hosts", ""
    if default_plans.find_setting(view) is None and not backup_labels.names_repository(labels):
        return OFF, "run swarm backup on"
    if backup_labels.declines_default(labels) and not backup_labels.names_repository(labels):
        return f"the label {backup_labels.DEFAULT} is false", "remove that label"
    plan = backup_labels.plan_of({backup_labels.REPOSITORY: "cluster", backup_labels.PASSWORD: "-"} | labels)
    if mount.type == "bind" and (plan is None or not plan.lists_path(mount.target)):
        return "a path of the host", f"add {mount.target} to the label {backup_labels.PATHS}"
    if mount.type == "volume" and plan is not None and plan.targets and mount.target not in plan.targets:
        return f"the label {backup_labels.VOLUMES} leaves it out", f"add {mount.target} to that label"
    return "no task has used it yet, another service's labels leave it out, or the hosts define it with options", ""
