"""What a deployment does when a service fails: it takes the whole release back, and says what runs now."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace

from ..api.errors import ClientError
from ..resources import history
from .changes import NOT_APPLIED
from .data import folder_reading
from .deployment import Deployment
from .image.updates import list_failed_images
from .phases.planning import Release
from .progress import FAILED, READY, RETURNED
from .retreat import Retreat, describe_forward
from .returning import FailedRelease
from .rollout.applying import Applier
from .rollout.lock import Lock
from .rollout.rolling import Rollout, RolloutError
from .rollout.running_jobs import UNENDED, describe_running_jobs

REPAIR = "The stack may run parts of two releases. `swarm rollback` restores the last good deployment."
CORRECT = "The stack runs parts of the failed release. Correct it, and deploy again."


@contextlib.contextmanager
def return_on_failure(
    deployment: Deployment, release: Release, rollout: Rollout, lock: Lock, recorder: history.Recorder
) -> Iterator[None]:
    """Turn the block's RolloutError into a return of the release, and a ClientError that describes both."""
    try:
        yield
    except RolloutError as error:
        if rollout.culprit:  # else a request or a backup has failed
            started = [short for short in release.plan.services if short in rollout.services]
            failed = list_failed_images(deployment.desired, release.state, release.plan, started, rollout.culprit)
            recorder.failed_images = failed
        try:
            lock.confirm()
            lines = _return_release(deployment, release, rollout, lock, recorder, error)
        except ClientError as refusal:
            recorder.is_whole = False
            advice = REPAIR if any(entry.kept for entry in release.state.history) else CORRECT
            lines = [str(error), f"cannot roll back the release: {refusal}", advice]
        with contextlib.suppress(ClientError):  # the first error matters
            lines += describe_running_jobs(deployment.client, release.state.stack)
            lines += folder_reading.describe_folder_versions(deployment.client, deployment.desired, release.state)
        raise ClientError("\n".join(lines)) from None


def _return_release(
    deployment: Deployment,
    planned: Release,
    failed: Rollout,
    lock: Lock,
    recorder: history.Recorder,
    error: RolloutError,
) -> list[str]:
    """Roll back a failed release, and note the result in `recorder`. Return the lines of the deployment's error."""
    access, options, consent, outcome = deployment.access, deployment.options, deployment.consent, deployment.outcome
    release = FailedRelease(deployment.desired, planned.state, planned.plan, failed.foreign)
    back = release.prepare_return(access, consent, options.uses_key) if planned.may_return else None
    if back is None:
        recorder.is_whole = True
        return [str(error)]
    applier = Applier(access, deployment.services, lock, options, [])
    retreat = Retreat(access, applier, options, failed.site, deployment.frontend.show_progress, deployment.tell)
    recorder.is_whole = False
    if back.plan.changes:
        retreat.tell(f"Rolling back the release: {error.cause.splitlines()[0]}")
    was_migrating = bool(describe_running_jobs(access.client, back.state.stack, UNENDED))
    move = retreat.move(back.state, back.plan)
    jobs = describe_running_jobs(access.client, back.state.stack) if move.is_refuted else []  # they may be the cause
    if move.is_refuted and not jobs and (newer := release.list_newer_versions(failed, back)):
        if forward := retreat.go_forward(back.state.stack, move, newer, back.spared):
            recorder.is_whole, recorder.aftermath = True, history.FORWARD
            return [
                error.cause,
                *describe_forward(move, forward),
                CORRECT,
                *dict.fromkeys([*back.data_advice, *back.data_command]),
            ]
        retreat.tell("The newer version is no better. Rolling back again.")
        back = release.prepare_return(access, consent, options.uses_key) or back
        move = retreat.move(back.state, back.plan)
    if move.error is not None:
        names = ", ".join(failed.list_with_own_version(move.rollout.services))
        undone = [f"on the failed release's version: {names}"] if names else []
        return [
            error.cause,
            f"the rollback of the release has failed too: {move.cause}",
            *undone,
            REPAIR,
            *back.data_command,
        ]
    retreat.finish(move)
    # A migration that still runs may break the site after its check.
    is_seen = move.site is not None and move.site.state == READY and not was_migrating
    recorder.is_whole, recorder.aftermath = True, "" if is_seen or failed.site is None else history.DOWN
    outcome.warnings += [str(it) for it in back.plan.findings if it.kind is not NOT_APPLIED]
    for short, status in outcome.statuses.items():
        if short in back.returned and status.state != FAILED:
            outcome.statuses[short] = replace(status, state=RETURNED, text="rolled back with the release")
    # A restore discards all later writes, so a site that works is no reason for one.
    return [error.cause, *back.report, *([] if move.site_works else back.data_advice), *move.lines]
