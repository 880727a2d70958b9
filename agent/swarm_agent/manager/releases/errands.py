"""Carries out one step of a release. A step and its mark are one transaction, so no step happens twice."""

from __future__ import annotations

import math
from functools import partial
from typing import Any

from msgspec.structs import replace

from swarm_agent.manager.backups import former_data
from swarm_agent.manager.control import networks, secrets, services
from swarm_agent.manager.predicates import has_ended, node_is_lost
from swarm_agent.manager.volumes import records as volume_records
from swarm_agent.model.objects import Config, Network, Node, Secret, Service, Task
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.stack.releases import Mark, ReleaseStep, StepAction, StepSpec
from swarm_agent.model.times import SECOND
from swarm_agent.model.volume.volume_api import AdoptRequest
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.api.errors import ApiError, Kind
from swarm_client.deploy.progress import WITH_REQUESTS

from . import data_steps, records
from .look import Errand, Look, StepFailed, act, skip, store_mark

_KINDS: dict[str, type[Any]] = {"service": Service, "network": Network, "secret": Secret, "config": Config}
_PATIENCE = 2.0  # seconds after which a wait gets a notice


def advance(look: Look, stored: ReleaseStep) -> Errand:
    """Return the next part of a step that is not done. Raises StepFailed."""
    match stored.step.action:
        case StepAction.BACK_UP:
            return data_steps.advance_backup(look, stored)
        case StepAction.DOWNLOAD:
            return data_steps.advance_download(look, stored)
        case StepAction.RESTORE:
            return data_steps.advance_restore(look, stored)
        case StepAction.STOP | StepAction.REMOVE if stored.step.kind == "service":
            return _advance_stop(look, stored)
        case StepAction.REMOVE:
            return _advance_removal(look, stored)
    if (refusal := look.memory.refusals.get(stored.id)) is None:
        return Errand(partial(_change, look=look, stored=stored))
    if stored.step.action is StepAction.ADOPT:  # the cluster searches for the volume, and says what it found
        return skip(stored, "")
    raise StepFailed(f"{stored.step.kind} {stored.step.name}: {refusal}")


def _change(tx: Tx, look: Look, stored: ReleaseStep) -> None:
    step = stored.step
    if step.service is None:
        act(tx, look, partial(_change_object, look=look, step=step))
        store_mark(tx, replace(stored, mark=Mark.DONE, step=replace(step, secret=None, config=None)))
        return
    service: Service = act(tx, look, partial(_declare, look=look, stored=stored))
    reached = Mark.BEGUN if step.action is StepAction.STOP else Mark.DONE
    store_mark(tx, replace(stored, mark=reached, step=replace(step, service=service.spec, target=service.id)))


def _change_object(tx: Tx, look: Look, step: StepSpec) -> None:
    rng, spec = look.around.rng, step.secret or step.config
    if step.network is not None:
        networks.create_network(tx, step.network, rng)
    elif step.action is StepAction.REVIVE:
        secrets.revive(tx, step.target, step.name)
    elif step.action is StepAction.ADOPT:
        volume_records.refuse_second_writer(tx, step.name, look.around.is_alive)
        former_data.adopt_volume(tx, step.name, AdoptRequest(node=step.target), rng)
    elif step.action is StepAction.RELABEL:
        found = tx.get(_KINDS[step.kind], step.target)
        secrets.relabel(tx, _KINDS[step.kind], step.target, found.version.index if found else 0, spec)
    elif spec is not None:
        if step.target:
            secrets.remove(tx, _KINDS[step.kind], step.target)
        secrets.create(tx, _KINDS[step.kind], spec, rng)


def _declare(tx: Tx, look: Look, stored: ReleaseStep) -> Service:
    step, rng = stored.step, look.around.rng
    spec, present = services.with_ids(tx, step.service or ServiceSpec()), tx.by_name(Service, step.name)
    options: dict[str, Any] = {"registry_auth": step.registry_auth, "gossip_port": look.around.gossip_port}
    if present is None:
        created = services.create_service(tx, spec, rng, shares_routes=step.shares_routes, **options)
        first_node = look.release.terms.first_nodes.get(step.name)
        return tx.update(replace(created, first_node=first_node)) if first_node else created
    was_stopped = any(it.step.action is StepAction.STOP and it.step.name == step.name for it in look.steps)
    if stored.former_spec is not None and spec.mode == stored.former_spec.mode and not was_stopped:
        spec = replace(spec, mode=present.spec.mode)  # another client may have scaled it
    options |= {"shares_routes": step.shares_routes, "keeps_previous": present.update_status is not None}
    updated = services.update_service(tx, present.id, present.version.index, spec, rng, **options)
    if look.release.terms.keeps_containers:
        return tx.update(replace(updated, restart=spec.task_template.force_update))
    return updated


def _read_wait(look: Look, stored: ReleaseStep) -> float:
    return look.memory.stopwatch.read(stored.id)


def _advance_stop(look: Look, stored: ReleaseStep) -> Errand:
    """Stop or remove a service, and wait for its tasks. Only its host can end a task, so none waits for a lost host,
    unless a successor would become a second writer."""
    step, view = stored.step, look.view
    is_removal, short = step.action is StepAction.REMOVE, look.release.to_short_name(step.name)
    tasks = [task for task in view.find(Task, service_id=step.target) if is_removal or not has_ended(task)]
    lost = [task for task in tasks if task.node_id and node_is_lost(view.get(Node, task.node_id))]
    text = f"waiting until {step.name} has stopped"
    if stored.mark is Mark.WAITING:
        if refusal := look.memory.refusals.get(stored.id):
            raise StepFailed(f"service {step.name}: {refusal}")
        if step.leaves_data and (hosts := _name_hosts(view, [task for task in lost if not has_ended(task)])):
            raise StepFailed(
                f"{step.name} was not removed, because it may still write to its data on {hosts}, which is down. "
                "Deploy again when that host is back or removed from the cluster."
            )
        return Errand(partial(_remove_service if is_removal else _change, look=look, stored=stored), text)
    is_awaited = step.before or look.release.terms.waits
    if not is_awaited or not tasks or (tasks == lost and not step.leaves_data):
        hosts = _name_hosts(view, lost)
        warning = f"{step.name} may still run on {hosts}, until that host returns"
        if not is_removal:
            warning = f"tasks of {short} may still run on {hosts}, which is down; they stop when the host returns"
        return Errand(partial(_finish_stop, stored=stored, warning=warning if hosts and is_awaited else ""))
    grace = stored.former_spec.task_template.container.stop_grace_period if stored.former_spec else 0
    limit, hosts = look.release.terms.timeout + round(WITH_REQUESTS * (grace or 0) / SECOND), _name_hosts(view, tasks)
    if _read_wait(look, stored) > limit:
        states = ", ".join(f"{task.id} {task.status.state}" for task in tasks)
        removed = f"{step.name} is removed, but its tasks still exist after {limit} s: {states}"
        raise StepFailed(removed if is_removal else f"tasks of {short} may still run on {hosts} after {limit} s")
    notice = f"Waiting until the tasks of {short} on {hosts} have finished their work."
    notice = f"Waiting until service {step.name} is gone." if is_removal else notice
    return Errand(None, text, notice if _read_wait(look, stored) > _PATIENCE and not step.before else "")


def _name_hosts(view: Reader, tasks: list[Task]) -> str:
    return ", ".join(sorted({volume_records.hostname(view, it.node_id) if it.node_id else "no host" for it in tasks}))


def _remove_service(tx: Tx, look: Look, stored: ReleaseStep) -> None:
    if tx.get(Service, stored.step.target) is not None:
        act(tx, look, partial(services.remove_service, term=stored.step.target))
    store_mark(tx, replace(stored, mark=Mark.BEGUN))


def _finish_stop(tx: Tx, stored: ReleaseStep, warning: str) -> None:
    store_mark(tx, replace(stored, mark=Mark.DONE))
    release = records.find(tx, stored.release_id)
    if warning:
        tx.update(replace(release, warnings=[*release.warnings, warning]))
    elif stored.step.action is StepAction.STOP:
        tx.update(replace(release, notices=[*release.notices, f"{release.to_short_name(stored.step.name)} is stopped"]))


def _advance_removal(look: Look, stored: ReleaseStep) -> Errand:
    """Remove a network, secret or config. It stays for a user that the plan has not seen."""
    step, refusal = stored.step, look.memory.refusals.get(stored.id)
    remove = partial(_remove_object, look=look, stored=stored)
    if refusal is None:
        return Errand(remove)
    kind = ApiError("", refusal.status, str(refusal), refusal.kind).kind
    if kind == Kind.USED_BY_OTHERS or (step.may_stay and kind == Kind.USED_BY_SERVICE):
        return skip(stored, str(refusal))
    if kind != Kind.USED_BY_TASK:  # stopping tasks release a network soon
        raise StepFailed(str(refusal))
    if _read_wait(look, stored) > look.release.terms.timeout:
        raise StepFailed(f"{step.kind} {step.name} is not removed after {look.release.terms.timeout} s: {refusal}")
    is_long = _read_wait(look, stored) > _PATIENCE
    return Errand(remove, notice=f"Waiting until {step.kind} {step.name} is gone." if is_long else "")


def _remove_object(tx: Tx, look: Look, stored: ReleaseStep) -> None:
    kind, id_ = _KINDS[stored.step.kind], stored.step.target
    if tx.get(kind, id_) is not None:
        remove = networks.remove_network if kind is Network else partial(secrets.remove, kind=kind)
        act(tx, look, partial(remove, term=id_))
    store_mark(tx, replace(stored, mark=Mark.DONE))


def list_waits(look: Look, stored: ReleaseStep) -> dict[str, float]:
    """Return the waits of an unfinished step for the stopwatch. Each has its own limit, so the phase's stands still."""
    is_delayed = stored.id in look.memory.refusals or not stored.jobs
    return dict.fromkeys([stored.id, *([f"{stored.id}/delay"] if is_delayed else [])], math.inf)
