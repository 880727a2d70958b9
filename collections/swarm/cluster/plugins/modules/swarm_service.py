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
author:
  - swarm.cluster contributors (@swarm-cluster)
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
        Nothing changes if the service's last change was a completed rollback.
      - V(executed) runs a job now, and fails unless the run succeeds. The job's spec and schedule stay. It always
        reports a change, and refuses a job whose run has not ended. It needs release 0.8 on all hosts.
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

from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration, run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources import jobs
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.fields import argument_spec
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.patch import differences, read
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.predictions import (
    REFUSED_NOW,
    predict_refusals,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.registry_logins import (
    REGISTRY_SPEC,
    LoginOptions,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service import (
    RESOLVE,
    Services,
    force,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service_table import FIELDS, OPTIONS
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.stack import PAUSED
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.label_rules import Place
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

STATES = ("present", "absent", "scaled", "restarted", "rolled_back", "executed")


class Service(Declaration):
    """One service on a manager; a method for each state."""

    def __init__(self, module):
        super().__init__(module)
        self.name = module.params["name"]
        self.services = Services(self.client, self.check, LoginOptions.from_params(self.params), self.warnings)
        self.verdict = None
        self.job_run = None

    def present(self):
        """Create the service or change what differs, then wait."""
        self.retry(self._declare)
        if self.params["force_update"] or not jobs.is_scheduled(self.services.find(self.name) or {}):
            self._wait()

    def scaled(self):
        """Change the number of tasks and nothing else."""
        self.retry(lambda: self._declare_only({"replicas": self.params["replicas"]}))
        self._wait()

    def restarted(self):
        """Replace all tasks."""
        self.retry(lambda: self._declare_only({}, forced=True))
        self._wait()

    def executed(self):
        """Run a job now."""
        if self._existing() is not None:
            jobs.require_level(self.client)
            jobs.require_idle(self.client, self.name, "wait for its end, or replace it with state: restarted")
        self.note(f"ran {self.name}")
        if self.check:
            return
        number = jobs.start_run(self.client, self.name)
        if self.params["wait"]:
            self.job_run = jobs.await_run(self.client, self.name, number, self.params["wait_timeout"])
            jobs.require_success(self.name, self.job_run)

    def rolled_back(self):
        """Roll back the last update."""
        self.retry(self._roll_back)

    def _roll_back(self):
        service = self._existing()
        if service is None:
            return
        state = read(service, "UpdateStatus.State") or ""
        # A second rollback would undo the first one.
        if state.startswith("rollback"):
            if self.params["wait"] and not self.check:
                self.verdict = self.services.wait(self.name, False, self.params["wait_timeout"], rolled_back=True)
            return
        if not service.get("PreviousSpec"):
            raise ClientError(f"service {self.name} has no previous spec: it was not updated since it was created")
        before, after = differences(OPTIONS, service["Spec"], service["PreviousSpec"])
        self.note(f"rolled {self.name} back", before, after)
        if self.check:
            return
        version = service["Version"]["Index"]
        self.client.post(f"/services/{service['ID']}/update", service["Spec"], version=version, rollback="previous")
        if self.params["wait"]:
            self.verdict = self.services.wait(self.name, True, self.params["wait_timeout"], rolled_back=True)

    def absent(self):
        """Remove the service, and wait until its tasks are gone."""
        self.retry(self._remove)

    def _remove(self):
        service = self.services.find(self.name)
        if service is None:
            return
        self.note(f"removed {self.name}", {"service": self.name}, {"service": None})
        if not self.check:
            self.services.remove(service, self.params["wait"], self.params["wait_timeout"])

    def result(self):
        """The service as it is now."""
        service = self.services.find(self.name) if self.params["return_service"] else None
        found = {"service": service or {}}
        if self.job_run:
            found["run"] = self.job_run
        if self.verdict:
            found.update(running=self.verdict.running, desired=self.verdict.desired)
        return found

    def _existing(self):
        service = self.services.find(self.name)
        if service is None and not self.check:
            raise ClientError(f"there is no service {self.name}; state: present creates it")
        if service is None:
            self.warnings.append(f"{REFUSED_NOW}there is no service {self.name}")
        return service

    def _declare_only(self, params, forced=False):
        service = self._existing()
        if service is None:
            self.note(f"{self.params['state']} {self.name}")
            return
        self._declare({**dict.fromkeys(self.params), **params, "exact": False}, forced, service)

    def _declare(self, params=None, forced=False, service=None):
        """One attempt: read, plan, apply."""
        service = service or self.services.find(self.name)
        params = self.params if params is None else params
        current = service["Spec"] if service else None
        change = self.services.plan_declared(self.name, params, current, params["exact"])
        platforms = read(params, "placement.platforms")
        self.services.pin(change, current, params["image"], params.get("resolve_image"), platforms)
        self.services.log_in(change, current)
        if service and (forced or params.get("force_update")):
            force(change)
        state = read(service or {}, "UpdateStatus.State") or ""
        if service is None:
            self.note(f"created {self.name}", change.before, change.after)
        elif change.changed:
            self.note(f"changed {', '.join(sorted(change.after))} of {self.name}", change.before, change.after)
        elif state in PAUSED:
            self.note(f"resumed the paused update of {self.name}", {"update": state}, {"update": "updating"})
        elif params["state"] == "present" and self.services.is_failed_job(service):
            force(change)
            self.note(f"repeated the failed job {self.name}", change.before, change.after)
        if self.actions and self.check:
            self.warnings += predict_refusals(self.client, {"Service": change.wanted})
        elif self.actions:
            self.services.send(service, change.wanted)

    def _wait(self):
        if self.params["wait"] and not self.check:
            self.verdict = self.services.wait(self.name, bool(self.actions), self.params["wait_timeout"])


def main():
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            **REGISTRY_SPEC,
            **argument_spec(FIELDS),
            "name": {"type": "str", "required": True},
            "state": {"type": "str", "choices": list(STATES), "default": "present"},
            "exact": {"type": "bool"},
            "force_update": {"type": "bool", "default": False},
            "resolve_image": {"type": "str", "choices": list(RESOLVE), "default": "changed"},
            "return_service": {"type": "bool", "default": True},
            "wait": {"type": "bool", "default": True},
            "wait_timeout": {"type": "int", "default": 300},
        },
        required_if=[("state", "scaled", ("replicas",))],
        supports_check_mode=True,
    )
    if not module.params["name"]:
        module.fail_json(msg="name is empty; check the variable that should give it")
    service = Service(module)
    service.warn_about_labels(Place.SERVICE)
    run_and_exit(module, service, getattr(service, module.params["state"]))


if __name__ == "__main__":
    main()
