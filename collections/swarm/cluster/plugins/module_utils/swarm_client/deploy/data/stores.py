"""Finds the services whose image owns the format of their data. No I/O.

A new version of such a program may convert its files when it starts, and the old version may then damage them.
"""

from __future__ import annotations

from collections.abc import Iterable

from ...api.parts import image_of, labels_of
from ...api.schema import ServiceSpec
from ...resources.service_values import mode_of
from ...resources.stack import NAMESPACE
from ...resources.stack_successors import shares_data
from ...rules.programs import BUILDS, Program, recognise_program
from ..desired import Desired
from ..state import list_mounts


def is_database(spec: ServiceSpec, base: str = "") -> bool:
    """Return whether a deployed service is a well-known database. `base` is the image below its build."""
    targets = [mount["Target"] for mount in list_mounts(spec) if not mount.get("ReadOnly")]
    image, labels = image_of(spec), labels_of(spec)
    if image.startswith(BUILDS):  # its usual name would end with the service's
        image = spec["Name"].removeprefix(f"{labels.get(NAMESPACE)}_")
    program = recognise_program(labels, [base, image], targets)
    return program is not None and program.is_database


def declares_database(desired: Desired, short: str) -> bool:
    """Return whether a service of the files is a well-known database."""
    return find_declared_database(desired, short) is not None


def find_declared_database(desired: Desired, short: str) -> Program | None:
    """Return the well-known database that a service of the files runs."""
    given, base = desired.services[short], desired.steps[short].get("base_image", "")
    targets = [mount["target"] for mount in given["mounts"] if not mount.get("readonly")]
    program = recognise_program(given["labels"], [base, given["image"]], targets)
    return program if program is not None and program.is_database else None


def is_application(spec: ServiceSpec, others: Iterable[ServiceSpec]) -> bool:
    """Return whether a service runs the project's own code, because the project also runs its image as a job or
    without this data."""
    image = image_of(spec)
    twins = [it for it in others if image_of(it) == image and it["Name"] != spec["Name"]]
    return any(mode_of(it).endswith("-job") or not shares_data(it, spec) for it in twins)
