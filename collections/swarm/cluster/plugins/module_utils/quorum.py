# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""One host's steps in the recovery of a quorum. quorum_plan.py decides which host takes them."""

from __future__ import annotations

import base64
import os
import time
from collections.abc import Callable, Sequence

from . import autolock
from .swarm_client.api.answers import Json
from .swarm_client.api.client import Client
from .swarm_client.api.errors import ClientError, Unreachable, convert_error
from .swarm_client.api.polling import poll_until
from .swarm_client.api.schema import QuorumReport
from .swarm_client.resources.typed_cluster import summarize_nodes, update_node
from .swarm_client.rules.remedies import Action, advise_verb

PATH = "/swarm-agent/v1/quorum"
POLL = 0.5  # seconds


class Quorum:
    """`backup` and `password` are a worker's state backup. `actions` lists what was changed, or in check mode what
    would be. Methods raise ClientError."""

    def __init__(self, client: Client, check: bool, patience: float, backup: str = "", password: str = "") -> None:
        self._backup = (
            {"Path": backup, "Secret": base64.b64encode(password.strip().encode()).decode()} if backup else {}
        )
        self._client, self._check, self._patience = client, check, patience
        self.actions: list[str] = []
        self.warnings: list[str] = []

    def inspect(self, state_dir: str, unlock_key: str) -> Json:
        """The agent's report. Its State is absent or stopped without an agent."""
        if self._backup:
            return {**self._client.post(f"{PATH}/survey", self._backup), "Now": time.time()}
        bare = {"Error": "", "NodeID": "", "ClusterID": "", "HasLeader": False}
        try:
            report = self._client.get(PATH, survey=1)
        except Unreachable:
            return {**bare, "State": "stopped" if os.path.exists(os.path.join(state_dir, "state.json")) else "absent"}
        if report["State"] == "locked" and unlock_key and not self._check:
            with convert_error(autolock.UnlockError):
                autolock.unlock(self._client, unlock_key.strip())
            self.actions.append("unlocked this manager")
            return self.inspect(state_dir, "")
        return {**report, "Now": time.time()}

    def follow(self, manager_addr: str) -> None:
        """Tell a member where to look for the leader. It may not know that host as a manager."""
        if not self._check:
            self._client.post("/swarm-agent/v1/managers", {"RemoteAddrs": [manager_addr]})

    def restore(self, lost: Sequence[str]) -> list[str]:
        """Give this manager a quorum, and wait for the other nodes. Returns those of `lost` that have not reported."""
        report: QuorumReport = self._client.get(PATH)
        if not report["HasLeader"] or report.get("Forcing"):
            self.actions.append("made this manager the only one")
            if self._check:
                return list(lost)
            self._client.post(PATH, {"Lost": list(lost), **self._backup})
        elif report.get("Recovery", {"Finished": True})["Finished"]:
            raise ClientError("the cluster has a quorum, so nothing was changed")
        nodes = self._await(lambda it: it["state"] == "ready" or (it["id"] in lost and it["state"] == "down"))
        for node in nodes:
            if node["id"] in lost and node["state"] == "ready":
                self.warnings.append(f"{node['hostname']} has come back, so it stays, as a worker with its volumes")
            elif node["id"] not in lost and node["state"] != "ready":
                self.warnings.append(
                    f"{node['hostname']} was alive, but has not come back. It stays in the cluster. Run "
                    f"{Action.INSTALL()} to reconnect it, or {Action.REPLACE_HOST(node['hostname'])} if it is lost."
                )
        return [node["id"] for node in nodes if node["id"] in lost and node["state"] != "ready"]

    def finish(self) -> None:
        """Make the surviving managers managers again, and end the recovery."""
        report: QuorumReport = self._client.get(PATH)
        recovery = report.get("Recovery")
        if not recovery or recovery["Finished"]:
            return
        wanted = [node for node in summarize_nodes(self._client) if node["id"] in recovery["Managers"]]
        ready = {node["id"] for node in wanted if node["state"] == "ready"}
        self.actions += [f"promoted {it['hostname']}" for it in wanted if it["id"] in ready and it["role"] == "worker"]
        self.actions.append("finished the recovery")
        if self._check:
            return
        for node_id in ready:
            update_node(self._client, node_id, lambda spec: {**spec, "Role": "manager"})
        for node in self._await(lambda it: it["id"] not in ready or it["reachability"] == "reachable"):
            if node["id"] in recovery["Managers"] and node["reachability"] != "reachable":
                self.warnings.append(
                    f"{node['hostname']} is not a manager yet; run {Action.INSTALL()} when it is ready"
                )
        if self._client.get("/swarm-agent/v1/offsite").get("Paused"):
            self.warnings.append(
                f"the off-site copy is paused, as after any restore; run {advise_verb('offsite resume')}"
            )
        self._client.delete(PATH)

    def _await(self, is_settled: Callable[[Json], bool]) -> list[Json]:
        """The nodes, once all are settled or the time is up."""
        return poll_until(
            lambda: summarize_nodes(self._client), lambda nodes: all(map(is_settled, nodes)), self._patience, POLL
        )
