"""Checks the new images of services with `pull_policy: never`.

Each manager has its own tags. After a failover, a name may mean an image that was loaded there long ago.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

from ...api.answers import Json
from ...resources.image_copies import list_image_hosts
from ...resources.patch import read
from ...resources.service import IMAGE, Services
from ...resources.service_values import image_name
from ...rules.findings import Finding, Kind, Severity
from ...rules.remedies import Action
from ..changes import NO_IMAGE, Plan
from ..desired import Desired
from ..state import State

OLDER_IMAGE = Kind(
    "older-image", Severity.CONSENT, "the service", "The manager's image is older than the one that runs."
)


def check_local_images(services: Services, desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield the services that would get a registry's image, or an older build of the same name."""
    for short, step in desired.steps.items():
        if not step.get("never_pulls") or short not in plan.services:
            continue
        image, running = state.images[short].reference, read(state.find_spec(short), IMAGE) or ""
        if "@" not in image or image == running:
            continue
        name, client = image_name(image), services.client_for(image)
        copies = list_image_hosts(client, image)
        local_ids = _collect_local_ids(list_image_hosts(client, name), state.manager)
        if not any(copy.get("ID") in local_ids for copy in copies):
            fact = f"{name} would come from its registry, which `pull_policy: never` forbids"
            remedy = f"Load the image with {Action.LOAD_IMAGE(name)}, or remove `pull_policy`."
            yield Finding(NO_IMAGE, image, desired.prefix_place(short, "Image", fact), remedy)
        elif running and image_name(running) == name:
            built, running_built = _read_build_time(copies), _read_build_time(list_image_hosts(client, running))
            if built and running_built and built < running_built:
                fact = f"the manager's image {name} was built before the one that runs"
                remedy = f"Load the newer image with {Action.LOAD_IMAGE(name)}."
                yield Finding(OLDER_IMAGE, short, desired.prefix_place(short, "Image", fact), remedy)


def _collect_local_ids(copies: list[Json], manager: str) -> set[str]:
    """Return the id that a name has on this manager, or else its ids on the other hosts."""
    present = [copy for copy in copies if copy.get("ID")]
    own = [copy for copy in present if copy.get("NodeID") == manager]
    return {copy["ID"] for copy in own or present}


def _read_build_time(copies: list[Json]) -> datetime | None:
    return next((datetime.fromisoformat(copy["Created"]) for copy in copies if copy.get("Created")), None)
