#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Reads services."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_service_info
short_description: Read services of the cluster
description:
  - Returns services as the API returns them. Each service also has its task counts and a short C(Summary).
version_added: 0.2.0
author:
  - swarm.cluster contributors (@swarm-cluster)
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
  - swarm.cluster.listing
seealso:
  - module: swarm.cluster.swarm_service
  - module: swarm.cluster.swarm_task_info
"""

EXAMPLES = r"""
- name: Read all services of the stack shop
  swarm.cluster.swarm_service_info:
    labels:
      com.docker.stack.namespace: shop
  register: shop

- name: Show services that do not have the desired number of tasks
  ansible.builtin.debug:
    var: item
  loop: "{{ shop.services | map(attribute='Summary') }}"
  when: item.running != item.desired
  # The counts also differ during an update.
"""

RETURN = r"""
services:
  description: The services, sorted by name, each with C(ServiceStatus) and C(Summary).
  type: list
  elements: dict
  returned: always
  sample:
    - ID: 5t7v9x1z3b5d7f9h2j4l6n8p0
      Spec: {Name: web}
      Summary: {name: web, mode: replicated, running: 3, desired: 3, image: "nginx:1.27", ports: ["8080->80/tcp"]}
"""

from ansible_collections.swarm.cluster.plugins.module_utils.info_module import run_info_module
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import service_summary


def services(client, _params):
    """Services with their numbers of tasks."""
    return [{**item, "Summary": service_summary(item)} for item in client.get("/services", status=True)]


def main():
    run_info_module("services", services, order=lambda item: item["Spec"]["Name"])


if __name__ == "__main__":
    main()
