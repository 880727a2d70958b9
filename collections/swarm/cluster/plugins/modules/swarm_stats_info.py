#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Shows what services, hosts and volumes use."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_stats_info
short_description: Show what services, hosts and volumes use
description:
  - Returns what C(swarm stats) shows. It runs on a manager. Each list begins with the largest entry.
version_added: 0.10.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  of:
    description:
      - What to return. V(hosts) includes their disks.
    type: str
    choices: [services, hosts, volumes]
    default: services
  name:
    description:
      - Only these services, hosts or volumes. An unknown name is an error.
    type: list
    elements: str
  stack:
    description:
      - Only this stack. O(name) may then omit its prefix.
    type: str
  since:
    description:
      - Where the history begins, such as V(1h) or V(7d). The longest is V(31d).
    type: str
    default: 24h
seealso:
  - module: swarm.cluster.swarm_disk_info
"""

EXAMPLES = r"""
- name: Read a week of the shop's services
  swarm.cluster.swarm_stats_info:
    stack: shop
    since: 7d
  register: stats
"""

RETURN = r"""
services:
  description:
    - Sizes are in bytes. C(used) is the present memory of all tasks, and C(peak) and C(limit) are those of one task.
    - C(series) has one value of each figure for each step. What was not measured is null.
  type: list
  elements: dict
  returned: success
  sample:
    - name: shop_web
      stack: shop
      host: ""
      used: 251658240
      cpu: 3.5
      peak: 201326592
      limit: 536870912
      series: {used: [null, 251658240], cpu: [null, 3.5]}
      marks: [{time: "2027-01-05T10:00:00.000000000Z", kind: deployment, text: "deployment 4 of shop: succeeded"}]
hosts:
  description: The same for hosts. C(limit) is the installed memory.
  type: list
  elements: dict
  returned: success
disks:
  description: The same for the hosts' disks. C(limit) is the size.
  type: list
  elements: dict
  returned: success
volumes:
  description: The same for managed volumes.
  type: list
  elements: dict
  returned: success
start:
  description: When the first step begins.
  type: str
  returned: success
step:
  description: The seconds of one step.
  type: int
  returned: success
missing:
  description: A sentence for each host whose figures are not included. Each is also a warning.
  type: list
  elements: str
  returned: success
"""

import re
from typing import Any

from ..module_utils.info_module import read_or_fail
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.schema import UsageReport
from ..module_utils.swarm_client.operations import usage
from ..module_utils.swarm_module import SwarmModule

PARTS = {"services": usage.REQUESTS, "hosts": usage.HOSTS, "volumes": usage.VOLUMES}
ARGUMENTS = {
    "of": {"type": "str", "choices": list(PARTS), "default": "services"},
    "name": {"type": "list", "elements": "str"},
    "stack": {"type": "str"},
    "since": {"type": "str", "default": usage.DEFAULT_SINCE},
}
NO_CLUSTER = UsageReport(Start="", Step=0, Services=[], Hosts=[], Disks=[], Volumes=[], Missing=[])


def to_snake_case(value: Any) -> Any:
    if isinstance(value, dict):
        return {re.sub("(?<=[a-z])(?=[A-Z])", "_", key).lower(): to_snake_case(it) for key, it in value.items()}
    return [to_snake_case(it) for it in value] if isinstance(value, list) else value


def main() -> None:
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, **ARGUMENTS})
    params = module.params
    if params["stack"] is not None and (not params["stack"] or params["of"] == "hosts"):
        module.fail_json(msg="stack must not be empty, and does not apply to hosts")

    def read(client: Client) -> UsageReport:
        seconds, stack, names = usage.parse_since(params["since"]), params["stack"] or "", params["name"] or ()
        return usage.read_named_usage(client, PARTS[params["of"]], seconds, usage.FINE_POINTS, stack, names)

    report = read_or_fail(module, read, without_cluster=NO_CLUSTER)
    for text in report["Missing"]:
        module.warn(text)
    module.exit_json(changed=False, **to_snake_case(report))


if __name__ == "__main__":
    main()
