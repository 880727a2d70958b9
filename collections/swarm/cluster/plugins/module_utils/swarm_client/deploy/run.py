"""Deploys a Compose project, one phase after the other, as the table in docs/design/deployment.md lists them.

`swarm deploy` and swarm_stack both call this, and each shows the same values in its own way. No state
is kept outside the cluster, so the next run continues an interrupted one. The package does not import Ansible.
"""

from __future__ import annotations

import contextlib

from ..api.failover import write_once
from ..resources import tags
from .changes import Plan
from .checking import read_route_warnings
from .deployment import Deployment
from .failure import return_on_failure
from .phases.building import Build, build_and_plan, build_release, plan_and_fetch
from .phases.confirming import confirm_release, list_routed_services
from .phases.locking import lock_stack, report_kills, require_same_variables
from .phases.planning import plan_release
from .phases.recording import describe_origin, record_release
from .phases.releasing import announce_release, apply_release
from .previews import PreviewSteps
from .stack_files import deploy_stack_file


def deploy_project(deployment: Deployment, build: Build = build_and_plan) -> None:
    """Run the phases. One that is entered also has an end, which follows the later phases even if they fail."""
    with contextlib.ExitStack() as ends:
        enter = ends.enter_context
        lock = enter(lock_stack(deployment))
        enter(report_kills(deployment))
        release = plan_and_fetch(deployment)
        origin, is_news = describe_origin(deployment, release)
        recorder = enter(record_release(deployment, release, lock, origin, is_news))
        release = build_release(deployment, release, recorder, build)
        release = enter(release.hand_over(deployment, lock, recorder.entry_id))
        rollout = announce_release(deployment, release, lock, recorder)
        enter(return_on_failure(deployment, release, rollout, lock, recorder))
        apply_release(deployment, rollout, lock)
        late_error = confirm_release(deployment, release, rollout)
    if late_error:
        raise late_error


def _check_tags(deployment: Deployment) -> None:
    """Let the cluster see the newest digests, so that their age begins to count. A dry run does that too."""
    if deployment.options.min_age is not None and deployment.access.ask("/swarm"):
        write_once(lambda: tags.check_tags(deployment.client, deployment.desired.name))


def deploy(deployment: Deployment) -> None:
    """Deploy a project, a preview or a stack file, and wait as the options say. Raises ClientError."""
    _check_tags(deployment)
    if deployment.desired.stack_file:
        deploy_stack_file(deployment)
    elif target := deployment.desired.preview:
        preview = PreviewSteps(deployment, target)
        with preview.hold_preview():
            deploy_project(deployment, preview.seed_and_build)
    else:
        deploy_project(deployment)


def plan_dry_run(deployment: Deployment) -> Plan:
    """Return the checked plan. It changes nothing and takes no lock. Raises ClientError."""
    target, outcome = deployment.desired.preview, deployment.outcome
    if target and not target["exists"]:
        return PreviewSteps(deployment, target).plan_new_preview()
    _check_tags(deployment)
    if deployment.access.ask("/swarm"):
        require_same_variables(deployment)
    plan = deployment.takeover.repeat_step(lambda: plan_release(deployment), deployment.images.forget_all).plan
    outcome.warnings += deployment.consent.warn_of_unused()
    if unchanged := list_routed_services(deployment.desired) - {change.name for change in plan.services.values()}:
        outcome.warnings += read_route_warnings(deployment.client, plan, unchanged)
    return plan
