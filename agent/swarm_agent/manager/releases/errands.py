"""Carries out one step of a release. A step and its mark are one transaction, so no step happens twice."""

from __future__ import annotations

import math
from dataclasses import dataclass
from functools import partial
from typing import Any

from msgspec.structs import replace

from swarm_agent.access import writes
from swarm_agent.manager import history
from swarm_agent.manager.backups import cluster_state, former_data, jobs, set_restores
from swarm_agent.manager.control import networks, secrets, services
from swarm_agent.manager.predicates import has_ended, node_is_lost
from swarm_agent.manager.volumes import records as volume_records
from swarm_agent.model.backup.backup_api import START_WITHIN
from swarm_agent.model.backup.backups import BackupCause, BackupState
from swarm_agent.model.errors import ClusterError, Conflict
from swarm_agent.model.objects import Config, Network, Node, Secret, Service, Task
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.stack.deployments import DeploymentBackup
from swarm_agent.model.stack.releases import Mark, ReleaseStep, StepAction, StepSpec
from swarm_agent.model.times import SECOND
from swarm_agent.model.volume.volume_api import AdoptRequest
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.api.errors import ApiError, Kind
from swarm_client.deploy.progress import WITH_REQUESTS

from . import records
from .look import Look, Write

_KINDS: dict[str, type[Any]] = {"service": Service, "network": Network, "secret": Secret, "config": Config}
_PATIENCE = 2.0  # seconds after which a wait gets a notice


class StepFailed(Exception):
    """The text is the cause of the release's failure."""


@dataclass(frozen=True)
class Errand:
    """What an unfinished step needs now. `text` says what it waits for, and `notice` is for a wait that takes long."""

    write: Write | None = None
    text: str = ""
    notice: str = ""


def advance(look: Look, stored: ReleaseStep) -> Errand:
    """Return the next part of a step that is not done. Raises StepFailed."""
    match stored.step.action:
        case StepAction.BACK_UP:
            return _advance_backup(look, stored)
        case StepAction.RESTORE:
            return _advance_restore(look, stored)
        case StepAction.STOP | StepAction.REMOVE if stored.step.kind == "service":
            return _advance_stop(look, stored)
        case StepAction.REMOVE:
            return _advance_removal(look, stored)
    if (refusal := look.memory.refusals.get(stored.id)) is None:
        return Errand(partial(_change, look=look, stored=stored))
    if stored.step.action is StepAction.ADOPT:  # the cluster searches for the volume, and says what it found
        return skip(stored, "")
    raise StepFailed(f"{stored.step.kind} {stored.step.name}: {refusal}")


def skip(stored: ReleaseStep, warning: str) -> Errand:
    return Errand(partial(_mark, stored=replace(stored, mark=Mark.DONE, warning=warning)))


def _mark(tx: Tx, stored: ReleaseStep) -> None:
    tx.update(stored)


def _act(tx: Tx, look: Look, change: Any) -> Any:
    """Make a change with the submitter's rights."""
    grant = None if look.attempt.restores_former else look.release.grant
    return change(tx) if grant is None else writes.transact(grant, tx, change)


def _change(tx: Tx, look: Look, stored: ReleaseStep) -> None:
    step = stored.step
    if step.service is None:
        _act(tx, look, partial(_change_object, look=look, step=step))
        _mark(tx, replace(stored, mark=Mark.DONE, step=replace(step, secret=None, config=None)))
        return
    service: Service = _act(tx, look, partial(_declare, look=look, stored=stored))
    mark = Mark.BEGUN if step.action is StepAction.STOP else Mark.DONE
    _mark(tx, replace(stored, mark=mark, step=replace(step, service=service.spec, target=service.id)))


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
        return services.create_service(tx, spec, rng, shares_routes=step.shares_routes, **options)
    was_stopped = any(it.step.action is StepAction.STOP and it.step.name == step.name for it in look.steps)
    if stored.former_spec is not None and spec.mode == stored.former_spec.mode and not was_stopped:
        spec = replace(spec, mode=present.spec.mode)  # another client may have scaled it
    options |= {"shares_routes": step.shares_routes, "keeps_previous": present.update_status is not None}
    return services.update_service(tx, present.id, present.version.index, spec, rng, **options)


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
        _act(tx, look, partial(services.remove_service, term=stored.step.target))
    _mark(tx, replace(stored, mark=Mark.BEGUN))


def _finish_stop(tx: Tx, stored: ReleaseStep, warning: str) -> None:
    _mark(tx, replace(stored, mark=Mark.DONE))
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
        _act(tx, look, partial(remove, term=id_))
    _mark(tx, replace(stored, mark=Mark.DONE))


def _read_backups(view: Reader, name: str) -> BackupState:
    volume = volume_records.by_name(view, name)
    return (view.get(BackupState, volume.id) if volume is not None else None) or BackupState()


def _follow_job(view: Reader, name: str, job: str) -> str | None:
    """Return what a volume's job does now; None once it has succeeded. The cluster limits its time."""
    state = _read_backups(view, name)
    for outcome in (it for it in state.outcomes if it.job == job):
        if outcome.error:
            raise StepFailed(outcome.error)
        return None
    if state.job is None or state.job.id != job:
        raise StepFailed(f"the job's result is not known any more; see `swarm volume backups {name}`")
    return f"{name}: {state.job.step}" if state.job.step else name


def _explain_delay(look: Look, stored: ReleaseStep, obstacle: str = "") -> str:
    """Return why a volume's job has not begun. Raises StepFailed unless that passes in time."""
    refusal: ClusterError | None = look.memory.refusals.get(stored.id)
    if refusal is not None and not isinstance(refusal, jobs.HasJob | jobs.TaskIsStarting):
        raise StepFailed(str(refusal))
    limit = look.release.terms.timeout if stored.step.action is StepAction.BACK_UP else math.inf
    limit = min(limit, START_WITHIN) if isinstance(refusal, jobs.TaskIsStarting) else limit
    if (obstacle := obstacle or str(refusal or "")) and look.memory.stopwatch.read(f"{stored.id}/delay") > limit:
        raise StepFailed(f"its job has not begun after {limit:g} s: {obstacle}")
    return obstacle


def list_waits(look: Look, stored: ReleaseStep) -> dict[str, float]:
    """Return the waits of an unfinished step for the stopwatch. Each has its own limit, so the phase's stands still."""
    is_delayed = stored.id in look.memory.refusals or not stored.jobs
    return dict.fromkeys([stored.id, *([f"{stored.id}/delay"] if is_delayed else [])], math.inf)


def _advance_backup(look: Look, stored: ReleaseStep) -> Errand:
    step = stored.step
    for name in step.volumes:
        try:
            if name in stored.jobs:  # the volumes of one task share a job
                if activity := _follow_job(look.view, name, stored.jobs[name]):
                    return Errand(None, f"backing up {activity}")
                continue
            if step.repository and _read_backups(look.view, name).plan.repository != step.repository.strip().rstrip(
                "/"
            ):
                obstacle = _explain_delay(look, stored, "the cluster has not applied its backup labels")
                return Errand(None, f"waiting to back up {name}: {obstacle}")
            obstacle = _explain_delay(look, stored)
            text = f"backup of {name}: waiting: {obstacle}" if obstacle else f"backing up {name}"
            return Errand(partial(_start_backup, look=look, stored=stored, name=name), text)
        except StepFailed as error:
            label = f"remove the label swarm.backup.before of {look.release.to_short_name(step.name)}"
            raise StepFailed(
                f"the backup of volume {name} failed, so the deployment stops before {', '.join(step.before)}: "
                f"{error}\nFix the cause and deploy again. To continue without a backup, "
                f"{label if step.is_labelled else 'add --no-backup, or no_backup in Ansible'}."
            ) from None
    if refusal := look.memory.refusals.get(stored.id):
        raise StepFailed(str(refusal))
    return Errand(partial(_note_backups, look=look, stored=replace(stored, mark=Mark.DONE)), "backed up")


def _start_backup(tx: Tx, look: Look, stored: ReleaseStep, name: str) -> None:
    def start(own: Tx) -> Any:
        volume = volume_records.find_volume(own, name)
        use = cluster_state.list_coverages(own).get(volume.name)
        return jobs.start_backup(own, volume, use, look.around.rng, BackupCause.MANUAL)

    started = _act(tx, look, start)
    begun = stored.jobs | dict.fromkeys(started.volumes, started.job)
    _note_backups(tx, look, replace(stored, mark=Mark.BEGUN, jobs=begun))


def _note_backups(tx: Tx, look: Look, stored: ReleaseStep) -> None:
    """Enter the backups in the history. From then on, no later backup expires them."""
    for volume, job in stored.jobs.items():
        backup = DeploymentBackup(volume=volume, job=job, before=", ".join(stored.step.before))
        history.note_backup(tx, look.release.entry_id, backup)
    _mark(tx, stored)


def _advance_restore(look: Look, stored: ReleaseStep) -> Errand:
    try:
        if stored.mark is Mark.WAITING:
            obstacle = _explain_delay(look, stored)
            notice = obstacle and f"waiting: {obstacle}"
            return Errand(partial(_start_restore, look=look, stored=stored), notice=notice)
        for name, job in stored.jobs.items():
            if activity := _follow_job(look.view, name, job):
                return Errand(notice=activity if activity != name else "")
    except StepFailed as error:
        raise StepFailed(f"the restore of volume {stored.step.name} failed: {error}") from None
    notice = f"{', '.join(stored.jobs)}: the backup is restored"
    return Errand(partial(_mark, stored=replace(stored, mark=Mark.DONE)), notice=notice)


def _start_restore(tx: Tx, look: Look, stored: ReleaseStep) -> None:
    if records.find(tx, stored.release_id).cancelled_by or stored.step.restore is None:
        raise Conflict("the release was cancelled")
    volume = volume_records.find_volume(tx, stored.step.name)
    volume_records.refuse_second_writer(tx, volume.name, look.around.is_alive)
    started = set_restores.start_restore(tx, volume, stored.step.restore, look.around.rng)
    begun = {it.volumes[0]: it.job for it in (started, *started.partners)}
    _mark(tx, replace(stored, mark=Mark.BEGUN, jobs=begun))
