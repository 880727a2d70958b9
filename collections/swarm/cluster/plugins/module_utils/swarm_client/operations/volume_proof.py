"""Proves the newest backup of a volume, as `swarmctl volume verify` does."""

from __future__ import annotations

from typing import Any

from ..api.errors import ApiError, ClientError
from ..resources import volumes
from ..resources.declare import Declaration

WEAK = ("restored", "started")
"""The results in which nothing has checked the service's data."""
Json = dict[str, Any]


def prove(task: Declaration, name: str, node: str) -> Json:
    """The proof's result in the format that modules return. It is empty in check mode, and if the task does not wait.
    Raises ClientError unless the proof succeeds."""
    path = f"{volumes.PATH}/{name}/proof"
    if _health(task, path)["State"] == "none" and task.check:
        task.warnings.append(f"volume {name} has no backup to prove yet")
    if task.check:
        return {}
    run = task.wait_until(lambda: _start(task, path, node), f"the proof of {name} has not started")
    if not task.params["wait"]:
        return {}
    outcome = task.wait_until(lambda: _outcome(task, path, run), f"the proof of {name} has not ended")
    for repair in outcome.get("Repairs", ()):
        task.note(f"{repair}, in the backups of {name}")
    verdict, reason = outcome["Verdict"], outcome.get("Reason", "")
    if verdict in ("failed", "postponed"):
        how = "failed" if verdict == "failed" else "was postponed"
        output = f"\nThe last output:\n{outcome['Output']}" if outcome.get("Output") else ""
        raise ClientError(f"the proof of {name} {how}: {reason}{output}")
    if verdict in WEAK:
        task.warnings.append(f"the proof of {name} has only the result {verdict}: {reason}")
    return {
        "result": verdict,
        "reason": reason,
        "backup": outcome["Snapshot"]["ID"][:8],
        "node": outcome["Hostname"],
        "restore_seconds": outcome.get("RestoreSeconds", 0.0),
    }


def _health(task: Declaration, path: str) -> Json:
    try:
        return dict(task.client.get(path))
    except ApiError as error:
        if error.status != 404:
            raise
        raise ClientError("this host's agent is too old for proofs; upgrade it with playbooks/upgrade.yml") from None


def _start(task: Declaration, path: str, node: str) -> tuple[bool, str]:
    try:
        return True, task.client.post(path, {"Node": node})["Job"]
    except ApiError as error:
        if error.kind != "busy":
            raise
        return False, error.reason


def _outcome(task: Declaration, path: str, run: str) -> tuple[bool, Any]:
    try:
        health = task.client.get(path)
    except ApiError as error:
        if error.status < 500:
            raise
        return False, error.reason  # as during an election
    last, running = health.get("Last") or {}, health.get("Run") or {}
    if last.get("Run") == run:
        return True, last
    if running.get("ID") != run:
        raise ClientError("the proof's result is not known; the volume or its repository has changed")
    return False, running["Phase"]
