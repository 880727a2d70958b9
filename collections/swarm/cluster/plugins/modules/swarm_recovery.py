#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Recovers the volumes of lost nodes, and removes these nodes."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_recovery
short_description: Recover from the loss of nodes
description:
  - Restores the managed volumes of lost nodes from their newest backups, removes the nodes, and waits for the tasks.
    It runs on a manager that has a quorum. After an interruption, run it again.
  - No managed volume starts empty. If some data has no backup, the module fails before it changes anything.
  - Check mode returns the plan, even if a real run would be refused. For the plan, hosts read the lists of backups.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  nodes:
    description:
      - IDs of the lost nodes. The module waits up to 90 seconds until they count as down.
      - A removed node is accepted as long as a volume names it as its owner. Other unknown IDs change nothing.
    type: list
    elements: str
    required: true
  successors:
    description:
      - For the ID of a lost node, the ID or hostname of the node that takes its place. In check mode, it need not have
        joined.
      - A successor gets the lost node's labels, except those that begin with C(swarm.). It takes the lost node's place
        in the constraints C(node.hostname) and C(node.id), and gets its volumes if it can run their tasks.
    type: dict
  allow_mix:
    description:
      - Whether each volume gets its newest backup, even if volumes that are saved
        together then have data of different times. By default, they get the newest backup that all of them have.
    type: bool
    default: false
    version_added: 0.8.0
  abandon_volumes:
    description:
      - Whether to continue although some data has no backup. The tasks of such a managed volume keep waiting. A service
        that follows a successor starts there without its other volumes and folders.
    type: bool
    default: false
  agreed:
    description:
      - The RV(plan) of an earlier run in check mode. The module fails if a volume would now get older data.
    type: dict
  wait_timeout:
    description:
      - Seconds to wait for each restore, and for the tasks.
    type: int
    default: 3600
seealso:
  - module: swarm.cluster.swarm_node
  - module: swarm.cluster.swarm_volume
"""

EXAMPLES = r"""
- name: Let host4 take the place of a lost node
  swarm.cluster.swarm_recovery:
    nodes: [8q2s1c4k0w8m3v7t5x9z2b4n6]
    successors:
      8q2s1c4k0w8m3v7t5x9z2b4n6: host4
"""

RETURN = r"""
plan:
  description:
    - The lost C(nodes), their C(volumes) with each backup and its C(age) in seconds, and the C(services) that could run
      only there. C(refusals) says why a real run would fail, and C(lines) has the plan in words.
  type: dict
  returned: success
  sample: {nodes: [], volumes: [], services: [], projects: [], refusals: [], lines: []}
projects:
  description: The projects that need a deployment, because no host has their built images or files.
  type: list
  elements: str
  returned: success
  sample: [notes]
waiting:
  description: The managed volumes that are still without their data.
  type: list
  elements: str
  returned: success, unless in check mode
  sample: [notes_cache]
services:
  description: The services that lack tasks afterwards.
  type: list
  elements: str
  returned: success, unless in check mode
  sample: [notes_web]
lines:
  description: The result in words. In check mode, the plan.
  type: list
  elements: str
  returned: success
  sample: ["Volume notes_data is on host4, with backup 5d1c9a02 of 2026-03-01 03:00:00 UTC (7 hours old)."]
actions:
  description: One message for each change.
  type: list
  elements: str
  returned: unless in check mode
  sample: [recovered volume notes_data on host4]
"""

from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_client.operations.recovery import Recovery
from ..module_utils.swarm_module import SwarmModule


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "nodes": {"type": "list", "elements": "str", "required": True},
            "successors": {"type": "dict"},
            "allow_mix": {"type": "bool", "default": False},
            "abandon_volumes": {"type": "bool", "default": False},
            "agreed": {"type": "dict"},
            "wait_timeout": {"type": "int", "default": 3600},
        },
    )
    params = module.params
    recovery = Recovery(
        AgentClient(params["socket"], params["timeout"]),
        params["nodes"],
        successors=params["successors"],
        abandon=params["abandon_volumes"],
        allow_mix=params["allow_mix"],
        timeout=params["wait_timeout"],
    )
    try:
        if module.check_mode:
            plan = recovery.plan()
            has_work = any(node["role"] for node in plan["nodes"]) or any(not it["problem"] for it in plan["volumes"])
            module.exit_json(changed=has_work, plan=plan, projects=plan["projects"], lines=plan["lines"])
        result = recovery.run(params["agreed"])
    except ClientError as error:
        result = {"failed": True, "msg": str(error)}
    for warning in dict.fromkeys(recovery.warnings):
        module.warn(warning)
    finish = module.fail_json if result.pop("failed", False) else module.exit_json
    finish(changed=bool(recovery.actions), actions=recovery.actions, **result)


if __name__ == "__main__":
    main()
