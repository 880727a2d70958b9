"""The label that opens published ports over IPv6. The agent and its clients share it. Pure."""

from __future__ import annotations

LABEL = "swarm.publish.ipv6"
PROTOCOLS = ("tcp", "udp")
MAX_PORTS = 100  # on one host; each port takes a process with about five threads
YES, NO = ("true", "1", "yes"), ("false", "0", "no")


def format_port(published: int | None, target: int, protocol: str) -> str:
    """Return a port as the label lists it. Without `published`, the cluster chooses the number."""
    return f"{published or ''}:{target}/{protocol}"
