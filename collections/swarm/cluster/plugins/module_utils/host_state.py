# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Captures a host's state in its cluster, to compare before and after an agent restart."""

from __future__ import annotations

from pathlib import Path

from ansible_collections.swarm.cluster.plugins.module_utils.files import write_atomically
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ApiError, ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.health import problems

INACTIVE = ("inactive", [])


def read_state(client):
    """Return the host's state (inactive, pending, active, locked or error) and the cluster's problems.

    Only managers know the problems, so the list is empty on a worker. It is None if the managers have no quorum. Raises
    ClientError if the agent does not answer.
    """
    swarm = client.get("/info").get("Swarm") or {}
    state = swarm.get("LocalNodeState") or "inactive"
    if not swarm.get("ControlAvailable"):
        return state, []
    try:
        return state, problems(client.get("/nodes"), [])
    except ApiError:
        return state, None


def check_recovery(client, before):
    """Return (whether the host is as healthy as `before`, remaining problems)."""
    try:
        state, found = read_state(client)
    except ClientError as error:
        return False, str(error)
    if state not in (before[0], "active"):
        return False, f"its state is {state}"
    if before[1] is None:
        return True, ""
    if found is None:
        return False, "the managers have no quorum"
    new = [problem for problem in found if problem not in before[1]]
    return not new, "; ".join(new)


class RestartNote:
    """A file beside the agent's socket. It holds the host's state from before a restart, until the host is back.

    Without it, a retry would find the new files in place, and take a host that has not returned for a finished one.
    """

    def __init__(self, socket: str) -> None:
        self.path = Path(socket).with_name("swarm-agent.restarting")

    def begin(self, before: tuple, was_running: bool) -> tuple:
        """Return the state that the host must reach again. `before` is its present one, from `read_state`."""
        has_left = was_running and before == INACTIVE
        if self.path.exists() and self.path.read_text() == "active" and before[0] != "active" and not has_left:
            return "active", None
        write_atomically(str(self.path), before[0], 0o600)
        return before

    def finish(self) -> None:
        """Record that the host is back."""
        self.path.unlink(missing_ok=True)
