"""Gives types to functions of cluster.py, which predates the type check and takes plain dicts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from ..api.answers import Json
from ..api.client import Client
from ..api.objects import list_nodes
from ..api.schema import NodeSpec, Service, ServiceSpec
from . import cluster


def update_node(client: Client, node_id: str, change: Callable[[NodeSpec], NodeSpec]) -> bool:
    return cluster.update_spec(client, f"/nodes/{node_id}", cast(Any, change))


def update_service(client: Client, name: str, change: Callable[[ServiceSpec], ServiceSpec]) -> bool:
    return cluster.update_spec(client, f"/services/{name}", cast(Any, change))


def count_running_tasks(client: Client, services: list[Service]) -> list[int]:
    return cluster.count_running_tasks(client, cast(Any, services))


def summarize_nodes(client: Client) -> list[Json]:
    return [cluster.node_summary(node) for node in list_nodes(client)]
