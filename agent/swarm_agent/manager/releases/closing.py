"""The phase "closing": removes what only the other version has used, and records the result in the history."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from swarm_agent.manager import history
from swarm_agent.manager.leftovers import find_leftovers
from swarm_agent.model.stack.deployments import Aftermath, Deployment, DeploymentResult, Ending
from swarm_agent.model.stack.releases import Mark, Purpose, Release, ReleasePhase, ReleaseResult, StepAction
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import errands, records, watching
from .look import Look, NextMove, StepFailed, Write, go_on, skip, with_notice


def close(look: Look) -> NextMove:
    release, ending = look.release, look.release.ending or Ending()
    steps = records.list_steps(look.view, release, look.attempt.batch) if release.removes else []
    removals = [it for it in steps if it.step.action is StepAction.REMOVE and it.step.kind != "service"]
    if stored := next((it for it in removals if it.mark is not Mark.DONE), None):
        try:
            errand = errands.advance(look, stored)
        except StepFailed as failure:
            if release.purpose is Purpose.REMOVE:
                failed = replace(release, cause=str(failure), ending=Ending(reason=str(failure)), removes=False)
                return go_on(failed, ReleasePhase.CLOSING)
            errand = skip(stored, f"{stored.step.kind} {stored.step.name} stays: {failure}")
        look.memory.excused = errands.list_waits(look, stored)
        return NextMove(
            steps={stored.id: errand.write} if errand.write else {}, news=with_notice(release, errand.notice)
        )
    ending, writes = keep_services(look.view, look.entry, ending) if release.entry_id else (ending, [])
    seconds = watching.choose_seconds(look) if ending.result is DeploymentResult.SUCCEEDED else 0
    return NextMove(preparations=writes, transition=partial(_finish, release=release, ending=ending, seconds=seconds))


def keep_services(view: Reader, entry: Deployment, ending: Ending) -> tuple[Ending, list[Write]]:
    """Return the ending for the history, and the writes that let a rollback restore the stack as it is now."""
    if ending.result not in history.RESTORABLE:
        return ending, []
    left = find_leftovers(view, entry)
    services = [it for it in history.services_of(view, entry.stack) if it.spec.name not in (left or {})]
    writes: list[Write] = [partial(history.keep, entry.id, service) for service in services]
    writes += [partial(history.keep_again, entry.id, kept) for kept in (left or {}).values() if kept]
    return replace(ending, aftermath=None if left is None else Aftermath.MIXED), writes


def _finish(tx: Tx, release: Release, ending: Ending, seconds: float) -> None:
    """Record the result. `seconds`: for how long the release is watched afterwards."""
    baseline = records.read_entry(tx, release).baseline
    if release.entry_id:
        history.finish(tx, release.entry_id, replace(ending, undone=release.is_undone))
    has_failed = ending.result is DeploymentResult.FAILED
    release = replace(release, result=ReleaseResult.FAILED if has_failed else ReleaseResult.SUCCEEDED)
    if seconds:
        records.enter_phase(tx, replace(release, watch_seconds=seconds, baseline=baseline), ReleasePhase.WATCHING)
    else:
        records.end(tx, release)
