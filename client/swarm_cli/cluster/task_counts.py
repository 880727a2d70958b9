"""How many tasks of a service run. The API has Swarm's number, which includes those of a host that is down."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from swarm_client.api.answers import Json


def running_counts(services: list[Json], nodes: list[Json], find_tasks: Callable[[Json], list[Json]]) -> list[int]:
    """One number for each service. `find_tasks` gets the API's filters."""
    down = {node["ID"]: True for node in nodes if node["Status"]["State"] == "down"}
    tasks = find_tasks({"node": down}) if down else []
    lost = Counter(task.get("ServiceID") for task in tasks if task["Status"]["State"] == "running")
    return [max(it.get("ServiceStatus", {}).get("RunningTasks", 0) - lost[it.get("ID")], 0) for it in services]
