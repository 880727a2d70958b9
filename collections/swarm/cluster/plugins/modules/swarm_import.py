#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Imports the objects that swarm_export_info exported from another cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_import
short_description: Import the objects of another cluster
description:
  - Creates the networks, configs and services that M(swarm.cluster.swarm_export_info) exported, and the secrets whose
    values you provide. Run it in check mode first to see the plan.
  - Existing objects are not changed. Those that differ from the export are listed in RV(conflicts).
  - A service is skipped if it needs a secret whose value is missing. RV(skipped) gives the reason.
version_added: 0.2.0
author:
  - swarm.cluster contributors (@swarm-cluster)
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
  - swarm.cluster.registry
options:
  export:
    description:
      - Objects to import, as returned in C(export) by M(swarm.cluster.swarm_export_info).
    type: dict
    required: true
  secrets:
    description:
      - Values of the secrets to create, by name.
    type: dict
    default: {}
  services:
    description:
      - Names of the services to import. If omitted, all services are imported. An empty list imports none.
    type: list
    elements: str
  keep_subnets:
    description:
      - Whether networks keep their subnets. Enable this if containers depend on specific addresses. The subnets must
        not be in use elsewhere in the cluster.
    type: bool
    default: false
  replicas:
    description:
      - Initial number of tasks for replicated services. If omitted, services keep their exported number. V(0) imports
        them without starting them.
    type: int
seealso:
  - module: swarm.cluster.swarm_export_info
"""

EXAMPLES = r"""
- name: Show what would be imported
  swarm.cluster.swarm_import:
    export: "{{ old.export }}"
  check_mode: true
  register: plan

- name: Import everything
  swarm.cluster.swarm_import:
    export: "{{ old.export }}"
    secrets:
      db_password: "{{ vault_db_password }}"
"""

RETURN = r"""
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [created network back, created service web]
skipped:
  description: Services that were not created and what they are missing, and given names that the export lacks.
  type: list
  elements: str
  returned: always
  sample: ["service db lacks secret db_password: set its value in secrets"]
conflicts:
  description: Existing objects that differ from the export and were not changed.
  type: list
  elements: str
  returned: always
  sample: ["service web already exists and differs"]
"""

import difflib

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.swarm.cluster.plugins.module_utils.adoption import resolve_ids, same_service, select_services
from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration, run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.blobs import Blobs, Wanted
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.registry_logins import REGISTRY_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service import Services


class Import(Declaration):
    """Creates the exported objects on this manager."""

    def __init__(self, module):
        super().__init__(module)
        self.export = module.params["export"]
        self.services = Services(self.client, self.check, self.params, self.warnings)
        self.skipped = []
        self.conflicts = []

    def work(self):
        """Networks, configs and secrets first, then the services that refer to them."""
        services, unknown = select_services(self.export.get("services") or [], self.params["services"])
        self.skipped += [self._unknown("service", name) for name in unknown]
        exported = {secret["Name"] for secret in self.export.get("secrets") or []}
        self.skipped += [self._unknown("secret", name) for name in self.params["secrets"] if name not in exported]
        for network in self.export.get("networks") or []:
            self._network(network)
        for config in self.export.get("configs") or []:
            self._config(config)
        for secret in self.export.get("secrets") or []:
            self._secret(secret)
        ids = self._ids()
        for spec in services:
            self._service(spec, ids)

    def result(self):
        """Return the skipped objects and the conflicts."""
        return {"skipped": self.skipped, "conflicts": self.conflicts}

    def _unknown(self, kind, name):
        near = difflib.get_close_matches(str(name), [item["Name"] for item in self.export.get(f"{kind}s") or []], 1)
        return f"there is no {kind} {name} in the export" + (f"; did you mean {near[0]}?" if near else "")

    def _network(self, wanted):
        found = next((item for item in self.ask("/networks", []) if item["Name"] == wanted["Name"]), None)
        if found:
            if found.get("Driver") != wanted["Driver"] or found.get("Scope") != "swarm":
                self.conflicts.append(f"network {wanted['Name']} already exists and differs")
            return
        if wanted["Driver"] != "overlay":
            self.conflicts.append(f"network {wanted['Name']} has the driver {wanted['Driver']}, not overlay")
            return
        body = {key: value for key, value in wanted.items() if key != "Subnets"}
        body.update(Scope="swarm", CheckDuplicate=True)
        if self.params["keep_subnets"]:
            body["IPAM"] = {"Driver": "default", "Config": [{"Subnet": subnet} for subnet in wanted["Subnets"]]}
        self.note(f"created network {wanted['Name']}", {}, {f"network {wanted['Name']}": "new"})
        if not self.check:
            self.client.post("/networks/create", body)

    def _config(self, wanted):
        found = self.named("/configs", wanted["Name"])
        if found:
            if found["Spec"].get("Data", "") != wanted["Data"]:
                self.conflicts.append(f"config {wanted['Name']} already exists with different content")
            return
        self.note(f"created config {wanted['Name']}", {}, {f"config {wanted['Name']}": "new"})
        if not self.check:
            self.client.post("/configs/create", wanted)

    def _secret(self, wanted):
        value = self.params["secrets"].get(wanted["Name"])
        if value is None or self.named("/secrets", wanted["Name"]):
            return
        Blobs(self, "secret").present(Wanted(wanted["Name"], str(value).encode(), wanted["Labels"]))

    def _ids(self):
        """Map names to ids for each kind of object. Check mode includes the objects that would be created."""
        found = {
            "network": {item["Name"]: item["Id"] for item in self.ask("/networks", []) if item.get("Scope") == "swarm"},
            "secret": {item["Spec"]["Name"]: item["ID"] for item in self.ask("/secrets", [])},
            "config": {item["Spec"]["Name"]: item["ID"] for item in self.ask("/configs", [])},
        }
        if self.check:
            for action in self.actions:
                _created, kind, name = action.split(" ", 2)
                found[kind].setdefault(name, name)
        return found

    def _service(self, wanted, ids):
        name = wanted["Name"]
        spec, missing = resolve_ids(wanted, ids)
        if missing:
            hint = ": set its value in secrets" if any(item.startswith("secret") for item in missing) else ""
            self.skipped.append(f"service {name} lacks {', '.join(missing)}{hint}")
            return
        found = self.named("/services", name)
        if found:
            if not same_service(found["Spec"], spec):
                self.conflicts.append(f"service {name} already exists and differs")
            return
        replicated = (spec.get("Mode") or {}).get("Replicated")
        if replicated is not None and self.params["replicas"] is not None:
            replicated["Replicas"] = self.params["replicas"]
        image = spec["TaskTemplate"]["ContainerSpec"].get("Image", "")
        self.services.look_up(image, f"Hosts that lack it cannot run service {name}.")
        self.note(f"created service {name}", {}, {f"service {name}": image})
        if not self.check:
            self.services.send(None, spec)


def main():
    module = AnsibleModule(
        argument_spec={
            **CONNECTION_SPEC,
            **REGISTRY_SPEC,
            "export": {"type": "dict", "required": True},
            "secrets": {"type": "dict", "default": {}, "no_log": True},
            "services": {"type": "list", "elements": "str"},
            "keep_subnets": {"type": "bool", "default": False},
            "replicas": {"type": "int"},
        },
        supports_check_mode=True,
    )
    declaration = Import(module)
    run_and_exit(module, declaration, declaration.work)


if __name__ == "__main__":
    main()
