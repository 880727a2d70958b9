"""The findings about a service's tasks and images."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from swarm_agent.manager.images.locations import is_sharing, local_images, missing_images
from swarm_agent.manager.orchestrator.slots import is_replicated_by_slots
from swarm_agent.manager.orchestrator.tasks import may_run_on, slot_of
from swarm_agent.manager.predicates import accepts_tasks, is_live, is_running, mode_of, occupies_node
from swarm_agent.manager.scheduler.pins import StoreLedger, owned
from swarm_agent.manager.volumes.records import hostname
from swarm_agent.model.host.losses import BAD, OK, WARNING, LossFinding
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.extensions import schedule
from swarm_agent.model.service.runs import is_run
from swarm_agent.model.volume.volume_labels import REPLICATED, says_replicated
from swarm_client.rules.words import format_count, join_names

from .recovery_advice import more_managers, recovery_command
from .replicas import SPREAD, can_spare
from .simulation import LossSimulation

_ROOM = "add a host, or relax the service's constraints, reservations or limit of replicas for a node"


def findings(run: LossSimulation, service: Service) -> Iterator[LossFinding]:
    if is_run(service):
        return
    name = service.spec.name
    loses_image = any(run.ids.intersection(image.node_ids) for image in missing_images(run.after, service))
    if run.is_total:  # every service stops, and no second copy of an image would help
        if loses_image:
            text, remedy = f"no registry has the image of {name}", "after the restore, deploy its project again"
            yield LossFinding("image", name, WARNING, text, remedy, f"the image of {name}")
        return
    if loses_image:
        remedy = "`swarm image copies` says why there is no second copy; or push it to a registry"
        text = f"no registry and no other host has the image of {name}"
        yield LossFinding("image", name, BAD, text, remedy, f"the image of {name}")
    elif remedy := _doubt_about_images(run, service):
        text = f"the new host of {name} may not get its image, unless a registry has it"
        yield LossFinding("image", name, WARNING, text, remedy, f"perhaps service {name}")
    if not mode_of(service.spec).is_job:
        yield from _tasks(run, service)
    elif schedule(service.spec.labels) and _loses_its_hosts(run, service):
        yield LossFinding("service", name, BAD, f"no other host may run the scheduled job {name}", _ROOM, f"job {name}")


def _doubt_about_images(run: LossSimulation, service: Service) -> str:
    """The remedy, if the service moves and the cluster cannot promise its images there."""
    targets = {task.node_id for task in run.replacements.get(service.id, ()) if is_running(task)}
    if not is_sharing(run.before) and any(targets - image.node_ids for image in local_images(run.before, service)):
        return "run `swarm image sharing on`"
    return ""


def _loses_its_hosts(run: LossSimulation, service: Service) -> bool:
    has_other = any(accepts_tasks(node) and may_run_on(service, node) for node in run.after.all(Node))
    return not has_other and any(may_run_on(service, node) for node in run.nodes)


def survivors(run: LossSimulation, service: Service) -> tuple[int, int]:
    """How many slots keep running on other hosts, and how many are only on the lost ones."""
    mode, tasks = mode_of(service.spec), list(filter(is_live, run.before.find(Task, service_id=service.id)))
    kept = {slot_of(task, mode) for task in tasks if task.node_id not in run.ids and is_running(task)}
    lost = {slot_of(task, mode) for task in tasks if task.node_id in run.ids and occupies_node(task)}
    return len(kept), len(lost - kept)


def _tasks(run: LossSimulation, service: Service) -> Iterator[LossFinding]:
    (kept, lost), name = survivors(run, service), service.spec.name
    if not lost:
        return
    new = run.replacements.get(service.id, [])
    moved = [hostname(run.after, task.node_id) for task in new if is_running(task)]
    left = kept + len(moved)
    finding = partial(LossFinding, "service", name, tasks=left)
    if len(moved) >= lost:
        others = f"{format_count(kept, 'keeps', 'keep')} running" if kept else "the service is down until then"
        text = f"{name}: {format_count(lost, 'task moves', 'tasks move')} to {join_names(sorted(set(moved)))}; {others}"
        yield finding(OK, text, "" if kept else "to avoid the gap, run replicas on two hosts")
    elif kept and mode_of(service.spec).is_per_node:
        yield finding(OK, f"{name} keeps running on {format_count(kept, 'other host')}")
    elif can_spare(run, service):
        yield finding(OK, f"{name} keeps {kept} of {kept + lost} slots, which replicate each other")
    else:
        why, remedy = _obstacle(run, service, next((task for task in new if not is_running(task)), None))
        if left:
            text = f"{name} runs {left} of {kept + lost} tasks: {why}"
            yield finding(WARNING, text, remedy, f"{format_count(kept + lost - left, 'task')} of {name}")
        else:
            yield finding(BAD, f"{name} stops: {why}", remedy, f"service {name}")


def _obstacle(run: LossSimulation, service: Service, task: Task | None) -> tuple[str, str]:
    """Why a slot stays empty, and the remedy. `task`: its replacement."""
    if not run.has_quorum:
        return "without a quorum, no task is replaced", more_managers(run)
    if task is None:
        if mode_of(service.spec).is_per_node:
            return "it runs on no other host", _ROOM
        return "its restart policy allows no replacement", "give it the restart policy `any` or `always`"
    if volumes := [one.name for one in owned(StoreLedger(run.after), task) if one.node_id in run.ids]:
        if not is_replicated_by_slots(service):
            remedy = f"after the loss, run {recovery_command(run)}; a replicated database needs no help"
        elif says_replicated(service.spec.labels):
            remedy = SPREAD
        else:
            remedy = f"if its slots replicate each other, label it {REPLICATED}=true"
        return f"a task waits for the data of {join_names(volumes)}", remedy
    if not task.node_id:
        return task.status.err, _ROOM
    if task.status.err:
        return f"its new task is {task.status.err}", "bring that service back first, or drop the dependency"
    return "its image is gone", "see `swarm image copies`"
