"""Ends a failed attempt in one transaction: undoes its paused updates, and withdraws its tasks without a host.

Such a task would start whenever room appears, for example while another stack's database restarts, and take that room.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec.structs import replace

from swarm_agent.manager.control.services import with_new_spec
from swarm_agent.manager.orchestrator.update import describe_reversal
from swarm_agent.model.objects import Service, UpdateStatus
from swarm_agent.model.specs import Replicated
from swarm_agent.model.stack.releases import SITE, Mark, Purpose, Release, ReleasePhase, ReleaseStep, StepAction
from swarm_agent.store.tx import Tx
from swarm_client.api import schema
from swarm_client.api.parts import image_of, labels_of, replicas_of, update_state_of
from swarm_client.deploy import progress
from swarm_client.deploy.changes import describe_migrations
from swarm_client.deploy.data.conversions import endangers_data
from swarm_client.deploy.deployed import is_one_shot
from swarm_client.deploy.plan.staying import find_staying
from swarm_client.deploy.progress import READY, UP, Status
from swarm_client.resources.rollout import ENDED_BADLY
from swarm_client.resources.service_values import mode_of
from swarm_client.rules.reasons import FOR_NODE, read_wait

from . import records
from .look import with_attempt
from .sight import read_state, to_json

_FREED = "so that no waiting task takes the resources of another service later"
_LEFT = (
    "may take the resources of another service later, because a task still waits for a host; correct the service or "
    "remove it"
)


@dataclass(frozen=True)
class ServiceFailure:
    """The last look at an attempt, by the services' names in the file. `tasks` have the newest spec."""

    due: dict[str, ReleaseStep]
    statuses: dict[str, Status]
    tasks: dict[str, list[schema.Task]]
    migrations: list[str]  # that have completed
    withdraws: bool


def end_attempt(tx: Tx, release: Release, failure: ServiceFailure) -> None:
    """Store the failure of the release's last attempt, and go on to the phase "deciding"."""
    attempt = release.attempts[-1]
    cause, culprit = attempt.cause, release.to_full_name(attempt.culprit)
    if release.purpose is not Purpose.STACK_FILE:
        if culprit in _undo_paused_updates(tx, release, failure):
            cause = cause.replace(ENDED_BADLY["paused"], ENDED_BADLY["rollback_completed"], 1)
        subject = "the site does not work" if attempt.culprit == SITE else f"service {culprit}"
        cause = f"{subject}: {cause}" if attempt.culprit else cause
    withdrawn = {}
    for short, tasks in failure.tasks.items() if failure.withdraws else ():
        if short in failure.due and (fact := _withdraw_tasks(tx, failure.due[short], tasks)):
            withdrawn[short] = f"{release.to_full_name(short)} {fact}"
    versions = _describe_versions(tx, release, failure, withdrawn) if release.purpose is not Purpose.STACK_FILE else []
    release = with_attempt(release, cause=cause, withdrawn=list(withdrawn.values()), versions=versions)
    records.enter_phase(tx, release, ReleasePhase.DECIDING)


def _find_own_service(tx: Tx, stored: ReleaseStep) -> Service | None:
    """Return the step's service if it has the tasks' spec that the step gave it."""
    service, spec = tx.by_name(Service, stored.step.name), stored.step.service
    is_sent = service is not None and spec is not None and stored.mark is Mark.DONE
    return service if is_sent and service and spec and service.spec.task_template == spec.task_template else None


def _undo_paused_updates(tx: Tx, release: Release, failure: ServiceFailure) -> list[str]:
    """Give the services whose update has failed their previous spec, unless that would do harm. Return their names.

    The orchestrator only pauses the updates of an open release. This needs no host, so no visitor waits for one."""
    services = filter(
        None, (tx.by_name(Service, it.step.name) for it in records.list_steps(tx, release, release.batch))
    )
    paused = {it.spec.name: it for it in services if _has_failed_update(it)}
    if not paused:
        return []
    state, entry = read_state(tx.before(), release), records.read_entry(tx, release)
    former: dict[str, schema.KeptService] = {name: {"Spec": it["Spec"]} for name, it in state.services.items()}
    former |= {name: {"Spec": to_json(it.previous_spec)} for name, it in paused.items()}
    staying = find_staying(state, former, entry.failure_actions, entry.base_images)
    undone = []
    for name, service in paused.items():
        old, tasks = former[name]["Spec"], state.list_tasks(state.services[name])
        would_run_again = is_one_shot({"Spec": old}, state) and not progress.was_worker(old, tasks)
        if name not in staying and not would_run_again:
            status = service.update_status or UpdateStatus()
            _revert(tx, service, replace(status, message=status.message.replace("paused", "rolled back", 1)))
            undone.append(name)
    return undone


def _has_failed_update(service: Service) -> bool:
    status, config = service.update_status, service.spec.update_config
    is_paused = status is not None and status.state == "paused" and service.previous_spec is not None
    return is_paused and config is not None and config.failure_action == "rollback"


def _revert(tx: Tx, service: Service, status: UpdateStatus) -> None:
    tx.update(replace(service, **describe_reversal(tx, service, status, tx.now)))


def _withdraw_tasks(tx: Tx, stored: ReleaseStep, tasks: list[schema.Task]) -> str:
    """End the tasks of a change that have found no host, and say what has happened to the service; "" for nothing."""
    if (found := _find_own_service(tx, stored)) is None:
        return ""
    service: schema.Service = to_json(found)
    former: schema.ServiceSpec = to_json(stored.former_spec) or schema.ServiceSpec()
    run = progress.list_current_run(service, tasks)
    wanted = [task for task in run if task["DesiredState"] not in ("shutdown", "remove")]
    placed = [task for task in wanted if read_wait(task) != FOR_NODE]
    if placed == wanted or progress.is_rolled_back(service) or progress.CRON_LABEL in labels_of(service):
        return ""
    mode, is_updating = mode_of(service["Spec"]), update_state_of(service) in ("updating", "paused")
    if mode.endswith("-job") or (mode == "global" and not is_updating):  # a rollback would run an old migration again
        if placed or (former and mode == "global"):
            return _LEFT
        tx.delete(Service, found.id)
        return f"was removed, {_FREED}"
    if is_updating:
        may_go_back = service["Spec"].get("UpdateConfig", {}).get("FailureAction") == "rollback"
        is_retry = image_of(former) != image_of(service.get("PreviousSpec"))
        may_have_converted = endangers_data(service) and (is_retry or any(it.get("NodeID") for it in run))
        if not may_go_back or may_have_converted or found.previous_spec is None:
            return _LEFT
        _revert(tx, found, UpdateStatus(message="update rolled back because a task found no node"))
        return f"is being rolled back, {_FREED}"
    if (replicas := max(len(placed), replicas_of(former) or 0)) >= len(wanted):
        return ""
    scaled = replace(found.spec, mode=replace(found.spec.mode, replicated=Replicated(replicas=replicas)))
    tx.update(with_new_spec(found, scaled, tx.now))
    return f"was scaled to {replicas}, {_FREED}"


def _describe_versions(tx: Tx, release: Release, failure: ServiceFailure, withdrawn: dict[str, str]) -> list[str]:
    """Say which version each service has."""
    groups: dict[str, list[str]] = {}
    old, changed = [], "changed" if release.purpose is Purpose.ADJUST else "new version"
    for short, stored in failure.due.items():
        status, service = failure.statuses[short], to_json(tx.by_name(Service, stored.step.name)) or schema.Service()
        if stored.mark is Mark.WAITING:
            title = "left as they were" if stored.former_spec else "not created"
            old += [short] if service and not progress.runs_once(service) else []
        elif progress.is_rolled_back(service):
            title = "rolled back to the old version"
            old.append(short)
        elif update_state_of(service) == "updating":
            title = "not ready, but the update continues unless you roll it back"
        else:
            works = status.state in (UP, READY) and not status.answers_badly
            title = changed if works else f"{changed}, but not ready"
        if short not in withdrawn:
            groups.setdefault(title, []).append(stored.step.name)
    steps = records.list_steps(tx, release, release.batch)
    removals = (it for it in steps if (it.step.action, it.step.kind) == (StepAction.REMOVE, "service"))
    groups["removed already, until you roll the stack back"] = [
        it.step.name for it in removals if it.mark is not Mark.WAITING
    ]
    stops = (it for it in steps if it.step.action is StepAction.STOP and it.mark is Mark.WAITING)
    groups["not stopped"] = sorted(release.to_short_name(it.step.name) for it in stops)
    lines = [f"{title}: {', '.join(names)}" for title, names in groups.items() if names]
    return lines + ([describe_migrations(failure.migrations, old)] if old and failure.migrations else [])
