"""Finds the deployed services that the default for volumes concerns, for the duties of an upgrade. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ...api.parts import labels_of, replicas_of, volume_options_of
from ...api.schema import Mount, ServiceSpec
from ...resources.service_values import mode_of
from ...resources.volumes import LABEL
from ..desired import COMPOSE_LABEL
from ..state import SLOT, list_mounts
from .storage import read_fixed_host


def find_adopted(specs: Sequence[ServiceSpec]) -> Iterator[str]:
    """Yield the services outside of projects whose volumes the cluster begins to manage."""
    for spec in specs:
        if _is_default_candidate(spec) and not _has_spread_sharer(spec, specs):
            yield spec["Name"]


def find_undecided(specs: Sequence[ServiceSpec]) -> Iterator[str]:
    """Yield the services that can start without their data, and whose next deployment may ask what to do."""
    for spec in specs:
        if read_fixed_host(spec):
            continue
        is_of_project = COMPOSE_LABEL in labels_of(spec) and _is_unlabelled_writer(spec)
        if is_of_project or (_is_default_candidate(spec) and _has_spread_sharer(spec, specs)):
            yield spec["Name"]


def _list_local_mounts(spec: ServiceSpec) -> Iterator[Mount]:
    for mount in list_mounts(spec):
        driver = volume_options_of(mount).get("DriverConfig") or {}
        is_plain = driver.get("Name", "") in ("", "local") and not driver.get("Options")
        if mount.get("Type") == "volume" and mount.get("Source") and is_plain:
            yield mount


def _list_written(spec: ServiceSpec) -> list[str]:
    return [mount["Source"] for mount in _list_local_mounts(spec) if not mount.get("ReadOnly")]


def _is_unlabelled_writer(spec: ServiceSpec) -> bool:
    return LABEL not in labels_of(spec) and mode_of(spec) == "replicated" and bool(_list_written(spec))


def _is_default_candidate(spec: ServiceSpec) -> bool:
    has_one_writer = replicas_of(spec) == 1 or all(map(SLOT.search, _list_written(spec)))
    return COMPOSE_LABEL not in labels_of(spec) and _is_unlabelled_writer(spec) and has_one_writer


def _has_spread_sharer(spec: ServiceSpec, specs: Sequence[ServiceSpec]) -> bool:
    """Return whether a global service, or one with several replicas, mounts one of the service's volumes."""
    sources = {mount["Source"] for mount in _list_local_mounts(spec)}
    others = [other for other in specs if other is not spec and LABEL not in labels_of(other)]
    spread = [other for other in others if mode_of(other).startswith("global") or (replicas_of(other) or 0) > 1]
    return any(mount["Source"] in sources for other in spread for mount in _list_local_mounts(other))
