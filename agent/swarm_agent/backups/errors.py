"""The error of a step of a backup job."""

from swarm_agent.model.errors import ClusterError


class BackupError(ClusterError):
    """A job cannot continue. Users see the text."""
