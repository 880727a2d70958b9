"""Reads why tasks have ended. The agent's model/service/ends.py describes the answers."""

from __future__ import annotations

from ..api.answers import Json
from ..api.client import Client, join_path
from ..api.schema import Explanation
from .logs import read_last_lines

EXPLAIN = "/swarm-agent/v1/explain"
LAST_LINES = 20  # of each failure; most tracebacks fit
TASKS_AT_ONCE = 50


def read_causes(client: Client, stack: str) -> dict[str, str]:
    """Return why each of a stack's stored tasks has ended, by task id."""
    return dict(client.get("/swarm-agent/v1/ends", stack=stack))


def read_explanation(client: Client, term: str, kind: str = "", lines: int = LAST_LINES) -> Json:
    """Explain a service, a task or a node. Each entry of `Timeline` gets `Lines`: the last lines of its failed tasks,
    by task id. `Notices` says why some are missing. Raises ClientError."""
    answer: Explanation = client.get(join_path(EXPLAIN, term), kind=kind or None)
    entries = answer.get("Timeline") or []
    ids = list(dict.fromkeys(id_ for entry in entries for id_ in entry["LogTasks"])) if lines else []
    by_task: dict[str, list[str]] = {}
    notices: list[str] = []
    for start in range(0, len(ids), TASKS_AT_ONCE):
        found = read_last_lines(client, answer.get("Stack", ""), ids[start : start + TASKS_AT_ONCE], lines)
        by_task.update(found.by_task)
        notices += found.notices
    timeline = [{**it, "Lines": {id_: by_task[id_] for id_ in it["LogTasks"] if id_ in by_task}} for it in entries]
    return {**answer, "Timeline": timeline, "Notices": list(dict.fromkeys(notices))}
