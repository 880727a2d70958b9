"""What the plan and the agent advise about a container outside the cluster that writes to a task's data."""

from __future__ import annotations


def advise_stopping(name: str) -> str:
    """Return how to stop a container so that a reboot does not start it. This deletes nothing."""
    return f"to stop it for good, run on its host: docker update --restart no {name} && docker stop {name}"
