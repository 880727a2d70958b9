"""The mark of a cluster that `swarm restore` has begun to bring back and has not finished.

It is a label of the cluster, written in the same transaction as the restored state. So a second run can tell its own
work from a living cluster, which has the same id. swarm_client/operations/restore_plan.py writes the value.
"""

from __future__ import annotations

from collections.abc import Mapping

LABEL = "swarm.cluster.restore"
PAUSED = "paused"
"""The value's first word while the original cluster may still run, as during a trial."""

WHY_PAUSED = (
    "this cluster is a trial or an unfinished restore, so it writes to no repository outside of its hosts; "
    "to end that, repeat its `swarm restore` without --trial"
)


def is_paused(labels: Mapping[str, str]) -> bool:
    """Whether the cluster must leave the repositories alone that it shares with its original."""
    return labels.get(LABEL, "").partition(" ")[0] == PAUSED
