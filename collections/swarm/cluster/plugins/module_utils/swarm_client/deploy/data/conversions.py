"""Finds the data that an old image would open after a newer one (rules/conversions.py). No I/O."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence

from ...api.parts import image_of, labels_of, spec_of
from ...api.schema import Service, ServiceSpec, Task
from ...resources.origins import Entry
from ...resources.service_values import image_name
from ...rules.conversions import REVERSIBLE, holds_data
from ..desired import Desired
from ..state import State, list_mounts
from . import stores

_VERSION = re.compile(r"v?([0-9]+(?:\.[0-9]+)*)(?![0-9a-zA-Z])")  # not the start of a commit's id


def collect_data(spec: ServiceSpec) -> set[str]:
    """Return the volumes and host paths that a service writes to."""
    return {
        mount["Source"]
        for mount in list_mounts(spec)
        if holds_data(mount.get("Type", ""), mount.get("Source", ""), is_read_only=mount.get("ReadOnly", False))
    }


def find_common_data(old: ServiceSpec, new: ServiceSpec) -> str:
    """Return data that the two specs write to with different images; "" if there is none."""
    common = collect_data(old) & collect_data(new)
    if old.get("Name") != new.get("Name"):
        common = {source for source in common if ".Service." not in source}
    return min(common, default="") if image_of(old) != image_of(new) else ""


def find_converted_data(state: State, old: ServiceSpec, new: ServiceSpec) -> str:
    """Return data of `old` that the image of `new` may have opened; "" if there is none."""
    service = state.services.get(new["Name"])
    was_old_last = service is not None and _collect_last_images(state.list_tasks(service)) == {image_of(old)}
    return "" if was_old_last else find_common_data(old, new)


def _collect_last_images(tasks: list[Task]) -> set[str]:
    """Return the image of each slot's last task that may have started, or "" if the short history has none."""
    last: dict[object, str] = {}
    for task in sorted(tasks, key=lambda task: task.get("CreatedAt", "")):
        slot = task.get("Slot") or task.get("NodeID")
        last.setdefault(slot, "")
        if _may_have_started(task):
            last[slot] = image_of({"TaskTemplate": task["Spec"]})
    return set(last.values())


def _may_have_started(task: Task) -> bool:
    status = task["Status"]
    if status["State"] == "rejected":  # a task that runs is rejected too if its host no longer suits it
        return bool(status.get("ContainerStatus", {}).get("ContainerID"))
    return status["State"] not in ("new", "pending") and task["DesiredState"] != "ready"


def endangers_data(service: Service) -> bool:
    """Return whether the service's previous spec would bring another image to data that its image may convert."""
    previous = service.get("PreviousSpec") or {}
    return REVERSIBLE not in labels_of(service) and bool(find_common_data(previous, spec_of(service)))


def owns_format(spec: ServiceSpec, state: State, built: Mapping[str, str]) -> bool:
    """Return whether a deployed service's image decides the format of its data. `built` has the base image, or "", of
    each service that the project builds."""
    name, others = spec["Name"], [it["Spec"] for it in (state.departed | state.services).values()]
    if REVERSIBLE in labels_of(spec):
        return False
    return stores.is_database(spec, built.get(name, "")) or not (name in built or stores.is_application(spec, others))


def is_declared_reversible(desired: Desired, short: str, spec: ServiceSpec) -> bool:
    """Return whether a service of the files, which is to get this spec, deserves the label REVERSIBLE."""
    step, data = desired.steps[short], collect_data(spec)
    if not data:
        return False
    if action := step.get("failure_action"):
        return action == "rollback"
    if stores.declares_database(desired, short):
        return False
    image = image_name(desired.services[short]["image"])
    twins = [it for name, it in desired.services.items() if name != short and image_name(it["image"]) == image]
    for twin in twins:
        written = {mount.get("source") for mount in twin["mounts"] if not mount.get("readonly")}
        if twin["mode"].endswith("-job") or data.isdisjoint(written):
            return True
    return bool(step["build"])


def compare_images(one: str, other: str, history: Sequence[Entry]) -> int:
    """Return a negative number if `one` is older, a positive one if it is newer, and 0 if nothing tells.

    The versions in two tags of one repository decide. Otherwise the image that the stack has had first is the older."""
    (repository, tag), (other_repository, other_tag) = _split_image(one), _split_image(other)
    if repository == other_repository:
        for number, other_number in zip(_parse_version(tag), _parse_version(other_tag), strict=False):
            if number != other_number:
                return number - other_number
    is_same_name = image_name(one) == image_name(other)
    first, other_first = (_find_first_deployment(it, history, by_digest=is_same_name) for it in (one, other))
    return (first > other_first) - (first < other_first)


def name_image_repository(image: str) -> str:
    """Return an image's name without its tag and digest."""
    return _split_image(image)[0]


def _split_image(image: str) -> tuple[str, str]:
    repository, _colon, tag = image_name(image.partition("@")[0]).rpartition(":")
    return repository, tag


def _parse_version(tag: str) -> list[int]:
    match = _VERSION.match(tag)
    return [int(part) for part in match[1].split(".")] if match else []


def _find_first_deployment(image: str, history: Sequence[Entry], *, by_digest: bool) -> float:
    """Return the number of the first good deployment with this image; infinity if the history has none."""
    numbers: list[int] = []
    for entry in history:
        if image in entry.images or (not by_digest and image_name(image) in map(image_name, entry.images)):
            numbers += [entry.restores or entry.number, *entry.repeats]
    return min(numbers, default=math.inf)
