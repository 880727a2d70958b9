#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Reads the state of a node and its cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_info
short_description: Read the state of a node and its cluster
description:
  - Returns the host's cluster membership and role. On a manager, it also returns the cluster, its nodes and optionally
    its services.
  - In check mode, a host without an agent is reported as not in a cluster. This lets you test playbooks on new hosts.
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  services:
    description:
      - Whether to return the services and their task counts. This requires a manager.
    type: bool
    default: false
seealso:
  - module: swarm.cluster.swarm_cluster
  - module: swarm.cluster.swarm_node
"""

EXAMPLES = r"""
- name: Read the cluster state from a manager
  swarm.cluster.swarm_info:
    services: true
  register: cluster

- name: Show nodes that are not ready
  ansible.builtin.debug:
    msg: "{{ cluster.nodes | rejectattr('state', 'eq', 'ready') | map(attribute='hostname') }}"
"""

RETURN = r"""
local_state:
  description: V(inactive), V(pending), V(active), V(error) or V(locked); V(absent) without an agent in check mode.
  type: str
  returned: always
  sample: active
clone:
  description: Whether the host is a copy of another host and has its identity. Its RV(local_state) is V(error) then.
  type: bool
  returned: always
  sample: false
  version_added: 0.5.0
expired:
  description: Whether the node's certificate has expired. Its RV(local_state) is V(error) then.
  type: bool
  returned: always
  sample: false
  version_added: 0.7.0
error:
  description: The host's membership error, or an empty string.
  type: str
  returned: always
  sample: ""
  version_added: 0.7.0
control_available:
  description: Whether the host is a manager that can answer queries about the cluster.
  type: bool
  returned: always
  sample: true
node_id:
  description: Node ID of the host. Empty if the host is not in a cluster.
  type: str
  returned: always
  sample: 8q2s1c4k0w8m3v7t5x9z2b4n6
node_addr:
  description: The address that the host uses in the cluster.
  type: str
  returned: always
  sample: 10.77.0.11
manager_addrs:
  description: The addresses of the managers, as the host last received them.
  type: list
  elements: str
  returned: always
  sample: ["10.77.0.11:2377"]
  version_added: 0.6.0
cluster_id:
  description: Cluster ID. Empty if the host is not a manager.
  type: str
  returned: always
  sample: 1n7m9p3r5t2v4x6z8b0d1f3h5
feature_level:
  description: Feature level of the host's cluster, from the host's files. It is 0 if they name none.
  type: int
  returned: always
  sample: 8
  version_added: 0.11.0
leaderless:
  description: Whether the module has failed because the managers have no leader.
  type: bool
  returned: failure
  sample: true
encryption:
  description: The encryption between hosts, V(on) or V(off). Empty on a worker, and if nobody has chosen.
  type: str
  returned: always
  sample: "on"
  version_added: 0.11.0
node_ids:
  description: IDs of all nodes. Empty if the host is not a manager.
  type: list
  elements: str
  returned: always
  sample: [8q2s1c4k0w8m3v7t5x9z2b4n6]
nodes:
  description:
    - The nodes, sorted by hostname. Empty if the host is not a manager.
    - C(agent) is the agent's version. It is empty, and C(feature_level) is 0, until the node has reported them.
  type: list
  elements: dict
  returned: always
  sample:
    - id: 8q2s1c4k0w8m3v7t5x9z2b4n6
      hostname: host1
      address: 10.77.0.11
      role: manager
      availability: active
      state: ready
      leader: true
      reachability: reachable
      labels: {}
      engine: 20.10.24
      message: ""
      agent: 0.10.0
      feature_level: 8
routers:
  description: The HTTP routers. C(state) is V(ready), V(updating), V(failing) or V(down). Empty on a worker.
  type: list
  elements: dict
  returned: always
  version_added: 0.5.0
  sample:
    - {id: 8q2s1c4k0w8m3v7t5x9z2b4n6, hostname: host1, state: ready, version: 3.0.11, error: ""}
services:
  description: The services, sorted by name.
  type: list
  elements: dict
  returned: when O(services=true)
  sample:
    - id: 5t7v9x1z3b5d7f9h2j4l6n8p0
      name: web
      mode: replicated
      running: 3
      desired: 3
      image: nginx:1.27
      ports: ["8080->80/tcp"]
"""

import socket

from ansible_collections.swarm.cluster.plugins.module_utils import agent_python, feature_level
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import (
    ApiError,
    ClientError,
    Kind,
    Unreachable,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.operations.encryption import (
    read_stored_setting,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import (
    manager_addrs,
    node_summary,
    read_membership,
    service_summary,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.routes import read_routers
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.reasons import CLONE, EXPIRED, read_fault
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule


def gather(client, info, services):
    """Describe the node from its membership `info` and, on a manager, read the cluster's state."""
    manager = bool(info.get("ControlAvailable"))
    try:
        listed = client.get("/nodes") if manager else []
    except ApiError:
        if read_fault(info) != EXPIRED:
            raise
        manager, listed = False, []  # no leader accepts it; it may have been demoted meanwhile
    nodes = [node_summary(node) for node in listed]
    result = {
        "local_state": info.get("LocalNodeState") or "inactive",
        "clone": read_fault(info) == CLONE,
        "expired": read_fault(info) == EXPIRED,
        "error": info.get("Error") or "",
        "control_available": manager,
        "node_id": info.get("NodeID") or "",
        "node_addr": info.get("NodeAddr") or "",
        "manager_addrs": manager_addrs(info),
        "cluster_id": (info.get("Cluster") or {}).get("ID", ""),
        "encryption": read_stored_setting(info.get("Cluster") or {}),
        "node_ids": [node["id"] for node in nodes],
        "nodes": sorted(nodes, key=lambda node: (node["hostname"], node["id"])),
        "routers": read_routers(client, listed),
    }
    if services:
        found = [service_summary(service) for service in client.get("/services", status=True)] if manager else []
        result["services"] = sorted(found, key=lambda service: service["name"])
    return result


def main():
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, "services": {"type": "bool", "default": False}})
    client = Client(module.params["socket"], module.params["timeout"])
    level = feature_level.of_cluster()
    try:
        result = gather(client, read_membership(client), module.params["services"])
    except Unreachable as error:
        cause = agent_python.problem()
        if not module.check_mode:
            module.fail_json(msg=f"{error} {cause}".strip(), feature_level=level)
        if cause:
            module.warn(f"{socket.gethostname()}: {cause}")
        result = gather(client, {"LocalNodeState": "absent"}, module.params["services"])
    except ClientError as error:
        is_leaderless = error.kind in (Kind.ELECTION, Kind.LEADER_LOST)
        module.fail_json(msg=str(error), leaderless=is_leaderless, feature_level=level)
    module.exit_json(changed=False, feature_level=level, **result)


if __name__ == "__main__":
    main()
