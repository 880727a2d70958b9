"""Decides when a service that was removed from the file must stop before another starts, as after a rename. No I/O."""

from __future__ import annotations

from typing import Any

from ..api.parts import container_of, ports_of, replicas_of
from ..api.schema import ServiceSpec
from ..rules.conversions import SYSTEM_PATHS
from .routes import read_route_claims

PRUNE = "--prune (prune in Ansible)"


def is_system_path(path: str) -> bool:
    """Return whether a host path belongs to the operating system, and so holds no service's data."""
    return f"{path}/".startswith(SYSTEM_PATHS)


def _list_data_mounts(spec: ServiceSpec) -> set[tuple[str, str]]:
    """Return the source and target of each mount that may hold shared data. Sources with `.Service.` are private."""
    found = set()
    for mount in container_of(spec).get("Mounts") or []:
        source = mount.get("Source")
        if not source or mount.get("ReadOnly"):
            continue
        is_private = ".Service." in source or mount.get("Type") == "content"  # each task has its own copy of content
        if not is_private and not is_system_path(source):
            found.add((source, mount["Target"].rstrip("/")))
    return found


def _list_exclusive_claims(spec: ServiceSpec) -> set[tuple[Any, ...]]:
    ports = [port for port in ports_of(spec) if port.get("PublishedPort")]
    return {
        *(("data", source) for source, _target in _list_data_mounts(spec)),
        *(("port", port["PublishedPort"], port.get("Protocol") or "tcp") for port in ports),
        *(("name", *claim) for claim in read_route_claims(spec.get("Labels") or {})),
    }


def is_in_the_way(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether two specs write to the same data, publish the same port or ask for the same route."""
    return not _list_exclusive_claims(old).isdisjoint(_list_exclusive_claims(new))


def shares_data(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether two specs write to the same data."""
    return bool(list_common_data(old, new))


def list_common_data(old: ServiceSpec, new: ServiceSpec) -> set[str]:
    """Return the volumes and host paths that both specs write to."""
    return dict(_list_data_mounts(old)).keys() & dict(_list_data_mounts(new)).keys()


def find_inherited_data(old: ServiceSpec, new: ServiceSpec) -> str:
    """Return a source that both specs write to at the same path, as after a rename; "" if none or `old` is stopped.

    A replicated job counts as stopped."""
    is_stopped = replicas_of(old) == 0 or "ReplicatedJob" in (old.get("Mode") or {})
    return "" if is_stopped else find_shared_data(old, new)


def find_shared_data(one: ServiceSpec, other: ServiceSpec) -> str:
    """Return a source that both specs write to at the same path, whether or not they run; "" if there is none."""
    return min((source for source, _target in _list_data_mounts(one) & _list_data_mounts(other)), default="")


def describe_second_writer(new: str, old: str, source: str) -> str:
    """Return the message for a new service that would write to an old service's data."""
    return (
        f"service {new} would write to {source} while {old}, which is not in the files, still does. If you renamed "
        f"the service, deploy with {PRUNE}, which stops the old service first."
    )


def frees_claim(before: ServiceSpec, after: ServiceSpec, taker: ServiceSpec) -> bool:
    """Return whether a change of one service frees a port or a route that another one asks for."""
    freed = _list_exclusive_claims(before) - _list_exclusive_claims(after)
    return any(claim[0] != "data" for claim in freed & _list_exclusive_claims(taker))
