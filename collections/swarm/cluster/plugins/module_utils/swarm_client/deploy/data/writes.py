"""Keeps a command from dropping what tasks have written to their copies of content. No I/O."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Iterator, Mapping

from ...api.answers import Json
from ...resources.patch import read
from ...rules.findings import Finding, Kind, Severity
from ...rules.folders import SCRATCH, is_in_scratch, is_inside
from ..changes import DeclareService, Plan
from ..state import State, list_mounts
from .kept_folders import FOLDER
from .project_folders import CONTENT, MERGED, read_mount_labels

WRITES = Kind(
    "writes", Severity.CONSENT, "the service", "Tasks would lose files that they have written.", flag="drop_writes"
)
_REPLICAS = "Mode.Replicated.Replicas"


def list_running_tasks(state: State) -> list[Json]:
    """Return the stack's tasks that run."""
    return [it for it in state.tasks if it["Status"]["State"] == "running" and it["DesiredState"] == "running"]


def list_task_mounts(template: Json | None) -> list[Json]:
    """Return the mounts in a task's `Spec`, which is its service's `TaskTemplate`."""
    return list_mounts({"TaskTemplate": template})


def list_writable_content(template: Json | None) -> list[Json]:
    """Return the writable mounts of content."""
    return [it for it in list_task_mounts(template) if it.get("Type") == CONTENT and not it.get("ReadOnly")]


def _ends_tasks(change: DeclareService) -> bool:
    old, new = read(change.current, "Spec") or {}, change.spec
    is_smaller = (read(new, _REPLICAS) or 0) < (read(old, _REPLICAS) or 0)
    return is_smaller or any(old.get(part) != new.get(part) for part in ("TaskTemplate", "EndpointSpec"))


def check_writes(state: State, plan: Plan) -> Iterator[Finding]:
    """Say for each service which of the state's `written` files the plan would drop, and how to keep them."""
    ending = plan.removed_services.keys() | {it.name for it in plan.services.values() if _ends_tasks(it)}
    takeovers = {state.to_full_name(it.donor.service) for it in state.volume_files.values() if it.donor}
    for name in sorted(ending & state.services.keys()) if state.written else ():
        if text := describe_loss(name, state.list_tasks(state.services[name]), state.written, name in takeovers):
            yield Finding(WRITES, state.to_short_name(name), text)


def describe_loss(service: str, tasks: list[Json], written: Mapping[str, list[str]], has_takeover: bool = False) -> str:
    """Return the message about the files of a service's tasks; "" if they have written none."""
    writers = [task for task in tasks if task["ID"] in written]
    if not writers:
        return ""
    first = written[writers[0]["ID"]][0]
    targets = [
        mount["Target"] for mount in list_writable_content(writers[0]["Spec"]) if is_inside(first, mount["Target"])
    ]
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


def _format_copy_command(task: Json, file: str) -> str:
    return f"swarm docker cp {shlex.quote(task['ID'] + ':' + file)} ."


def warn_of_lost_writes(services: list[Json], tasks: list[Json]) -> Iterator[str]:
    """Warn about each service with an ended task that wrote to its content, as one that has crashed."""
    for service in services:
        taken_over = [it["Target"] for it in list_mounts(service["Spec"]) if FOLDER in read_mount_labels(it)]
        scratch = ",".join([service["Spec"]["Labels"].get(SCRATCH, ""), *taken_over])
        ended = [it for it in tasks if it["ServiceID"] == service["ID"] and it["Status"]["State"] != "running"]
        for task in sorted(ended, key=lambda it: -it["Version"]["Index"]):
            if files := [
                path for path in task["Status"].get("Written", []) if not is_in_scratch({SCRATCH: scratch}, path)
            ]:
                yield (
                    f"an ended task of service {service['Spec']['Name']} wrote files that no other task has, such as "
                    f"{', '.join(files)}. While the task is in the service's history, "
                    f"`{_format_copy_command(task, files[0])}` "
                    f"saves one file."
                )
                break
