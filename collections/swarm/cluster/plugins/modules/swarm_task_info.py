#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Reads tasks."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_task_info
short_description: Read tasks of the cluster
description:
  - Returns tasks as the API returns them. C(Summary) adds human-readable names.
  - O(name) matches a task ID, a task name such as V(web.1), or a service name. O(labels) matches the task's labels.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
  - swarm.cluster.listing
options:
  service:
    description:
      - Return only tasks of this service, given by name or ID.
    type: str
  node:
    description:
      - Return only tasks on this node, given by hostname or ID.
    type: str
  desired_state:
    description:
      - Return only tasks with this desired state.
    type: str
    choices: [running, shutdown, accepted]
seealso:
  - module: swarm.cluster.swarm_service_info
"""

EXAMPLES = r"""
- name: Read the tasks on host2
  swarm.cluster.swarm_task_info:
    node: host2
  register: host2

- name: Show the tasks that are not running
  ansible.builtin.debug:
    msg: "{{ host2.tasks | map(attribute='Summary') | rejectattr('state', 'eq', 'running') }}"
"""

RETURN = r"""
tasks:
  description: The tasks, sorted by name, newest first, each with C(Summary).
  type: list
  elements: dict
  returned: always
  sample:
    - ID: 7b9d1f3h5j7l9n1p3r5t7v9x1
      ServiceID: 5t7v9x1z3b5d7f9h2j4l6n8p0
      Summary: {name: web.1, service: web, node: host2, image: "nginx:1.27", state: running, desired: running}
"""

from ansible_collections.swarm.cluster.plugins.module_utils.info_module import run_info_module
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import (
    read_hostnames,
    task_summary,
)


def names(task):
    """Return the task's id, name and service name."""
    return [task["ID"], task["Summary"]["name"], task["Summary"]["service"]]


def tasks(client, params):
    """List the tasks that match the filters, newest first, each with a summary."""
    filters = {key: {params[key]: True} for key in ("service", "node") if params[key]}
    if params["desired_state"]:
        filters["desired-state"] = {params["desired_state"]: True}
    services = {item["ID"]: item["Spec"]["Name"] for item in client.get("/services")}
    nodes = read_hostnames(client)
    found = client.get("/tasks", filters=filters)
    found.sort(key=lambda task: task.get("CreatedAt", ""), reverse=True)
    return [{**task, "Summary": task_summary(task, services, nodes)} for task in found]


def main():
    extra = {
        "service": {"type": "str"},
        "node": {"type": "str"},
        "desired_state": {"type": "str", "choices": ["running", "shutdown", "accepted"]},
    }
    run_info_module("tasks", tasks, names, extra, order=lambda task: task["Summary"]["name"])


if __name__ == "__main__":
    main()
