# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Joins and leaves a cluster. Used by swarm_cluster and swarm_node on the host itself."""

from __future__ import annotations

from functools import partial
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils import joining_ports
from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import Client
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import (
    ApiError,
    ClientError,
    Unreachable,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.levels import AgentClient
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.polling import poll, retry_request
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import (
    manager_addrs,
    node_summary,
    read_membership,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.reasons import CLONE, EXPIRED, read_fault

# Options for creating or joining a cluster.
MEMBERSHIP_SPEC = {
    "advertise_addr": {"type": "str"},
    "listen_addr": {"type": "str", "default": "0.0.0.0:2377"},
    "data_path_addr": {"type": "str"},
    "remote_addrs": {"type": "list", "elements": "str"},
    "cluster_id": {"type": "str"},
    "allow": {"type": "list", "elements": "str", "default": []},
}


def removal_problem(nodes, node_id):
    """Return why this manager cannot be demoted, or "" if it can. `nodes` come from the API.

    A majority of the remaining managers must be reachable.
    """
    managers = [
        node_summary(node) for node in nodes if node.get("ManagerStatus") or node["Spec"].get("Role") == "manager"
    ]
    gone = next((node for node in managers if node["id"] == node_id), None)
    if gone is None:
        return ""
    left = [node for node in managers if node["id"] != node_id]
    if not left:
        return f"{gone['hostname']} is the last manager. Promote another node first."
    silent = [node["hostname"] or node["id"] for node in left if node["reachability"] != "reachable"]
    needed = len(left) // 2 + 1
    if len(left) - len(silent) < needed:
        return (
            f"without {gone['hostname']}, {len(left) - len(silent)} of {len(left)} managers can be reached, but a "
            f"quorum needs {needed}. Bring {', '.join(silent)} back first, or remove it first."
        )
    return ""


class LocalNode(Declaration):
    """Reads and changes the host's cluster membership."""

    def __init__(self, module: Any) -> None:
        # A host may leave a cluster of any level. One that returns remembers an old level until it has reconnected.
        super().__init__(module, Client if module.params["state"] in ("joined", "left") else AgentClient)

    def swarm(self):
        """Return the Swarm section of /info. In check mode, a host without an agent counts as inactive."""
        try:
            return read_membership(self.client)
        except Unreachable:
            if self.check:
                return {"LocalNodeState": "inactive"}
            raise

    def state(self, swarm):
        """inactive, pending, active, locked or error."""
        return swarm.get("LocalNodeState") or "inactive"

    def wait_while_pending(self):
        """Wait until the host is not pending, and return its Swarm info. Raises ClientError if it is stuck."""
        swarm = self._await_membership(lambda swarm: self.state(swarm) != "pending")
        if self.state(swarm) in ("locked", "error"):
            raise ClientError(
                f"this host's membership is {self.state(swarm)!r}: {swarm.get('Error') or 'unlock it first'}"
            )
        return swarm

    def check_cluster(self, swarm):
        """Raise ClientError if this host manages a cluster other than `cluster_id`."""
        wanted, found = self.params["cluster_id"], (swarm.get("Cluster") or {}).get("ID")
        if wanted and found and wanted != found:
            raise ClientError(
                f"this host manages cluster {found}, not {wanted}; it must leave its current cluster first"
            )

    def membership(self, action, after, before="inactive"):
        """Record a membership change."""
        self.note(action, {"membership": before}, {"membership": after})

    def join(self, token, published_ports=None):
        """Join a cluster unless the host is already a member. Tries the managers in turn.

        `published_ports` is from swarm_join_token_info, for the token's role."""
        remotes = self.params["remote_addrs"] or []
        swarm = self.swarm()
        if read_fault(swarm) == CLONE and remotes and token:
            self._check_ports(published_ports, is_copy=True)
            self._drop_copied_identity()
        elif read_fault(swarm) == EXPIRED and remotes and token:
            self._replace_certificate(remotes, token)
            return
        elif self.state(swarm) == "pending" and swarm.get("NodeID") and remotes:
            self._reconnect(remotes)
            return
        elif self.state(swarm := self.wait_while_pending()) == "active":
            self.check_cluster(swarm)
            if self.params.get("reconnect") and remotes and set(remotes).isdisjoint(manager_addrs(swarm)):
                self._reconnect(remotes)
                self._wait_for_managers(remotes)
            return
        else:
            self._check_ports(published_ports)
        self.membership(f"joined the cluster at {', '.join(remotes) or 'its manager'}", "active")
        if self.check:
            return
        if not remotes or not token:
            raise ClientError("joining needs join_token and remote_addrs; run swarm_join_token_info on a manager")
        failures = []
        for remote in remotes:
            try:
                self._request_join(remote, token)
            except ApiError as error:
                # 503: the manager is unreachable, or the join is still running. Other errors apply to all managers.
                if error.status != 503:
                    raise
                if self._wait_for_join(self.params["wait_timeout"] / len(remotes)):
                    return
                failures.append(f"{remote}: {error.reason}")
                continue
            self.wait_for("active")
            return
        raise ClientError("no manager accepted this host. " + "; ".join(failures))

    def _check_ports(self, published_ports: str | None, is_copy: bool = False) -> None:
        """Raise ClientError if a published port would take a port of this host. A copy of a member keeps what its
        original has accepted, so only the port of this login counts there."""
        if published_ports:
            address = (self.params["advertise_addr"] or "").partition(":")[0]
            joining_ports.check_host(published_ports, address, self.params["allow"], only_login=is_copy)

    def _drop_copied_identity(self):
        """Make a clone forget its cluster. That is local, so the original's node is not affected."""
        self.note("dropped the identity that was copied from another host")
        if not self.check:
            self.client.post("/swarm/leave", force=1)
            self.wait_for("inactive")

    def _replace_certificate(self, remotes: list[str], token: str) -> None:
        """A member whose certificate has expired joins again as the same node."""
        self.membership("replaced the expired certificate", "active", "error")
        if self.check:
            return
        try:
            self.client.post("/swarm/join", {"RemoteAddrs": remotes, "JoinToken": token})
        except ApiError:
            if read_fault(self.swarm()) == EXPIRED:  # otherwise a manager was faster, or only the session is late
                raise
        self.check_cluster(self.wait_for("active"))

    def _reconnect(self, remotes):
        """Tell a member that reaches no manager where the managers are, and wait until it is back."""
        self.membership(f"reconnected to the managers at {', '.join(remotes)}", "active", "pending")
        if self.check:
            return
        self.client.post("/swarm-agent/v1/managers", {"RemoteAddrs": remotes})
        self.check_cluster(self.wait_for("active"))

    def _wait_for_managers(self, remotes: list[str]) -> None:
        """Only a session with the leader changes the addresses that an active host knows."""

        def ask() -> tuple[bool, str]:
            known = manager_addrs(self.swarm())
            return not set(remotes).isdisjoint(known), f"it knows only {', '.join(known)}"

        if not self.check:
            self.wait_until(ask, f"this host reaches no manager at {', '.join(remotes)}")

    def _request_join(self, remote, token):
        """Join through one manager. Retries during an election, which the previous manager's join may cause."""
        request = {**self.addresses(), "RemoteAddrs": [remote], "JoinToken": token}
        join = partial(self.client.post, "/swarm/join", request)
        # Do not retry a 503: the request timed out, but the join continues.
        retry_request(join, lambda error: error.transient and error.status == 500, self.params["wait_timeout"], 0.5)

    def leave(self, force):
        """Leave the cluster, if the host is in one."""
        if self.state(self.swarm()) == "inactive":
            return
        self.membership("left the cluster", "inactive", "active")
        if not self.check:
            self.client.post("/swarm/leave", force=1 if force else None)
            self.wait_for("inactive")

    def wait_for(self, state):
        """Wait until the host is in this state. For "active", also wait for its node id."""
        return self._await_membership(lambda it: self.state(it) == state and (state != "active" or it.get("NodeID")))

    def addresses(self):
        """Return the address and availability fields of an init or join request."""
        return {
            "ListenAddr": self.params["listen_addr"],
            "AdvertiseAddr": self.params["advertise_addr"] or "",
            "DataPathAddr": self.params["data_path_addr"] or "",
            "Availability": self.params["availability"] or "active",
        }

    def _wait_for_join(self, patience):
        """Wait for a join that outlasted its request, and return whether it succeeded. If no manager answers within
        `patience` seconds, cancel the join so that the next manager can be tried."""
        for _waited in poll(patience, 0.5):
            if self.state(swarm := self.swarm()) != "pending" or swarm.get("NodeID"):
                return self.state(self.wait_while_pending()) == "active"
        self.client.post("/swarm/leave", force=1)
        return False

    def _await_membership(self, is_done):
        def told():
            swarm = self.swarm()
            done = is_done(swarm)
            return done, swarm if done else f"{self.state(swarm)} {swarm.get('Error', '')}".strip()

        return self.wait_until(told, "this host's membership is still changing")
