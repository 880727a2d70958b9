"""The phase "record": the history gets an entry before the first change, and the result at the end."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace

from ...api.errors import ClientError
from ...resources import history, repositories
from ...resources.origins import Origin
from ..checks import ancestry, machine
from ..deployment import Deployment
from ..image.images import collect_image_ids
from ..progress import FAILED, READY, UP
from ..rollout.lock import Lock
from ..traffic import guards
from .planning import Release


def describe_origin(deployment: Deployment, release: Release) -> tuple[Origin, bool]:
    """Return a project's origin for the history, and whether to record it even if nothing changes."""
    origin, state = deployment.options.origin, release.state
    source = repositories.choose_next_source(origin, state.history)
    is_news = source != repositories.read_last_source(state.history) or ancestry.is_new_commit(origin, state)
    inputs, has_new_inputs = machine.record_inputs(deployment.desired, state, origin, release.plan)
    is_news = is_news or has_new_inputs or repositories.is_new_checkout(origin, state.history)
    return replace(origin, source=source, inputs=inputs), is_news


@contextlib.contextmanager
def record_release(
    deployment: Deployment, release: Release, lock: Lock, origin: Origin, is_news: bool
) -> Iterator[history.Recorder]:
    """Record how the block ends. After a failure, its builds lose their names."""
    stack, entries = release.state.stack, release.state.history
    recorder = history.Recorder(deployment.client, stack, origin, deployment.outcome.warnings, entries)
    recorder.allowed, recorder.is_whole = deployment.consent.waived, history.is_whole(entries)
    with recorder.record_result(history.name_success(deployment.options.wait)), _clean_up(deployment, lock):
        recorder.resume(entries)
        if release.plan.changes or is_news:
            recorder.begin()
        yield recorder


@contextlib.contextmanager
def _clean_up(deployment: Deployment, lock: Lock) -> Iterator[None]:
    outcome = deployment.outcome
    try:
        try:
            yield
        finally:
            deployment.images.await_note()
    except ClientError:
        with contextlib.suppress(ClientError):  # the first error matters
            outcome.warnings += guards.warn_of_missing_guards(outcome.plan, deployment.list_own_services())
            lock.confirm()
            if not deployment.takeover.is_due():  # the names are on the lost manager
                _untag_builds(deployment)
        raise


def _untag_builds(deployment: Deployment) -> None:
    """Remove the tags of the builds that are not known to work after a failure."""
    states = {short: status.state for short, status in deployment.outcome.statuses.items()}
    builds = [(step["build"], states.get(short)) for short, step in deployment.desired.steps.items() if step["build"]]
    deployment.images.take_names_back({digest for digest, state in builds if state not in (UP, READY)})
    broken = {digest for digest, state in builds if state == FAILED}
    kept = history.read_kept_image_ids(deployment.client, deployment.desired.name)
    deployment.images.discard(broken, collect_image_ids(deployment.list_own_services(), "Spec") | kept)
