"""The phase "confirm": after a release has succeeded, wait for routes, volumes and spare images. It changes nothing."""

from __future__ import annotations

from ...api.answers import Json
from ...api.client import Client
from ...api.objects import list_tasks
from ...api.polling import Tell, ignore, poll_until
from ...api.schema import VolumeInfo
from ...api.waits import explain_wait
from ...resources import volumes
from ...resources.routes import HOST_LABEL, read_routes
from ..data import writes
from ..data.project_folders import CONTENT
from ..deployment import Deployment
from ..desired import Desired
from ..image.spares import await_spares
from ..rollout.reports import list_urls
from ..state import make_stack_filter

POLL = 0.15  # seconds
SETTLE_SECONDS = 20
"""How long a deployment waits for the owners of volumes, and for certificates."""


def confirm_release(deployment: Deployment) -> None:
    """Report on a release that has succeeded, and wait for its watch if the user has asked for that."""
    deployment.follower.note_addresses()
    _await_results(deployment)
    if deployment.options.waits_for_watch:
        deployment.follower.await_watch(deployment.desired.variables.get("confidential", {}))


def _await_results(deployment: Deployment) -> None:
    """Look at what a running task does not show: its routes, its volumes, and what its predecessor wrote."""
    client, desired, outcome, tell = deployment.client, deployment.desired, deployment.outcome, deployment.tell
    if routed := list_routed_services(desired):
        outcome.urls = await_urls(client, routed, deployment.options.wait, tell)
    if not deployment.options.wait:
        return
    told = "\n".join(outcome.warnings)
    problems = [(entry["url"], text) for entry in outcome.urls for text in entry["problems"]]
    outcome.warnings += [f"{url}: {text}" for url, text in problems if text not in told]
    if outcome.plan.volumes:
        outcome.warnings += _await_volumes(client, outcome.plan.volumes, tell)
    if any(folder["kind"] == CONTENT for folder in desired.folders):
        services = deployment.list_own_services()
        tasks = list_tasks(client, filters=make_stack_filter(desired.name))
        outcome.warnings += writes.warn_of_lost_writes(services, tasks)
    built = {image["Id"] for image in deployment.images.found.values()}
    outcome.warnings += await_spares(client, desired.name, deployment.options.timeout, built, tell)


def list_routed_services(desired: Desired) -> set[str]:
    """Return the full names of the services that have a host name."""
    return {desired.to_full_name(short) for short, it in desired.services.items() if HOST_LABEL in it["labels"]}


def await_urls(client: Client, routed: set[str], wait: bool = True, tell: Tell = ignore) -> list[Json]:
    """Return the URLs of these services once the routers have their guards and certificates, or at the timeout."""

    def list_own_urls() -> list[Json]:
        return list_urls(read_routes(client)["Routes"], routed)

    with explain_wait(tell, "Waiting for the routes and their certificates."):
        seconds = SETTLE_SECONDS if wait else 0
        return poll_until(list_own_urls, lambda urls: all(it["state"] != "pending" for it in urls), seconds, POLL)


def _await_volumes(client: Client, names: set[str], tell: Tell) -> list[str]:
    """Return the problems of these volumes once the cluster has found their data, or at the timeout."""

    def list_volumes() -> list[VolumeInfo]:
        return [volume for volume in volumes.list_managed_volumes(client) if volume["Name"] in names]

    with explain_wait(tell, "Waiting until the cluster has found the data of the volumes."):
        found = poll_until(
            list_volumes, lambda own: all(it["State"] != "searching" for it in own), SETTLE_SECONDS, POLL
        )
    return [it["Problem"] for it in found if it.get("Problem")]
