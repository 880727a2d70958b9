"""The phase "watching": a deployment that has succeeded may still go back for some minutes."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from swarm_agent.manager import history
from swarm_agent.model.errors import Conflict
from swarm_agent.model.stack.releases import Purpose, Release, ReleasePhase, ReleaseResult, StepAction
from swarm_agent.store.tx import Tx

from . import records
from .look import Decision, Look, with_attempt

DEFAULT_SECONDS = 300


def choose_seconds(look: Look) -> float:
    """Return for how long a release that has succeeded is watched."""
    has_changed = any(it.step.action is StepAction.DECLARE for it in look.submitted)
    return DEFAULT_SECONDS if look.release.purpose is Purpose.DEPLOY and look.release.entry_id and has_changed else 0


def watch(look: Look) -> Decision:
    """Return the end of the watch, or the return of a release that does harm."""
    if look.waited >= look.release.watch_seconds:
        return Decision(transition=partial(records.end, release=look.release))
    return Decision(news=look.release)


def fail_release(tx: Tx, release: Release, culprit: str, cause: str, has_bad_answers: bool) -> None:
    """Turn the success into a failure, which the phase "deciding" then takes back like any other."""
    if tx.find(Release, open=release.stack):
        raise Conflict(f"another release of {release.stack} is open")
    history.reopen(tx, release.entry_id, release.baseline)
    release = with_attempt(release, culprit=culprit, cause=cause, has_bad_answers=has_bad_answers, site=None)
    records.enter_phase(tx, replace(release, result=ReleaseResult.OPEN, cancelled_by=""), ReleasePhase.DECIDING)
