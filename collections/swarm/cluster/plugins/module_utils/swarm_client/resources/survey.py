"""What the hosts have that the cluster did not create, as far as it concerns one stack.

An access key gets the conflicts without the names, ids, images and paths of others.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from urllib.parse import quote_plus

from ..api.answers import parse_answer
from ..api.client import Client
from ..api.reading import Access
from ..rules.words import join_names

QUERY_BYTES = 128 * 1024  # half of the largest head that an agent accepts


@dataclass(frozen=True)
class Port:
    """A port of the host. `address` is "" for all of its addresses."""

    number: int
    protocol: str = "tcp"
    address: str = ""


@dataclass(frozen=True)
class Mount:
    """`source` is the name of a "volume", or the host's path of a "bind"."""

    type: str
    source: str
    target: str = ""
    is_writable: bool = False


@dataclass(frozen=True)
class Container:
    """A container that is no task."""

    id: str = ""
    name: str = ""
    project: str = ""  # of Compose, like the next two
    service: str = ""
    is_one_off: bool = False
    image: str = ""
    state: str = ""
    restart: str = ""
    has_run: bool = False
    starts_at_boot: bool = False
    copy_of: str = ""  # the stack's service whose program it runs on the same data
    mounts: tuple[Mount, ...] = ()
    ports: tuple[Port, ...] = ()  # those that it serves now

    @property
    def runs(self) -> bool:
        """Return whether it runs, is paused or restarts."""
        return self.state not in ("created", "exited", "dead")


@dataclass(frozen=True)
class Listener:
    """A server outside of containers. `process` is "" if it is unknown."""

    port: Port
    process: str = ""


@dataclass(frozen=True)
class Network:
    """A network of one host."""

    name: str
    id: str = ""
    driver: str = ""
    project: str = ""


@dataclass(frozen=True)
class OutdatedName:
    """A container's name that stays reserved without a task, because these volumes have newer data than Compose."""

    name: str
    volumes: tuple[str, ...] = ()


@dataclass(frozen=True)
class HostSurvey:
    """One host's answer. `error` says why there is none."""

    node_id: str = ""
    hostname: str = ""
    error: str = ""
    containers: tuple[Container, ...] = ()
    listeners: tuple[Listener, ...] = ()
    networks: tuple[Network, ...] = ()
    reserved: tuple[str, ...] = ()  # the names of containers that the stack's tasks keep from its Compose project
    outdated: tuple[OutdatedName, ...] = ()


def survey_hosts(
    client: Client, stack: str, volumes: Iterable[str] = (), ports: Iterable[str] = (), networks: Iterable[str] = ()
) -> tuple[HostSurvey, ...]:
    """Return the Compose project of the stack's name, and whatever has these volumes, ports (as 80/tcp) or networks."""
    lists = {"volumes": sorted(volumes), "ports": sorted(ports), "networks": sorted(networks)}
    parts = 1 + len(quote_plus(str(lists))) // QUERY_BYTES
    hosts: dict[str, HostSurvey] = {}
    for part in range(parts):
        for host in _ask_hosts(client, stack, {key: ",".join(names[part::parts]) for key, names in lists.items()}):
            hosts[host.node_id] = _merge_answers(hosts.get(host.node_id, host), host)
    return tuple(hosts.values())


def _merge_answers(first: HostSurvey, second: HostSurvey) -> HostSurvey:
    return replace(
        first,
        error=first.error or second.error,
        containers=tuple(dict.fromkeys(first.containers + second.containers)),
        listeners=tuple(dict.fromkeys(first.listeners + second.listeners)),
        networks=tuple(dict.fromkeys(first.networks + second.networks)),
    )


def _ask_hosts(client: Client, stack: str, query: dict[str, str]) -> tuple[HostSurvey, ...]:
    found = client.get(f"/swarm-agent/v1/surveys/{stack}", **query)
    return tuple(parse_answer(HostSurvey, host) for host in found)


def explain_reservations(hosts: Iterable[HostSurvey]) -> list[str]:
    """Return a note for each host on which Compose cannot start, even after the stack's removal."""
    notes = []
    for host in (it for it in hosts if it.outdated):
        names = [it.name for it in host.outdated]
        volumes = sorted({volume for it in host.outdated for volume in it.volumes})
        notes.append(
            f"Compose cannot start {join_names(names)} on {host.hostname} while the cluster manages "
            f"{', '.join(volumes)}, because it would find outdated data. To return to Compose, follow "
            '"Go back" in docs/how-to/from-compose.md.'
        )
    return notes


def await_release(client: Client, stack: str, timeout: int = 120) -> None:
    """Wait until no task keeps Compose from its data, once the stack's services are removed. Raises ClientError."""

    def ask() -> tuple[bool, list[str]]:
        names = []
        for host in survey_hosts(client, stack):
            beside_tasks = (it.name for it in host.containers if it.copy_of)
            names += [f"{name} on {host.hostname}" for name in (*host.reserved, *beside_tasks)]
        return not names, names

    Access(client, False, timeout).wait_until(ask, f"the tasks of {stack} still keep Compose from its data")
