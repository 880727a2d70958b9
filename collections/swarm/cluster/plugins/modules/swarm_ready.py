#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Waits until a cluster is healthy."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_ready
short_description: Wait until the cluster is healthy
description:
  - Waits until the nodes are ready, all managers are reachable, a leader is elected, and all tasks of each service are
    running.
  - Use it as a gate between the steps of host maintenance. On a timeout, the error lists the remaining problems. The
    module changes nothing.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  nodes:
    description:
      - Hostnames or ids of nodes that must be ready. By default all nodes.
    type: list
    elements: str
  managers:
    description:
      - Whether all managers must be reachable, including managers that O(nodes) leaves out. A leader is always
        required.
    type: bool
    default: true
    version_added: 0.6.0
  services:
    description:
      - Whether all tasks of each service must be running. Jobs, and one-shot services that have completed, need none.
    type: bool
    default: true
  routers:
    description:
      - Whether the HTTP routers on these nodes must serve the latest routes.
    type: bool
    default: false
    version_added: 0.5.0
  floating_addresses:
    description:
      - Floating addresses that exactly one router must hold.
    type: list
    elements: str
    default: []
    version_added: 0.6.0
  drained_slots:
    description:
      - Whether a service with a volume for each slot may lack the slots whose volumes cannot leave a drained node, as
        long as another slot runs.
    type: bool
    default: false
    version_added: 0.6.0
  ignore_services:
    description:
      - Names of services to ignore.
    type: list
    elements: str
    default: []
  wait_timeout:
    description:
      - Seconds to wait. V(0) checks only once.
    type: int
    default: 120
seealso:
  - module: swarm.cluster.swarm_info
"""

EXAMPLES = r"""
- name: Wait until host2 is ready and all tasks are running
  swarm.cluster.swarm_ready:
    nodes: [host2]
    wait_timeout: 300
"""

RETURN = r"""
nodes:
  description: Number of nodes.
  type: int
  returned: success
  sample: 3
problems:
  description: Problems that remained at the timeout. In check mode, those for which a real run would wait.
  type: list
  elements: str
  returned: if there are any
  sample: [node host2 is down, "service web has 2 of 3 tasks running"]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.levels import AgentClient
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.polling import poll
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.operations.readiness import check_health
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule


def main():
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "nodes": {"type": "list", "elements": "str"},
            "managers": {"type": "bool", "default": True},
            "services": {"type": "bool", "default": True},
            "routers": {"type": "bool", "default": False},
            "floating_addresses": {"type": "list", "elements": "str", "default": []},
            "drained_slots": {"type": "bool", "default": False},
            "ignore_services": {"type": "list", "elements": "str", "default": []},
            "wait_timeout": {"type": "int", "default": 120},
        },
    )
    client = AgentClient(module.params["socket"], module.params["timeout"])
    timeout = module.params["wait_timeout"]
    for _waited in poll(timeout):
        count, found = check_health(client, module.params)
        if found and count and module.check_mode:  # without a cluster, an earlier task creates it
            module.warn(f"the real run fails here unless the cluster recovers: {'; '.join(found)}")
            module.exit_json(changed=False, nodes=count, problems=found)
        if not found or module.check_mode:
            module.exit_json(changed=False, nodes=count)
    module.fail_json(msg=f"the cluster is not healthy after {timeout} s: {'; '.join(found)}", problems=found)


if __name__ == "__main__":
    main()
