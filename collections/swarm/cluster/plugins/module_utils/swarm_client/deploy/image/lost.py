"""Services whose image was loaded by hand, and was lost with the hosts that had it."""

from __future__ import annotations

from collections.abc import Iterator

from ...api.client import Client
from ...api.parts import image_of, replicas_of
from ...resources import image_copies
from ...resources.service import Services
from ...rules.findings import Finding
from ...rules.remedies import Action
from .. import progress
from ..changes import NO_IMAGE, Plan
from ..desired import Desired
from ..state import State
from .images import is_available


def find_imageless(client: Client, desired: Desired, state: State) -> frozenset[str]:
    """Return the services without a build whose image is lost. It asks only if such a service lacks its tasks."""
    running = {task["ServiceID"] for task in state.running_tasks}
    idle = {
        short: image_of(service["Spec"])
        for short, given in desired.services.items()
        if given.get("replicas") != 0
        if (service := state.find_service(short)) and service["ID"] not in running and not desired.steps[short]["build"]
    }
    if not idle:
        return frozenset()
    lost = image_copies.find_lost(client, state.stack, idle.values())
    return frozenset(short for short, image in idle.items() if image in lost)


def check_lost_images(services: Services, desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a refusal for each service that would wait for its lost image. One that starts no task gets a warning."""
    for short in sorted(state.imageless):
        image = state.images[short].reference
        if image != image_of(state.find_spec(short)) or is_available(services.client_for(image), image):
            continue
        name = image.partition("@")[0]
        text = (
            f"the image {name} was loaded by hand, and no host has it any more. "
            f"Load it again with {Action.LOAD_IMAGE(name)}, or push it to a registry"
        )
        spec = plan.services[short].spec if short in plan.services else state.find_spec(short) or {}
        needs_task = replicas_of(spec) != 0 and not progress.runs_once({"Spec": spec})
        finding = Finding(NO_IMAGE, image, desired.prefix_place(short, "Image", text))
        yield finding if needs_task and not desired.stack_file else finding.to_warning()
