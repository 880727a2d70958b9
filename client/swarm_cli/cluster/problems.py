"""The first part of `swarm status`: the cluster's problems, and whether they make the command fail."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from rich.console import Console

from swarm_agent.model.levels import V0_7
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError, NoAnswer
from swarm_client.rules.words import counted, headed

WARNING, ERROR = "warning", "error"


@dataclass(frozen=True)
class ProblemList:
    """The problems, the worst first. `unknown`: why there may be others. `level`: the cluster's feature level."""

    problems: list[dict[str, str]] = field(default_factory=list)
    unknown: str = ""
    level: int = 0


def read_problems(client: Client) -> ProblemList:
    """Only a manager knows them all. Raises NoAnswer."""
    overlaps = [_of_overlap(overlap) for overlap in client.optional("/swarm-agent/v1/overlaps") or ()]
    try:
        summary = client.get("/swarm-agent/v1/ui/summary")
    except NoAnswer:
        raise
    except ClientError as error:
        why = "this agent is too old to list them" if error.status == 404 else error.text
        return ProblemList(overlaps, unknown=why)
    problems = sorted([*summary["problems"], *overlaps], key=lambda problem: not _is_error(problem))
    return ProblemList(problems, level=summary.get("level", 0))


def _of_overlap(overlap: dict[str, Any]) -> dict[str, str]:
    """A network that collides with a host's own addresses or routes."""
    text, reason, severity = overlap["Problem"], overlap["Remedy"], "bad" if overlap["Vital"] else WARNING
    return {"kind": "overlap", "id": "", "name": "", "text": text, "reason": reason, "severity": severity}


def _is_error(problem: dict[str, str]) -> bool:
    return problem["severity"] == "bad"


def show_problems(found: ProblemList, console: Console) -> None:
    """Print each problem with its reason."""
    lines = []
    for problem in found.problems:
        lines.append(f"{ERROR if _is_error(problem) else WARNING}: {headed(problem['name'], problem['text'])}")
        lines += [f"  {problem['reason']}"] if problem["reason"] else []
    if found.unknown:
        lines.append(f"the cluster's problems are unknown: {found.unknown}")
    elif found.level < V0_7:
        lines.append("engines, disks, clocks and links are checked only when all hosts run release 0.7 or later")
    if not found.problems and not found.unknown:
        lines.insert(0, "no problems")
    console.print("\n".join([*lines, ""]))


def require_none(found: ProblemList, least: str) -> None:
    """Raise ClientError if there is a problem of this severity or worse, or if that is unknown."""
    count = sum(least == WARNING or _is_error(problem) for problem in found.problems)
    if count:
        raise ClientError(f"the cluster has {counted(count, 'problem')}")
    if found.unknown:
        raise ClientError(f"the cluster's problems are unknown: {found.unknown}")
