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
    found = [(host, writer) for host in sorted(volume.writers) for writer in volume.writers[host]]
    is_bad = any(it.is_copy and (it.runs or it.starts_at_boot) for _, it in found)
    problem = Problem(
        kind="volume",
        id=volume.id,
        name=volume.name,
        text="a container outside the cluster can write to it",
        reason="; ".join(f"{it.name} on {host} {_describe_writer(it, host == volume.hostname)}" for host, it in found),
        severity="bad" if is_bad else "warning",
    )
    return [problem]


def _describe_writer(writer: ForeignWriter, is_on_owner: bool) -> str:
    if not is_on_owner:
        return "mounts a volume of this name, but the data has left that host; the service never sees what it writes"
    if not writer.is_copy:
        return "mounts it writable; stop that container, make its mount read-only, or add it to the stack"
    if writer.runs:
        return f"runs a second copy of the service on it; {advise_stopping(writer.name)}"
    if writer.starts_at_boot:
        return f"will start a second copy of the service at the next boot; {advise_stopping(writer.name)}"
    return f"is a stopped copy of the service; `docker rm {writer.name}` removes it, and keeps its volumes"
