#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Rotates join tokens, which invalidates the old ones."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_join_token
short_description: Rotate the cluster's join tokens
description:
  - Replaces join tokens, which invalidates the old ones. Hosts that are already in the cluster are not affected.
  - The module is idempotent only with O(revoke). Without it, every run creates a new token.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
  - swarm.cluster.connection.cluster_id
options:
  role:
    description:
      - Role whose token is replaced. Ignored if O(revoke) is set.
    type: str
    choices: [worker, manager, both]
    default: both
  revoke:
    description:
      - A leaked token. It is replaced if it is still valid. Otherwise nothing changes.
    type: str
seealso:
  - module: swarm.cluster.swarm_join_token_info
"""

EXAMPLES = r"""
- name: Replace both tokens
  swarm.cluster.swarm_join_token:

- name: Revoke a token that leaked into a log
  swarm.cluster.swarm_join_token:
    revoke: "{{ leaked_token }}"
"""

RETURN = r"""
rotated:
  description:
    - Roles whose token was replaced, or would be in check mode.
    - Use M(swarm.cluster.swarm_join_token_info) to read the new tokens.
  type: list
  elements: str
  returned: always
  sample: [worker, manager]
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [replaced the worker token]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration, run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

ROLES = ("worker", "manager")


def wanted(role, revoke, tokens):
    """Roles whose token has to be replaced. `tokens` maps Worker and Manager to their tokens."""
    if revoke:
        return [name for name in ROLES if tokens.get(name.capitalize()) == revoke.strip()]
    return list(ROLES) if role == "both" else [role]


class Tokens(Declaration):
    """The tokens of the cluster."""

    rotated = ()

    def work(self):
        """Rotate the selected tokens."""
        self.guard_cluster(self.params["cluster_id"])
        self.retry(self._attempt)

    def _attempt(self):
        cluster = self.ask("/swarm", {"JoinTokens": {}})
        self.rotated = wanted(self.params["role"], self.params["revoke"], cluster["JoinTokens"])
        for role in self.rotated:
            self.note(f"replaced the {role} token", {f"{role} token": "valid"}, {f"{role} token": "replaced"})
        if self.rotated and not self.check:
            query = {f"rotate{role.capitalize()}Token": True for role in self.rotated}
            self.client.post("/swarm/update", cluster["Spec"], version=cluster["Version"]["Index"], **query)

    def result(self):
        """Return the roles whose tokens were rotated."""
        return {"rotated": list(self.rotated)}


def main():
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "role": {"type": "str", "choices": [*ROLES, "both"], "default": "both"},
            "revoke": {"type": "str", "no_log": True},
            "cluster_id": {"type": "str"},
        },
    )
    tokens = Tokens(module)
    run_and_exit(module, tokens, tokens.work)


if __name__ == "__main__":
    main()
