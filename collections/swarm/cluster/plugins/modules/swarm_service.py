#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Declares a service: creates or updates it, and reports whether it converged."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_service
short_description: Manage a service in the cluster
description:
  - Creates a service, or updates it to match the options. A list or dictionary replaces the existing value as a whole.
  - Omitted options are not changed, unless O(exact=true). Even then O(mode), O(replicas), O(max_concurrent) and the
    platforms of a pinned image stay.
  - Waits until the service converges. If the update is paused or rolled back, the module fails and reports the last
    observed state. Run the module again to resume a paused update, or to repeat a job that has failed.
  - O(state=present) neither waits for a scheduled job nor repeats it.
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
  - swarm.cluster.exact
  - swarm.cluster.registry
  - swarm.cluster.registry.resolve_image
  - swarm.cluster.service
options:
  name:
    description:
      - Name of the service.
    type: str
    required: true
  state:
    description:
      - V(present) creates or changes the service, V(absent) removes it.
      - V(scaled) changes only O(replicas) of an existing service.
      - V(restarted) replaces all tasks according to the service's update config. It always reports a change.
      - V(rolled_back) restores the spec from before the last update, and completes when all tasks use that spec.
        An update that has failed or not finished is skipped, so this also works after several attempts.
        Nothing changes if the service's last change was a completed rollback.
      - V(executed) runs a job now, and fails unless the run succeeds. The job's spec and schedule stay. It always
        reports a change, and refuses a job whose run has not ended.
    type: str
    choices: [present, absent, scaled, restarted, rolled_back, executed]
    default: present
  force_update:
    description:
      - With O(state=present), replace all tasks even if nothing changed. This always reports a change.
    type: bool
    default: false
  return_service:
    description:
      - Whether the result has the service, whose environment C(-v) prints. With V(false), C(service) is empty.
    type: bool
    default: true
    version_added: 0.9.0
  wait:
    description:
      - Whether to wait until the service converges. If enabled, a paused update or a rollback fails the task.
    type: bool
    default: true
  wait_timeout:
    description:
      - Seconds to wait.
    type: int
    default: 300
seealso:
  - module: swarm.cluster.swarm_service_info
  - module: swarm.cluster.swarm_services
  - module: swarm.cluster.swarm_stack
"""

EXAMPLES = r"""
- name: Run three web servers and publish port 8080 on every host
  swarm.cluster.swarm_service:
    name: web
    exact: true
    image: nginx:1.27
    replicas: 3
    publish:
      - published_port: 8080
        target_port: 80
    update_config:
      parallelism: 1
      order: start-first
      failure_action: rollback

- name: Change only the image
  swarm.cluster.swarm_service:
    name: web
    exact: false
    image: nginx:1.28

- name: Roll out the newest build of a private image
  swarm.cluster.swarm_service:
    name: web
    image: registry.example.com/web:latest
    resolve_image: always
    registry_auth:
      - registry: registry.example.com
        username: deploy
        password: "{{ vault_registry_password }}"

- name: Scale to five replicas
  swarm.cluster.swarm_service:
    name: web
    state: scaled
    replicas: 5

- name: Roll back the last update
  swarm.cluster.swarm_service:
    name: web
    state: rolled_back

- name: Run a scheduled job now
  swarm.cluster.swarm_service:
    name: shop_report
    state: executed

- name: Remove the service
  swarm.cluster.swarm_service:
    name: web
    state: absent
"""

RETURN = r"""
service:
  description: The service as the API returns it. Empty if the service is absent.
  type: dict
  returned: always
  sample: {ID: 5t7v9x1z3b5d7f9h2j4l6n8p0, Spec: {Name: web}}
running:
  description: Number of running tasks. For a job, the number of completed tasks.
  type: int
  returned: when the module waited
  sample: 3
desired:
  description: Desired number of tasks.
  type: int
  returned: when the module waited
  sample: 3
run:
  description: The job's run.
  type: dict
  returned: when the module waited with O(state=executed)
  sample: {Number: 4, Result: succeeded, Seconds: 12.5, Host: host2, TaskID: 7b9d1f3h5j7l9n1p3r5t7v9x1}
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [changed image of web]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.declare import run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.service_module import REQUIRED_IF, SERVICE_SPEC, Service
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule


def main():
    module = SwarmModule(argument_spec=SERVICE_SPEC, required_if=REQUIRED_IF)
    service = Service(module)
    run_and_exit(module, service, service.work)


if __name__ == "__main__":
    main()
