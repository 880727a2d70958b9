"""Reads the cluster's objects, with the types of schema.py. The functions raise ClientError.

Through an `Access` in check mode, a cluster that does not exist yet has only empty lists and objects.
"""

from __future__ import annotations

from typing import Any, cast

from .client import Client
from .reading import Access
from .schema import Cluster, Config, NetworkResource, Node, Secret, Service, Task

Source = Client | Access  # pylint: disable=unsupported-binary-operation
Blob = Secret | Config  # pylint: disable=unsupported-binary-operation


def _get(source: Source, path: str, nothing: object, query: dict[str, object]) -> Any:
    return source.ask(path, nothing, **query) if isinstance(source, Access) else source.get(path, **query)


def inspect_cluster(source: Source) -> Cluster:
    return cast(Cluster, _get(source, "/swarm", {}, {}))


def list_services(source: Source, **query: object) -> list[Service]:
    return list(_get(source, "/services", [], query))


def inspect_service(source: Source, name_or_id: str, **query: object) -> Service:
    return cast(Service, _get(source, f"/services/{name_or_id}", {}, query))


def list_tasks(source: Source, **query: object) -> list[Task]:
    return list(_get(source, "/tasks", [], query))


def list_nodes(source: Source, **query: object) -> list[Node]:
    return list(_get(source, "/nodes", [], query))


def inspect_node(source: Source, name_or_id: str) -> Node:
    return cast(Node, _get(source, f"/nodes/{name_or_id}", {}, {}))


def list_networks(source: Source, **query: object) -> list[NetworkResource]:
    return list(_get(source, "/networks", [], query))


def list_blobs(source: Source, kind: str, **query: object) -> list[Blob]:
    """Return the objects of the kind "secret" or "config"."""
    return list(_get(source, f"/{kind}s", [], query))
