#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Declares an overlay network."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_network
short_description: Manage an overlay network in the cluster
description:
  - Creates a network if it does not exist. Omitted options are compared only with O(exact=true), and omitted
    O(subnets) and O(ingress) never.
  - A network cannot be modified. If it differs from the options, the module fails and lists the differences. With
    O(recreate=true), the module recreates the network instead, if no service uses it.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
  - swarm.cluster.exact
  - swarm.cluster.network
options:
  name:
    description:
      - Name of the network.
    type: str
    required: true
  state:
    description:
      - Whether the network should exist. A network that services use is not removed.
    type: str
    choices: [present, absent]
    default: present
  recreate:
    description:
      - Whether to remove and recreate an unused network that differs from the options.
    type: bool
    default: false
  wait_timeout:
    description:
      - Seconds to wait for stopping tasks to detach from a network that is being removed.
    type: int
    default: 60
seealso:
  - module: swarm.cluster.swarm_network_info
"""

EXAMPLES = r"""
- name: Create a network that standalone containers can also use
  swarm.cluster.swarm_network:
    name: back
    subnets:
      - subnet: 10.20.0.0/24
    attachable: true

- name: Remove the network
  swarm.cluster.swarm_network:
    name: back
    state: absent
"""

RETURN = r"""
network:
  description: The network as the API returns it. Empty if the network is absent.
  type: dict
  returned: always
  sample: {Id: 4l6n8p0r2t4v6x8z0b2d4f6h8, Name: back, Driver: overlay, Scope: swarm, Attachable: true}
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [created network back]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration, run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources import networks
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.fields import argument_spec
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.predictions import (
    predict_removal,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.label_rules import Place
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule


class Network(Declaration):
    """One network on a manager."""

    def present(self):
        """Create the network, or replace it if it differs and `recreate` is set."""
        networks.declare(self, self.params["name"], self.params, self.params["recreate"], self.params["exact"])

    def absent(self):
        """Remove the network."""
        found = networks.find(self, self.params["name"])
        if found is None:
            return
        name = f"network {found['Name']}"
        self.note(f"removed {name}", {name: "present"}, {name: None})
        if self.check:
            self.warnings += predict_removal(name, networks.users_of(found["Id"], self.ask("/services", [])))
        else:
            networks.remove(self, found)

    def result(self):
        """The network as it is now."""
        return {"network": networks.find(self, self.params["name"]) or {}}


def main():
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            **argument_spec(networks.FIELDS),
            "name": {"type": "str", "required": True},
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
            "exact": {"type": "bool"},
            "recreate": {"type": "bool", "default": False},
            "wait_timeout": {"type": "int", "default": 60},
        },
    )
    network = Network(module)
    network.warn_about_labels(Place.NETWORK)
    run_and_exit(module, network, lambda: network.retry(getattr(network, module.params["state"])))


if __name__ == "__main__":
    main()
