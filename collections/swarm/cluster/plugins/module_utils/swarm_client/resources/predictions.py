"""What a dry run says of a change that would fail. It is a warning, because an earlier task may remove the cause."""

from __future__ import annotations

from ..api.client import Client
from ..api.errors import ClientError
from ..api.schema import Proposal, Rejection

REFUSED_NOW = "the cluster would refuse this now: "


def predict_refusals(client: Client, proposal: Proposal) -> list[str]:
    """Let the cluster try a change without storing it. A host without a cluster predicts nothing."""
    try:
        rejections: list[Rejection] = client.post("/swarm-agent/v1/validate", {"Changes": [proposal]})
    except ClientError as error:
        if not error.no_cluster:
            raise
        return []
    return [REFUSED_NOW + rejection["Message"] for rejection in rejections]


def predict_removal(subject: str, users: list[str]) -> list[str]:
    """Return the warning about removing an object that these services use."""
    return [f"{REFUSED_NOW}{subject} is in use by {', '.join(users)}"] if users else []
