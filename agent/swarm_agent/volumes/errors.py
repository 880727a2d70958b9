"""The errors of this package."""

from __future__ import annotations

from swarm_agent.model.errors import ClusterError


class VolumeError(ClusterError):
    """The host cannot do this with a volume. The message is for the user."""


class VolumeBusy(VolumeError):
    """The same request may succeed later, for example when a container has stopped."""
