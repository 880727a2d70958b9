#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Shows what uses the hosts' disks."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_disk_info
short_description: Show what uses the hosts' disks
description:
  - Returns what C(swarm disk usage) shows. It runs on a manager, and waits up to half an hour for the hosts.
version_added: 0.8.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  node:
    description:
      - Hostname or id of one node. The default is all nodes.
    type: str
seealso:
  - module: swarm.cluster.swarm_disk
"""

EXAMPLES = r"""
- name: Measure the disks of host2
  swarm.cluster.swarm_disk_info:
    node: host2
  register: measured
"""

RETURN = r"""
disks:
  description: One entry for each disk of each host. Sizes are in bytes. C(usage) begins with the largest entry.
  type: list
  elements: dict
  returned: success
  sample:
    - hostname: host2
      paths: [/var/lib/docker, /var/lib/swarm-agent]
      size: 40000000000
      used: 39000000000
      free: 1000000000
      inodes: 2500000
      free_inodes: 2300000
      reserve: 499908608
      full_reserve: 499908608
      usage:
        - {kind: volumes, stack: shop, name: shop_data, size: 21000000000}
errors:
  description: What could not be measured, such as a host that is down. Each is also a warning.
  type: list
  elements: str
  returned: success
  sample: []
"""

from typing import Any

from ..module_utils.info_module import read_or_fail
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.operations import disks
from ..module_utils.swarm_module import SwarmModule

FIELDS = ("paths", "size", "used", "free", "inodes", "free_inodes", "reserve", "full_reserve")


def describe_disk(hostname: str, disk: dict[str, Any]) -> dict[str, Any]:
    fields = {field: disk[field.title().replace("_", "")] for field in FIELDS}
    usage = [{key.lower(): value for key, value in item.items()} for item in disk["Items"]]
    return {"hostname": hostname, **fields, "usage": usage}


def main() -> None:
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, "node": {"type": "str"}})
    hosts = read_or_fail(module, lambda client: disks.read_usage(client, module.params["node"]))
    errors = [f"{host['Hostname']}: {text}" for host in hosts for text in host["Errors"]]
    for text in errors:
        module.warn(text)
    described = [describe_disk(host["Hostname"], disk) for host in hosts for disk in host["Disks"]]
    module.exit_json(changed=False, disks=described, errors=errors)


if __name__ == "__main__":
    main()
