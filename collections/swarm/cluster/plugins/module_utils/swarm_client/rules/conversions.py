"""A new image may convert its data as it starts, and the old image may then damage it. No I/O.

So neither the leader nor the client takes a project's service back to another image on the same data, unless the
service has the label REVERSIBLE, or the new image has never started.
"""

from __future__ import annotations

REVERSIBLE = "swarm.deploy.reversible"
"""On a service whose data any of its images may open: it runs the project's own code, or its file says so."""
SYSTEM_PATHS = ("/dev/", "/etc/localtime", "/etc/timezone", "/proc/", "/run/", "/sys/", "/var/run/")


def holds_data(kind: str, source: str, *, is_read_only: bool) -> bool:
    """Return whether the next task finds what a task writes to this mount."""
    is_writable = kind in ("volume", "bind") and bool(source) and not is_read_only
    return is_writable and not f"{source}/".startswith(SYSTEM_PATHS)


def describe_conversion(source: str) -> str:
    """Return the reason why a service keeps its new image."""
    return f"its new image may have converted the data in {source}"
