"""Predicts whether a change replaces a service's tasks. The cluster decides by its `is_dirty`. No I/O."""

from __future__ import annotations

import copy
import enum
import re

from ...api.parts import container_of, labels_of, ports_of, replicas_of, spec_of, template_of
from ...api.schema import ServiceSpec
from ...resources.routes import HOST_LABEL
from ...resources.service_values import mode_of
from ..changes import DeclareService
from ..progress import CRON_LABEL

NEW_BUILD = " (new build)"
"""Follows the name of an image that is not built yet."""
_TASK_LABEL = re.compile(
    r"swarm\.(task\.(devices|privileged|pid|ipc|shm_size|runtime|gpus|socket|links|domainname)|publish\..+)"
)
_LISTENER_LABEL = re.compile(r"swarm\.http\.(routes\.[^.]+\.)?(port|protocol)")


class Restart(enum.Enum):
    """The values appear in the JSON of a plan."""

    YES = "yes"
    NO = "no"
    IF_IMAGE_CHANGES = "if-image-changes"  # other files in a build's context may still give the same image
    IF_UNSUITED = "if-unsuited"  # a task stays if it meets the new placement and has the routed ports


def predict_restart(change: DeclareService) -> Restart:
    """Return whether the change replaces running tasks, or runs a job again."""
    old, new = spec_of(change.current), change.spec
    if not old or CRON_LABEL in labels_of(new) or starts_or_stops(change):
        return Restart.NO
    is_unbuilt = str(change.after.get("image")).endswith(NEW_BUILD)
    if mode_of(new).endswith("-job") and change.after.keys() != {"image"}:
        return Restart.YES
    if _extract_task(old, is_unbuilt) != _extract_task(new, is_unbuilt):
        return Restart.YES
    if is_unbuilt:
        return Restart.IF_IMAGE_CHANGES
    is_routed = all(HOST_LABEL in labels_of(spec) for spec in (old, new))
    has_other_listeners = is_routed and _select_labels(old, _LISTENER_LABEL) != _select_labels(new, _LISTENER_LABEL)
    has_other_placement = template_of(old).get("Placement") != template_of(new).get("Placement")
    return Restart.IF_UNSUITED if has_other_listeners or has_other_placement else Restart.NO


def starts_or_stops(change: DeclareService) -> bool:
    """Return whether the service has no replicas before the change, or after it."""
    return 0 in (replicas_of(spec_of(change.current)), replicas_of(change.spec))


def needs_double_room(change: DeclareService) -> bool:
    """Return whether all new tasks start while all old ones run."""
    config = change.spec.get("UpdateConfig") or {}
    is_at_once = config.get("Order") == "start-first" and not config.get("Parallelism")
    return is_at_once and predict_restart(change) is not Restart.NO


def _extract_task(spec: ServiceSpec, without_image: bool) -> tuple[object, ...]:
    """Return the parts of a spec that cannot change in a running task."""
    spec = copy.deepcopy(spec)
    template_of(spec).pop("Placement", None)
    if without_image:
        container_of(spec).pop("Image", None)
    endpoint = (spec.get("EndpointSpec") or {}).get("Mode") or "vip", ports_of(spec)
    return spec.get("TaskTemplate"), endpoint, _select_labels(spec, _TASK_LABEL)


def _select_labels(spec: ServiceSpec, pattern: re.Pattern[str]) -> dict[str, str]:
    return {name: value for name, value in labels_of(spec).items() if pattern.fullmatch(name)}
