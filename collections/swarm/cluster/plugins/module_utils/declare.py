# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Base for declarative modules: read, plan, apply and read again, with check mode and retries on conflict.

A module subclasses `Declaration`, implements one method per state, and records each change before making it.
`run_and_exit` builds the result. In check mode, a host may lack the agent or cluster that an earlier task would
have created. Reads then return an empty value instead of failing.
"""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import (
    ClientError,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.failover import retry_races
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.levels import AgentClient
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.reading import Access
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.label_rules import IGNORED
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.label_table import TABLE


class Declaration(Access):
    """Holds the parameters, the client and the recorded changes: `actions`, and `before` and `after` for the diff."""

    def __init__(self, module, make_client=AgentClient):
        client = make_client(module.params["socket"], module.params["timeout"])
        super().__init__(client, module.check_mode, module.params.get("wait_timeout"))
        self.module = module
        self.params = module.params
        self.actions = []
        self.before = {}
        self.after = {}
        self.warnings = []
        self.always = {}  # return values that a failure has too

    def note(self, action, before=None, after=None):
        """Record a change. In check mode, record the change that would be made."""
        self.actions.append(action)
        self.before.update(before or {})
        self.after.update(after or {})

    def warn_about_labels(self, place):
        """Warn about each name in the option `labels` that has no effect there. Most of Docker's calls cannot carry
        a warning, and check mode makes none."""
        verdicts = (TABLE.judge(str(name), place) for name in self.params["labels"] or ())
        self.warnings += [IGNORED + verdict.text for verdict in verdicts if verdict is not None]

    def retry(self, attempt):
        """Call `attempt` again if it loses a race with another client, and record only the last call's changes."""
        actions, before, after = self.actions, self.before, self.after

        def begin():
            self.actions, self.before, self.after = list(actions), dict(before), dict(after)
            return attempt()

        return retry_races(begin)

    def wait_for_level(self):
        """Wait until the cluster has this agent's feature level, if all nodes allow it. The leader raises it a moment
        after the last upgrade. With an older node, the next request gets the cluster's own refusal."""

        def ask():
            found = self.client.get("/swarm-agent/v1/level")
            is_held = any(node["Level"] < found["Agent"] for node in found.get("Nodes") or [])
            return is_held or found["Cluster"] >= found["Agent"], f"level {found['Cluster']}"

        self.wait_until(ask, "the cluster has not raised its feature level")

    def guard_cluster(self, wanted):
        """Raise ClientError if this host manages a cluster other than `wanted`."""
        if not wanted:
            return
        swarm = (self.ask("/info", {}) or {}).get("Swarm") or {}
        found = (swarm.get("Cluster") or {}).get("ID")
        if found and found != wanted:
            raise ClientError(
                f"this host manages cluster {found}, not {wanted}: nothing was changed. Use a manager of {wanted}."
            )

    def result(self):
        """Return extra values for the module's result. Called after the work is done."""
        return {}


def perform(module, declaration, work):
    """Run `work`, pass its warnings to the module, and return its result. That of a failure has `failed`."""
    try:
        work()
        outcome = {"changed": bool(declaration.actions), **declaration.result()}
    except (ClientError, ValueError) as error:
        outcome = {"failed": True, "msg": str(error)}
    for warning in dict.fromkeys(declaration.warnings):  # a warning often names the cause of a failure
        module.warn(warning)
    diff = {"before": declaration.before, "after": declaration.after}
    return {"actions": declaration.actions, "diff": diff, **declaration.always, **outcome}


def run_and_exit(module, declaration, work):
    """Run `work`, then exit the module with its result or error."""
    result = perform(module, declaration, work)
    if result.get("failed") is True:
        module.fail_json(**result)
    module.exit_json(**result)
