"""Asks for the cluster's problems, and for what the loss of hosts would cost. The functions raise ClientError."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from ..api.client import Client, join_path
from ..api.errors import ApiError
from ..api.schema import LossReport, Overlap

LOSSES = "/swarm-agent/v1/losses"


@dataclass(frozen=True)
class ProblemList:
    """The problems, the worst first. `unknown`: why there may be others."""

    problems: list[dict[str, str]] = field(default_factory=list)
    unknown: str = ""


def read_problems(client: Client) -> ProblemList:
    """Return the cluster's problems. Only a manager knows all of them. Raises NoAnswer."""
    overlaps = []
    try:
        overlaps = [_describe_overlap(overlap) for overlap in client.get("/swarm-agent/v1/overlaps")]
        summary = client.get("/swarm-agent/v1/ui/summary")
    except ApiError as error:
        return ProblemList(overlaps, unknown=error.text)
    problems = sorted([*summary["problems"], *overlaps], key=lambda problem: not is_error(problem))
    return ProblemList(problems)


def read_advice(client: Client) -> list[dict[str, str]]:
    """Return what is worth doing although nothing fails. Workers have no advice. Raises NoAnswer."""
    return list(client.optional("/swarm-agent/v1/ui/advice") or ())


def _describe_overlap(overlap: Overlap) -> dict[str, str]:
    """Return the problem entry for a network that overlaps a host's own addresses or routes."""
    text, reason, severity = overlap["Problem"], overlap["Remedy"], "bad" if overlap["Vital"] else "warning"
    return {"kind": "overlap", "id": "", "name": "", "text": text, "reason": reason, "severity": severity}


def is_error(problem: dict[str, str]) -> bool:
    return problem["severity"] == "bad"


def predict_loss(client: Client, nodes: Sequence[str], *, of_all: bool = False) -> LossReport:
    """Return the effects of losing these nodes at once, or all nodes. By default, report on each node separately."""
    if of_all or len(nodes) > 1:
        query = {"all": "1"} if of_all else {"nodes": ",".join(nodes)}
        report: LossReport = client.get("/swarm-agent/v1/joint-loss", **query)
    else:
        report = client.get(join_path(LOSSES, nodes[0]) if any(nodes) else LOSSES)
    return report
