"""The problem of a managed volume that a container outside the cluster can write to."""

from __future__ import annotations

from swarm_agent.model.volume.volume_api import VolumeInfo
from swarm_agent.model.volume.volume_messages import ForeignWriter
from swarm_client.rules.writers import advise_stopping

from .schema import Problem


def find_problems(volume: VolumeInfo) -> list[Problem]:
    """Without a service, as on the way back to Compose, such a container is the only writer."""
    if not volume.writers or not volume.services:
        return []
    is_bad = any(it.is_copy and (it.runs or it.starts_at_boot) for it in volume.writers)
    problem = Problem(
        kind="volume",
        id=volume.id,
        name=volume.name,
        text="a container outside the cluster can write to it",
        reason="; ".join(f"{it.name} on {volume.hostname} {_describe_writer(it)}" for it in volume.writers),
        severity="bad" if is_bad else "warning",
    )
    return [problem]


def _describe_writer(writer: ForeignWriter) -> str:
    if not writer.is_copy:
        return "mounts it writable; mount it read-only there, or make that container a service of the stack"
    if writer.runs:
        return f"runs a second copy of the service on it; {advise_stopping(writer.name)}"
    if writer.starts_at_boot:
        return f"will start a second copy of the service at the next boot; {advise_stopping(writer.name)}"
    return f"is a stopped copy of the service; `docker rm {writer.name}` removes it, and keeps its volumes"
