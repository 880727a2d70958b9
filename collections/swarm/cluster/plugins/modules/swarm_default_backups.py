#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Turns the cluster's default backups on or off."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_default_backups
short_description: Back up all volumes each night, with one password
description:
  - Does what C(swarm backup on) does. Each managed volume without backup labels gets a nightly backup in the repository
    C(cluster), and a weekly proof. It runs on a manager, and restarts no task.
version_added: 0.10.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  state:
    description:
      - V(absent) turns default backups off. The existing backups and their password stay.
    type: str
    choices: [present, absent]
    default: present
  password:
    description:
      - Required the first time. Once there are backups, the module fails for another one. Keep it outside the cluster.
    type: str
  keep:
    description:
      - The retention rules, as in the label C(swarm.backup.keep). They are at first V(daily=7,weekly=4), and stay as
        they are if omitted.
    type: str
  timezone:
    description:
      - The backups run from 1 to 5 o'clock in this zone. It is at first V(UTC), and stays as it is if omitted.
    type: str
"""

EXAMPLES = r"""
- name: Back up all volumes each night
  swarm.cluster.swarm_default_backups:
    password: "{{ lookup('ansible.builtin.password', 'backups.key', length=43) }}"
    timezone: Europe/Berlin
"""

RETURN = r"""
volumes:
  description: The managed volumes without backups of their own. One without a C(schedule) gets none, as C(note) says.
  type: list
  elements: dict
  returned: success
  sample: [{name: shop_data, hostname: host2, size: 5100000, schedule: 17 3 * * *, note: ""}]
disk_space:
  description: Sentences about the disk space that the backups need. Check mode returns them too.
  type: list
  elements: str
  returned: success
"""

from typing import Any

from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_client.operations import default_backups
from ..module_utils.swarm_module import SwarmModule

ARGUMENTS = {
    "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
    "password": {"type": "str", "no_log": True},
    "keep": {"type": "str"},
    "timezone": {"type": "str"},
}


def declare(module: SwarmModule, client: Client) -> dict[str, Any]:
    """Return the result. Raises ClientError."""
    params = module.params
    if params["state"] == "absent":
        was_on = default_backups.read_status(client)["IsOn"]
        if was_on and not module.check_mode:
            default_backups.turn_off(client)
        return {"changed": was_on}
    password, keep, zone = (params[name] or "" for name in ("password", "keep", "timezone"))
    report = default_backups.turn_on(client, password, keep, zone, dry_run=module.check_mode)
    lines, warnings = default_backups.describe_space(client, report)
    for text in warnings if report["Changed"] else ():
        module.warn(text)
    volumes = [{key.lower(): value for key, value in volume.items()} for volume in report["Volumes"]]
    return {"changed": report["Changed"], "volumes": volumes, "disk_space": lines}


def main() -> None:
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, **ARGUMENTS})
    result: dict[str, Any] = {"changed": module.params["state"] == "present", "volumes": [], "disk_space": []}
    try:
        result |= declare(module, AgentClient(module.params["socket"], module.params["timeout"]))
    except ClientError as error:
        if not (module.check_mode and error.no_cluster):
            module.fail_json(msg=error.reason)
    module.exit_json(**result)


if __name__ == "__main__":
    main()
