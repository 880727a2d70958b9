"""The phases "fetch" and "build": give the manager the release's images, and plan again with what they contain."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from ...api.errors import ClientError
from ...resources.project_backups import prepare_backup
from ..changes import BackUp, BuildImage
from ..deployment import Deployment
from ..image.build_limit import limit_builder
from ..rollout.fetching import NewImages, pull_to_manager
from .planning import Release, plan_release

Build = Callable[[Deployment, Release], Release]
"""The phase "build" with one manager."""


def plan_and_fetch(deployment: Deployment) -> Release:
    """Show the plan, refuse images that no host can get, and pull those of services that stop first."""
    release = plan_release(deployment)
    deployment.outcome.is_first = not any(it.result in ("succeeded", "submitted") for it in release.state.history)
    deployment.frontend.show_plan(release.plan)
    pulled = NewImages(deployment.services, deployment.desired, release.state, release.plan).pull(deployment.tell)
    if pulled:
        deployment.images.report_builds(Pulled=pulled)
    return replace(release, is_provisional=bool(pulled))


def build_and_plan(deployment: Deployment, release: Release) -> Release:
    """Provide the images, and plan again if there are new ones, because an image has an id and VOLUMEs."""
    if provide_images(deployment, release):
        release = plan_release(deployment)
        deployment.frontend.show_plan(release.plan)
    return release


def provide_images(deployment: Deployment, release: Release) -> bool:
    """Build and pull. Return whether the manager has images that the plan has not read."""
    outcome, build_node = deployment.outcome, release.state.build_node
    builds = [change for change in release.plan.changes if isinstance(change, BuildImage)]
    if builds and any(isinstance(change, BackUp) for change in release.plan.changes):
        prepare_backup(deployment.client, release.state.stack)
    builder = limit_builder(deployment.frontend.build_image, deployment.client, build_node, outcome.warnings)
    deployment.images.build(builder, deployment.tell)
    outcome.done += [change for change in builds if change not in outcome.done]
    return _pull_unread_images(deployment, release) or bool(builds) or release.is_provisional


def _pull_unread_images(deployment: Deployment, release: Release) -> bool:
    """Pull the images whose VOLUMEs are unknown, and return whether there were any.

    Only an engine can read them. A name that no registry knows has no digest."""
    state, plan = release.state, release.plan
    due = {state.images[short].reference for short in plan.unread if short in plan.services} - {""}
    images = sorted(image for image in due if "@" in image or deployment.options.resolve_image == "never")
    for image in images:
        try:
            pull_to_manager(deployment.services, image, deployment.tell)
            deployment.images.report_builds(Pulled=[image])
        except ClientError as error:
            deployment.outcome.warnings.append(f"cannot pull {image} to the manager: {error}")
    return bool(images)
