"""Facts about hosts that the command `swarm` and the installing modules share."""

from __future__ import annotations

NO_PYTHON = 78
"""The exit code of an agent whose Python is gone: EX_CONFIG of sysexits.h. systemd does not restart it then."""


def check_manager_count(count: int) -> str:
    """Return a warning if the number of managers is zero or even, otherwise ""."""
    if count == 0:
        return "No host is in the group managers; a cluster needs one."
    if count % 2 == 0:
        return (
            f"{count} managers lose their quorum when {count // 2} of them {'fails' if count == 2 else 'fail'}, so "
            f"they are no safer than {count - 1}. Use an odd number: {count - 1} or {count + 1}."
        )
    return ""
