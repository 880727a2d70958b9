#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Exports a cluster's objects for swarm_import."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_export_info
short_description: Export the objects of a Docker Swarm for another cluster
description:
  - Reads networks, configs, secret names, services, nodes and the host of each task from a manager.
    Pass the result to M(swarm.cluster.swarm_import)
    on a manager of another cluster. The module changes nothing.
  - By default, the module reads a Docker Swarm through the engine's socket. Use the agent's socket to read a cluster of
    this project.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
options:
  socket:
    description:
      - Path of the Unix socket on the host that serves the Engine API.
    type: path
    default: /run/docker.sock
  timeout:
    description:
      - Timeout of one request in seconds.
    type: int
    default: 60
seealso:
  - module: swarm.cluster.swarm_import
"""

EXAMPLES = r"""
- name: Read a running Docker Swarm
  swarm.cluster.swarm_export_info:
  delegate_to: old-manager
  register: old
"""

RETURN = r"""
export:
  description: The cluster's objects, with names instead of IDs. Configs include their content, but secrets do not.
  type: dict
  returned: always
  sample:
    networks: [{Name: back, Driver: overlay, Subnets: [10.0.1.0/24]}]
    secrets: [{Name: db_password, Labels: {}}]
    configs: []
    services: [{Name: web}]
    nodes: [{Hostname: host1, Labels: {disk: ssd}, Availability: active}]
    tasks: [{Service: web, Slot: 1, Hostname: host1, State: running}]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.adoption import export
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import Client
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule


def main():
    module = SwarmModule(
        argument_spec={
            "socket": {"type": "path", "default": "/run/docker.sock"},
            "timeout": {"type": "int", "default": 60},
        },
    )
    client = Client(module.params["socket"], module.params["timeout"])
    try:
        found = export(client)
    except ClientError as error:
        module.fail_json(msg=f"cannot export the cluster from this host: {error}")
    module.exit_json(changed=False, export=found)


if __name__ == "__main__":
    main()
