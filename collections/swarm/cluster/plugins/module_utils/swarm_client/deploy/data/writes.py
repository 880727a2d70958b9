"""Keeps a command from dropping what tasks have written to their copies of content. No I/O."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Iterator, Mapping

from ...api.parts import replicas_of, spec_of, template_of
from ...api.schema import Mount, Service, Task, TaskSpec
from ...rules.findings import Finding, Kind, Severity
from ...rules.folders import SCRATCH, is_in_scratch, is_inside
from ..changes import DeclareService, Plan
from ..state import State, list_mounts
from .kept_folders import FOLDER
from .project_folders import CONTENT, MERGED, read_mount_labels

WRITES = Kind(
    "writes", Severity.CONSENT, "the service", "Tasks would lose files that they have written.", flag="drop_writes"
)


def list_task_mounts(template: TaskSpec | None) -> list[Mount]:
    """Return the mounts in a task's `Spec`, which is its service's `TaskTemplate`."""
    return list_mounts({"TaskTemplate": template or {}})


def list_writable_content(template: TaskSpec | None) -> list[Mount]:
    """Return the writable mounts of content."""
    return [it for it in list_task_mounts(template) if it.get("Type") == CONTENT and not it.get("ReadOnly")]


def _ends_tasks(change: DeclareService) -> bool:
    old, new = spec_of(change.current), change.spec
    is_smaller = (replicas_of(new) or 0) < (replicas_of(old) or 0)
    return is_smaller or template_of(old) != template_of(new) or old.get("EndpointSpec") != new.get("EndpointSpec")


def check_writes(state: State, plan: Plan) -> Iterator[Finding]:
    """Say for each service which of the state's `written` files the plan would drop, and how to keep them."""
    ending = plan.removed_services.keys() | {it.name for it in plan.services.values() if _ends_tasks(it)}
    takeovers = {state.to_full_name(it.donor.service) for it in state.volume_files.values() if it.donor}
    for name in sorted(ending & state.services.keys()) if state.written else ():
        if text := describe_loss(name, state.list_tasks(state.services[name]), state.written, name in takeovers):
            yield Finding(WRITES, state.to_short_name(name), text)


def describe_loss(service: str, tasks: list[Task], written: Mapping[str, list[str]], has_takeover: bool = False) -> str:
    """Return the message about the files of a service's tasks; "" if they have written none."""
    writers = [task for task in tasks if task["ID"] in written]
    if not writers:
        return ""
    first = written[writers[0]["ID"]][0]
    content = list_writable_content(writers[0]["Spec"])
    targets = [mount["Target"] for mount in content if is_inside(first, mount["Target"])]
    files = "; ".join(f"{', '.join(written[task['ID']])} of task {task['ID']}" for task in writers)
    keeping = f"To keep them, label it `swarm.volumes.{MERGED}: {max(targets, key=len, default='PATH')}` and deploy."
    if writers[1:]:
        keeping += " That keeps the files of only one task."
    return (
        f"service {service} would lose files that it has written, such as {files}. "
        f"{'A new volume takes over the files of only one task.' if has_takeover else keeping} "
        f"`{_format_copy_command(writers[0], first)}` saves one file. If the files are temporary, label the service "
        f"`{SCRATCH}: {posixpath.dirname(first)}`."
    )


def _format_copy_command(task: Task, file: str) -> str:
    return f"swarm docker cp {shlex.quote(task['ID'] + ':' + file)} ."


def _read_container_id(task: Task) -> str:
    return task["Status"].get("ContainerStatus", {}).get("ContainerID") or task["ID"]


def warn_of_lost_writes(services: list[Service], tasks: list[Task]) -> Iterator[str]:
    """Warn about each service with an ended task that wrote to its content, as one that has crashed."""
    for service in services:
        taken_over = [it["Target"] for it in list_mounts(service["Spec"]) if FOLDER in read_mount_labels(it)]
        scratch = ",".join([service["Spec"]["Labels"].get(SCRATCH, ""), *taken_over])
        ended = [it for it in tasks if it["ServiceID"] == service["ID"] and it["Status"]["State"] != "running"]
        last = {_read_container_id(it): it["ID"] for it in sorted(tasks, key=lambda it: it["CreatedAt"])}
        ended = [it for it in ended if last[_read_container_id(it)] == it["ID"]]  # else a later task has the files
        for task in sorted(ended, key=lambda it: -it["Version"]["Index"]):
            written = task["Status"].get("Written", [])
            if files := [path for path in written if not is_in_scratch({SCRATCH: scratch}, path)]:
                yield (
                    f"an ended task of service {service['Spec']['Name']} wrote files that no other task has, such as "
                    f"{', '.join(files)}. While the task is in the service's history, "
                    f"`{_format_copy_command(task, files[0])}` "
                    f"saves one file."
                )
                break
