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
_OF_PROJECTS = {"label": {"swarm.task.compose=true": True}}


def _list_holders(client: Client, node: Node) -> list[Task]:
    """Return the node's tasks that run, or that have the last container of their slot."""
    tasks = [it for it in list_tasks(client, filters=_OF_PROJECTS) if it["Status"].get("ContainerStatus")]
    oldest_first = sorted(tasks, key=lambda it: it["CreatedAt"])
    last = {(it["ServiceID"], it.get("Slot") or it["NodeID"]): it["ID"] for it in oldest_first}
    holders = (it for it in tasks if it["ID"] in last.values() or it["Status"]["State"] == "running")
    return [it for it in holders if it["NodeID"] == node["ID"] and not it.get("JobIteration")]


def refresh_own_data(client: Client, node: Node) -> list[tuple[Task, list[str]]]:
    """Wait until the node's running tasks have their `OwnData`. Return its stopped tasks with such data, and the paths.

    Raises ClientError."""
    is_able = node_state_of(node) == "ready" and read_feature_level(client) >= levels.RELEASE_OBJECTS
    if not is_able or not (holders := _list_holders(client, node)):
        return []
    host = NodeClient(client.with_timeout(LOOK_SECONDS), node["ID"], hostname_of(node))
    try:
        found: dict[str, list[str]] = host.post("/swarm-agent/v1/own-data", [it["ID"] for it in holders])
    except ClientError as error:
        cause = f"cannot tell whether the containers on {hostname_of(node)} have data"
        raise ClientError(f"{cause}: {error.reason}") from None

    def is_stored(tasks: list[Task]) -> bool:
        running = (it for it in tasks if it["ID"] in found and it["Status"]["State"] == "running")
        return all(task["Status"].get("OwnData", []) == found[task["ID"]] for task in running)

    holders = poll_until(lambda: _list_holders(client, node), is_stored, PATIENCE)
    return [(it, found[it["ID"]]) for it in holders if found.get(it["ID"]) and it["Status"]["State"] != "running"]
