#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Reads what a host needs to join a cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_join_token_info
short_description: Read the cluster's join tokens
description:
  - Returns the cluster's join tokens and the addresses of its managers. Run it on a manager, in a task with
    C(no_log).
  - In check mode, the tokens are empty if the cluster does not exist yet.
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
seealso:
  - module: swarm.cluster.swarm_cluster
"""

EXAMPLES = r"""
- name: Read the join tokens
  swarm.cluster.swarm_join_token_info:
  delegate_to: "{{ groups['managers'][0] }}"
  run_once: true
  no_log: true
  register: token
"""

RETURN = r"""
worker:
  description: Token for joining as a worker.
  type: str
  returned: always
  sample: SWMTKN-1-…
manager:
  description: Token for joining as a manager.
  type: str
  returned: always
  sample: SWMTKN-1-…
remote_addrs:
  description: Addresses of the reachable managers. The queried manager is first.
  type: list
  elements: str
  returned: always
  sample: ["10.77.0.11:2377"]
published_ports:
  description: The ports that services would open on a new C(worker) or C(manager), encoded for the modules that join.
  type: dict
  returned: always
  version_added: 0.10.0
"""

from ansible_collections.swarm.cluster.plugins.module_utils import joining_ports
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import (
    ApiError,
    ClientError,
    Unreachable,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.levels import AgentClient
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import read_membership
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

ROLES = ("worker", "manager")


def gather(client):
    """Tokens, managers' addresses and published ports."""
    info = read_membership(client)
    tokens = client.get("/swarm")["JoinTokens"]
    managers = [node for node in client.get("/nodes") if node.get("ManagerStatus")]
    managers.sort(key=lambda node: node["ID"] != info.get("NodeID"))
    addresses = [node["ManagerStatus"]["Addr"] for node in managers if node["ManagerStatus"].get("Addr")]
    services = client.get("/services")
    ports = {role: joining_ports.encode_ports(services, role) for role in ROLES}
    return {
        "worker": tokens["Worker"],
        "manager": tokens["Manager"],
        "remote_addrs": addresses,
        "published_ports": ports,
    }


def main():
    module = SwarmModule(argument_spec=dict(CONNECTION_SPEC))
    client = AgentClient(module.params["socket"], module.params["timeout"])
    try:
        result = gather(client)
    except (Unreachable, ApiError) as error:
        if not module.check_mode or (isinstance(error, ApiError) and error.transient):  # a cluster without a leader
            module.fail_json(msg=str(error))
        result = {"worker": "", "manager": "", "remote_addrs": [], "published_ports": dict.fromkeys(ROLES, "")}
    except ClientError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=False, **result)


if __name__ == "__main__":
    main()
