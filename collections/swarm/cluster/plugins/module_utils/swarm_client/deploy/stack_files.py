"""Deploys and removes a stack file with Docker's meaning: all changes are sent at once, and nothing goes back."""

from __future__ import annotations

import time
from dataclasses import replace

from ..resources import history, repositories
from ..resources.origins import Lineage
from ..resources.stack_variables import list_variables
from ..rules.variable_expiry import EXPIRY_NOTICE
from .changes import Plan
from .deployment import Deployment
from .phases.building import build_and_plan, build_release, plan_and_fetch
from .phases.locking import lock_stack, report_kills
from .phases.planning import plan_release
from .phases.recording import record_release
from .progress import READY, Status
from .rollout.applying import Applier
from .rollout.lock import Lock


def deploy_stack_file(deployment: Deployment) -> None:
    """Deploy, and wait as the options say. Raises ClientError."""
    with lock_stack(deployment) as lock:
        release = plan_and_fetch(deployment)
        source = repositories.read_last_source(release.state.history)  # the file may come from another repository
        origin = replace(deployment.options.origin, source=source, lineage=Lineage())
        with record_release(deployment, release, lock, origin, is_news=False) as recorder:
            release = build_release(deployment, release, recorder, build_and_plan)
            _submit_changes(deployment, release.plan, lock)


def remove_stack(deployment: Deployment) -> None:
    """Remove the stack and its history. `desired` is an empty stack file, and the options prune. Raises ClientError."""
    with lock_stack(deployment) as lock:
        release = plan_release(deployment)
        with report_kills(deployment):
            _submit_changes(deployment, release.plan, lock)
        client, state = deployment.client, release.state
        if state.history or release.plan.changes:
            history.delete_history(client, state.stack)
        if state.history and list_variables(client, state.stack):
            deployment.outcome.warnings.append(f"the stored variables of {state.stack} stay. {EXPIRY_NOTICE}")


def _submit_changes(deployment: Deployment, plan: Plan, lock: Lock) -> None:
    """Send all changes at once. A stack file's tasks may fail until their dependencies run, up to the timeout."""
    desired, options, outcome = deployment.desired, deployment.options, deployment.outcome
    applier = Applier(deployment.access, deployment.services, lock, options, outcome.done)
    for change in plan.changes:
        applier.apply_change(change)
    deadline = time.monotonic() + options.timeout
    for short in desired.services if options.wait else ():
        left = max(deadline - time.monotonic(), 0)
        verdict = deployment.services.wait(desired.to_full_name(short), short in plan.services, left)
        outcome.statuses[short] = Status(READY, verdict.text, verdict.running, verdict.desired)
    lock.confirm()
