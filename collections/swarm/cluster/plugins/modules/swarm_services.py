#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Declares a list of services in one call."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_services
short_description: Manage a list of services in one call
description:
  - Does what a loop of M(swarm.cluster.swarm_service) does, in one round trip to the host.
  - Handles the items in order, and waits for each before it begins the next. After a failed item it goes on, and the
    task fails at the end. If you interrupt Ansible, it begins no further item.
version_added: 0.9.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  services:
    description:
      - Each item has the options of M(swarm.cluster.swarm_service). The C(module_defaults) of that module do not apply.
    type: list
    elements: dict
    required: true
seealso:
  - module: swarm.cluster.swarm_service
"""

EXAMPLES = r"""
- name: Run a cache, and then the web servers
  swarm.cluster.swarm_services:
    services:
      - name: cache
        image: redis:7
      - name: web
        image: nginx:1.27
        replicas: 3
"""

RETURN = r"""
services:
  description:
    - For each item, its C(name), C(changed), C(failed) and the return values of M(swarm.cluster.swarm_service).
      A failed item has C(msg).
  type: list
  elements: dict
  returned: always
  sample: [{name: web, changed: true, failed: false, actions: [created web], running: 3, desired: 3}]
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [created web]
"""

from ..module_utils.declare_list import declare_list_and_exit
from ..module_utils.service_module import REQUIRED_IF, SERVICE_SPEC, Service
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_module import SwarmModule


def main() -> None:
    services = {"type": "list", "elements": "dict", "required": True}
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, "services": services})
    declare_list_and_exit(module, "services", Service, SERVICE_SPEC, required_if=REQUIRED_IF)


if __name__ == "__main__":
    main()
