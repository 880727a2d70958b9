"""Lets hosts look for data that only their tasks' containers have, before a command moves those tasks."""

from __future__ import annotations

from ..api.client import Client
from ..api.errors import ClientError
from ..api.levels import read_feature_level
from ..api.node_client import NodeClient
from ..api.objects import list_tasks
from ..api.parts import hostname_of, node_state_of
from ..api.polling import PATIENCE, poll_until
from ..api.schema import Node, Task
from ..rules import levels

LOOK_SECONDS = 3600.0  # an engine compares each container with its whole image


def refresh_own_data(client: Client, node: Node) -> None:
    """Return when the statuses of the node's tasks have their `OwnData`. Raises ClientError."""

    def list_own_tasks() -> list[Task]:
        filters = {"node": {node["ID"]: True}, "label": {"swarm.task.compose=true": True}}
        return [it for it in list_tasks(client, filters=filters) if it["Status"]["State"] == "running"]

    if node_state_of(node) != "ready" or read_feature_level(client) < levels.RELEASE_OBJECTS or not list_own_tasks():
        return
    host = NodeClient(client.with_timeout(LOOK_SECONDS), node["ID"], hostname_of(node))
    try:
        found: dict[str, list[str]] = host.post("/swarm-agent/v1/own-data")
    except ClientError as error:
        raise ClientError(
            f"cannot tell whether the containers on {hostname_of(node)} have data: {error.reason}"
        ) from None

    def is_stored(tasks: list[Task]) -> bool:
        return all(task["Status"].get("OwnData", []) == found[task["ID"]] for task in tasks if task["ID"] in found)

    poll_until(list_own_tasks, is_stored, PATIENCE)
