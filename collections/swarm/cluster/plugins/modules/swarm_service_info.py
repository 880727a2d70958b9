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
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
  - swarm.cluster.listing
options:
  runs:
    description:
      - Whether to add C(Runs) to each job, with the start, duration, result and cause of its last runs, oldest first.
    type: bool
    default: false
    version_added: 0.8.0
  timeline:
    description:
      - Whether to add C(Timeline) to each service, as C(swarm explain) shows it, but without lines of logs.
    type: bool
    default: false
    version_added: 0.8.0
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

from ansible_collections.swarm.cluster.plugins.module_utils.info_module import filter_items, run_info_module, spec_names
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources import ends, jobs
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import service_summary


def services(client, params):
    """Services with their numbers of tasks."""
    found = filter_items(client.get("/services", status=True), params["name"], params["labels"], spec_names)
    for item in found:
        item["Summary"] = service_summary(item)
        if params["runs"] and jobs.is_job(item):
            item["Runs"] = jobs.read_runs(client, item["ID"])["Runs"]
        if params["timeline"]:
            item["Timeline"] = ends.read_explanation(client, item["ID"], "service", lines=0)["Timeline"]
    return found


def main():
    extra = {"runs": {"type": "bool", "default": False}, "timeline": {"type": "bool", "default": False}}
    run_info_module("services", services, extra_spec=extra, order=lambda item: item["Spec"]["Name"])


if __name__ == "__main__":
    main()
