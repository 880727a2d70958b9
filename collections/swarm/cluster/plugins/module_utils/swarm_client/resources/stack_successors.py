"""Tells when a service that has left the file must end before another one starts, as after a rename. No I/O."""

from __future__ import annotations

from typing import Any

from ..api.answers import Json
from .patch import read
from .routes import claims_of

PRUNE = "--prune (prune in Ansible)"
_OF_THE_SYSTEM = ("/dev/", "/etc/localtime", "/etc/timezone", "/proc/", "/run/", "/sys/", "/var/run/")


def is_of_the_system(path: str) -> bool:
    """Whether a path of the host holds no service's data."""
    return f"{path}/".startswith(_OF_THE_SYSTEM)


def _written(spec: Json) -> set[tuple[str, str]]:
    """The source and target of each mount that may hold the service's data. Its own name makes a source unique."""
    found = set()
    for mount in read(spec, "TaskTemplate.ContainerSpec.Mounts") or []:
        source = mount.get("Source")
        if not source or mount.get("ReadOnly"):
            continue
        is_private = ".Service." in source or mount.get("Type") == "content"  # each task has its own copy of content
        if not is_private and not is_of_the_system(source):
            found.add((source, mount["Target"].rstrip("/")))
    return found


def _exclusive(spec: Json) -> set[tuple[Any, ...]]:
    ports = [port for port in read(spec, "EndpointSpec.Ports") or [] if port.get("PublishedPort")]
    return {
        *(("data", source) for source, _target in _written(spec)),
        *(("port", port["PublishedPort"], port.get("Protocol") or "tcp") for port in ports),
        *(("name", *claim) for claim in claims_of(spec.get("Labels") or {})),
    }


def is_in_the_way(old: Json, new: Json) -> bool:
    """Whether two specs write to the same data, publish the same port or ask for the same route."""
    return not _exclusive(old).isdisjoint(_exclusive(new))


def shares_data(old: Json, new: Json) -> bool:
    """Whether two specs write to the same data."""
    return any(claim[0] == "data" for claim in _exclusive(old) & _exclusive(new))


def inherited_data(old: Json, new: Json) -> str:
    """A source that both specs write to at the same path, as one program under two names does; "" if there is none."""
    is_stopped = read(old, "Mode.Replicated.Replicas") == 0 or "ReplicatedJob" in (old.get("Mode") or {})
    return "" if is_stopped else same_data(old, new)


def same_data(one: Json, other: Json) -> str:
    """Like `inherited_data`, whether or not they run."""
    return min((source for source, _target in _written(one) & _written(other)), default="")


def second_writer(new: str, old: str, source: str) -> str:
    """The message about a new service with `inherited_data`."""
    return (
        f"service {new} would write to {source} while {old}, which is not in the files, still does. If you renamed "
        f"the service, deploy with {PRUNE}, which ends the old one first."
    )


def hands_over(before: Json, after: Json, taker: Json) -> bool:
    """Whether a change of one service frees a port or a route that another one asks for."""
    return any(claim[0] != "data" for claim in (_exclusive(before) - _exclusive(after)) & _exclusive(taker))
