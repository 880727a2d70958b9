"""The phases "announce" and "apply": change the objects, then each service after its dependencies, then remove."""

from __future__ import annotations

from functools import partial

from ...api.objects import inspect_node
from ...resources.history import Recorder
from ...rules.label_rules import IGNORED
from ..data import folder_reading
from ..data.backing_up import BackupMaker
from ..deployment import Deployment
from ..desired import LOCAL
from ..image.build_limit import limit_builder
from ..image.images import Builder
from ..rollout import site
from ..rollout.applying import Applier
from ..rollout.fetching import announce_images
from ..rollout.lock import Lock
from ..rollout.rolling import Rollout, RolloutError
from .planning import Release


def announce_release(deployment: Deployment, release: Release, lock: Lock, recorder: Recorder) -> Rollout:
    """Let the hosts fetch the new images, and the cluster note how the site answers. Return the rollout to come."""
    client, options, outcome = deployment.client, deployment.options, deployment.outcome
    state, plan = release.state, release.plan
    outcome.warnings += [
        f"cannot read the image of service {change.name}. If it declares a VOLUME, that data may be lost; list "
        f"the folder under volumes."
        for change in plan.services.values()
        if change.short in plan.unread
    ]
    backups = BackupMaker(client, recorder, options.timeout, outcome.backups)
    applier = Applier(deployment.access, deployment.services, lock, options, outcome.done, backups)
    restore = partial(deployment.takeover.restore_images, partial(_find_builder, deployment))
    if not options.uses_key:
        announce_images(deployment.services, plan)
    check = site.begin_site_check(client, state, recorder.entry_id, plan) if options.wait else None
    rollout = Rollout(client, state, plan, applier, options, withdraws=True, restore_images=restore, site=check)
    recorder.is_whole = not state.services
    return rollout


def _find_builder(deployment: Deployment) -> Builder:
    """Return the frontend's builder, within the limit of the host that builds now."""
    client, build_image = deployment.client, deployment.frontend.build_image
    if deployment.options.builder == LOCAL:
        return build_image
    host = deployment.options.builder or client.get("/info")["Swarm"]["NodeID"]
    return limit_builder(build_image, client, inspect_node(client, host), deployment.outcome.warnings)


def apply_release(deployment: Deployment, rollout: Rollout, lock: Lock) -> None:
    """Run the rollout. Raises RolloutError if a service fails."""
    outcome = deployment.outcome
    outcome.statuses = rollout.statuses
    try:
        rollout.run(deployment.frontend.show_progress, deployment.tell)
        outcome.warnings += rollout.list_doubts()
    finally:  # the reader has named the unknown labels, with their lines
        outcome.warnings[:] = [text for text in outcome.warnings if not text.startswith(IGNORED)]
    if deployment.options.wait:
        missing = folder_reading.check_merged_files(
            deployment.client, deployment.desired.name, rollout.services.values()
        )
        if missing:
            raise RolloutError("\n".join(["the services run, but not with all files of the project", *missing]))
    lock.confirm()
