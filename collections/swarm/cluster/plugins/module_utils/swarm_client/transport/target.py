"""Decides which cluster a command acts on.

Options come first, then variables, then the current Docker context, then the remembered cluster. A current context
that only means this machine's engine does not count, because Docker Desktop and its like always select one.
SWARM_HOST wins over Docker's variables, which a pipeline needs for its own engine.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from ..api import levels
from ..api.client import SOCKET, Client
from ..api.errors import ClientError
from . import clusters
from .endpoint import ENGINE_SOCKETS, Endpoint, find_endpoint
from .tunnel import parse_ssh_login

USER = "swarm-access"  # of access keys; importing the agent's model would slow down every command


@dataclass(frozen=True)
class Target:
    """The managers to try, in this order. `cluster` is set if it is a remembered one."""

    endpoints: tuple[Endpoint, ...]
    cluster: clusters.Cluster | None = None
    ssh_options: Mapping[str, Sequence[str]] = field(default_factory=dict)  # by URL

    def prefer_endpoint(self, endpoint: Endpoint) -> None:
        """Let the next command begin with this manager, so that it does not wait for a dead one again."""
        if self.cluster and endpoint != self.endpoints[0]:
            with contextlib.suppress(ClientError):  # the folder may be read-only
                known = clusters.load_cluster(self.cluster.name).managers
                clusters.store_managers(self.cluster, sorted(known, key=lambda url: url != endpoint.url))


def find_target(host: str | None, context: str | None, name: str | None) -> Target:
    """Return the cluster that the options, the variables or the configuration select. Raises ClientError."""
    if not (host or context or name) and (host := os.environ.get("SWARM_HOST")) is not None:
        if os.environ.get("SWARM_CLUSTER"):
            raise ClientError(
                "both SWARM_CLUSTER and SWARM_HOST are set; unset one, or choose with --cluster or --host"
            )
        if not host.strip():
            raise ClientError("SWARM_HOST is empty; set it, unset it, or choose with --cluster or --host")
        if host.lstrip().startswith(("'", '"')):
            raise ClientError("SWARM_HOST begins with a quote; give its value without the quotes")
    if host and host.lstrip().startswith("ssh://"):
        return _parse_manager_list(host)
    variable = next(filter(os.environ.get, ("DOCKER_HOST", "DOCKER_CONTEXT")), "")
    if not (host or context or name) and (name := os.environ.get("SWARM_CLUSTER")) and variable:
        raise ClientError(f"both SWARM_CLUSTER and {variable} are set; unset one, or choose with --cluster or --host")
    empty = [it for it in ("DOCKER_HOST", "DOCKER_CONTEXT") if os.environ.get(it) == ""]
    if empty and not (host or context or name or variable):
        raise ClientError(f"{empty[0]} is empty; set it, unset it, or choose with --cluster or --host")
    if not name:
        endpoint = find_endpoint(host, context)
        if host or context or variable or not clusters.read_current_name() or not _is_local_engine(endpoint):
            return Target((endpoint,))
    cluster = clusters.find_cluster(name or clusters.read_current_name())
    return Target(tuple(map(Endpoint, cluster.managers)), cluster)


def _parse_manager_list(text: str) -> Target:
    """Parse manager URLs that are separated by commas or spaces."""
    urls = dict.fromkeys(text.replace(",", " ").split())
    for url in urls:
        parse_ssh_login(url)  # a mistake must not stay hidden until the first manager fails
    endpoints = tuple(map(Endpoint, urls))
    if len(set(map(uses_key, endpoints))) > 1:
        raise ClientError(
            f"either all managers or none must have the user {USER}, because the user determines the permissions"
        )
    return Target(endpoints)


def uses_key(endpoint: Endpoint) -> bool:
    """Return whether the address has the ssh user for access keys."""
    return endpoint.url.startswith(f"ssh://{USER}@")


def find_socket(endpoint: Endpoint) -> str:
    """Return the socket's path on the manager. The address of a host's engine is mapped to that host's agent."""
    if endpoint.url.startswith("ssh://"):
        return urlsplit(endpoint.url).path.rstrip("/") or SOCKET
    path = endpoint.url.removeprefix("unix://")
    return SOCKET if path in ENGINE_SOCKETS and os.path.exists(SOCKET) else path


def _is_local_engine(endpoint: Endpoint) -> bool:
    path = find_socket(endpoint)
    if not endpoint.url.startswith("unix://") or path.endswith(SOCKET):
        return False
    if path in ENGINE_SOCKETS:
        return True
    try:
        Client(path, 5).call("GET", levels.PATH)
    except ClientError:
        return True
    return False
