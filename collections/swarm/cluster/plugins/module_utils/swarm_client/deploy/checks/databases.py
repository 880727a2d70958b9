"""Stops a deployment or a rollback that would separate PostgreSQL from its data, or spoil its indexes.

It asks the hosts about images and volumes, and data/postgres.py decides. A deployment plans again after its pulls and
builds, so this check sees each new image before a service changes.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache, partial

from ...api.errors import ApiError, ClientError
from ...api.objects import inspect_node
from ...api.parts import container_of, image_of, spec_of
from ...api.schema import ServiceSpec
from ...resources.image_copies import list_image_hosts
from ...resources.service import Services
from ...resources.service_values import mode_of
from ...rules.findings import Finding, Kind, Severity
from ..changes import DeclareService, Plan
from ..data import postgres
from ..data.folder_reading import find_host
from ..data.postgres import ImageFacts
from ..desired import Locate, parse_environment
from ..state import State

DATABASE = Kind(
    "database",
    Severity.CONSENT,
    "the service",
    "An old image would open data that a newer one may have converted. Or PostgreSQL would start empty, on the data "
    "of another major version, or with a mount that it refuses.",
    flag="allow_database_change",
)
COLLATION = Kind(
    "collation",
    Severity.CONSENT,
    "the service",
    "PostgreSQL's new image sorts text differently, so its indexes would miss rows.",
)
_RELOAD = "Keep an image of the same system, or dump and load the data as docs/how-to/postgres-upgrade.md shows."
_REINDEX = "Rebuild the indexes afterwards, as docs/how-to/postgres-upgrade.md shows."
_ADVICE = "Keep the image, the mount and PGDATA that fit the data, or upgrade as docs/how-to/postgres-upgrade.md shows."


def check_databases(
    services: Services, state: State, plan: Plan, at: Locate, pull: Callable[[str], None] | None = None
) -> Iterator[Finding]:
    """Yield the services whose server and data may not fit. `pull` fetches an unknown image."""
    for change in plan.services.values():
        for found in _check_service(services, state, plan, change, pull):
            if found.severity is Severity.CONSENT:
                yield replace(found, fact=at(change.short, "Image", found.fact))
            elif found.severity is Severity.WARNING:
                yield replace(found, fact=f"service {change.name}: {found.fact}")
            else:
                yield found


def _check_service(
    services: Services, state: State, plan: Plan, change: DeclareService, pull: Callable[[str], None] | None
) -> Iterator[Finding]:
    former = spec_of(change.current) or state.departed.get(change.name, {}).get("Spec", {})
    specs = [former, change.spec] if former else [change.spec]
    has_storage = any(any(postgres.locate_mounts(spec).values()) for spec in specs)
    is_same = former and _list_inputs(former) == _list_inputs(change.spec)
    is_unbuilt = change.short in state.images and not state.images[change.short].reference
    if not has_storage or is_same or is_unbuilt or mode_of(change.spec).endswith("-job"):
        return
    reference = image_of(change.spec)
    image = _read_image(services, state, reference)
    if image and not postgres.describe_server(change.spec, image):
        return
    former_image = _read_image(services, state, image_of(former)) if former else None
    old = postgres.describe_server(former, former_image) if former_image else None
    if old and pull and (not image or image.is_guess):
        with contextlib.suppress(ClientError):
            pull(reference)
        image = _read_image(services, state, reference)
    if old and not image:
        text = f"The PostgreSQL version of {change.short} is not checked until a host has its new image."
        yield Finding(DATABASE, change.short, text, "", Severity.NOTE)
    new = postgres.describe_server(change.spec, image, change.short in plan.unread) if image else None
    if new is None:
        return
    read_volume = cache(partial(_read_volume, services, state))
    text, needs_consent = postgres.judge_change(old, new, specs, read_volume)
    if needs_consent:
        yield Finding(DATABASE, change.short, text, _ADVICE)
    elif text:
        yield Finding(DATABASE, change.short, text).to_warning()
    if not old and not new.has_own_command:
        former, old = _find_former_server(services, state, new)
    if old and reference != image_of(former):
        finding = _compare_libraries(change.short, old, new)
        if finding and postgres.inherits_indexes(old, new, [former, change.spec], read_volume):
            yield finding


def _find_former_server(
    services: Services, state: State, new: postgres.Server
) -> tuple[ServiceSpec, postgres.Server | None]:
    """Return the spec and the server of the service that has had this data under another name."""
    for spec in [it["Spec"] for it in state.all_services] + [it["Spec"] for it in state.departed.values()]:
        places = postgres.locate_mounts(spec).values()
        if new.place and any(place and place.volume == new.place.volume for place in places):
            image = _read_image(services, state, image_of(spec))
            old = postgres.describe_server(spec, image) if image else None
            if old and old.place == new.place and not old.has_own_command:
                return spec, old
    return {}, None


def _compare_libraries(short: str, old: postgres.Server, new: postgres.Server) -> Finding | None:
    verdict = postgres.judge_libraries(old.library, new.library)
    if verdict is None:
        text = f"The C library of {short} is not checked, because no host can tell it for the old or for the new image."
        return Finding(COLLATION, short, text, "", Severity.NOTE)
    text, needs_consent = verdict
    if needs_consent:
        return Finding(COLLATION, short, text, _RELOAD)
    return Finding(COLLATION, short, text, _REINDEX).to_warning() if text else None


def _list_inputs(spec: ServiceSpec) -> list[object]:
    """Return the parts of a spec that choose a server and its data."""
    variables = parse_environment(container_of(spec).get("Env"))
    return [image_of(spec), variables.get("PGDATA"), variables.get("PGDATAOLD"), postgres.locate_mounts(spec)]


def _read_image(services: Services, state: State, reference: str) -> ImageFacts | None:
    client, digest = services.client_for(reference), reference.partition("@")[2]
    config = next((it.get("Config") for it in state.built.values() if it["Id"] == digest), None)
    with contextlib.suppress(ApiError):  # an access key may not see every image
        hosts = [] if config else state.image_hosts.get(reference) or list_image_hosts(client, reference)
        if host := next((it for it in hosts if it.get("ID")), None):
            return ImageFacts(host["Postgres"], host["Volumes"])
    if config:
        return ImageFacts(config.get("Env") or (), list(config.get("Volumes") or ()))
    return postgres.guess_image(reference)


def _read_volume(services: Services, state: State, volume: str) -> dict[str, str] | None:
    """Return what a volume's host reports about the PostgreSQL data folders in it.

    Returns None for a host's folder, a driver's volume, a host that is down, and a volume too large to search."""
    client = services.client
    if not volume or "{{" in volume:
        return None
    try:
        if not (node := find_host(volume, state)):
            hosts = client.get(f"/swarm-agent/v1/volume-hosts/{volume}")
            holders = [host["Hostname"] for host in hosts if "Volume" in host]
            if len(holders) != 1:
                return None if hosts else {}
            node = inspect_node(client, holders[0])["ID"]
        folders = client.get(f"/swarm-agent/v1/nodes/{node}/folders/{volume}", postgres=True)["Postgres"]
    except ApiError:
        return None
    return None if folders is None else dict(folders)
