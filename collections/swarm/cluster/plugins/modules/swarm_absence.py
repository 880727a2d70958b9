#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Takes a node out of service for a reboot, and back."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_absence
short_description: Take a node out of service for a reboot, and return it to service
description:
  - The steps of the playbook C(swarm.cluster.reboot) that run on a manager.
  - Unlike a drain, an absence leaves volumes on their host, and moves each service's tasks one at a time.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  name:
    description:
      - Hostname or ID of the node.
    type: str
    required: true
  state:
    description:
      - V(checked) changes nothing. It fails if the cluster is not healthy, or if the absence would cost more than
        O(accept).
      - V(away) checks the same, and pauses the node. It waits until tasks, floating address and leadership have left.
      - V(back) waits for the node, makes it active, and waits for all services. V(cancelled) only makes it active.
      - A node that was drained stays so.
    type: str
    choices: [checked, away, back, cancelled]
    default: checked
  accept:
    description:
      - The costs that the absence may have.
    type: list
    elements: str
    choices: [volume, data, service, router, manager, quorum]
    default: []
  boot:
    description:
      - The value C(boot) of M(swarm.cluster.swarm_reboot). The node keeps it in its label C(swarm.cluster.reboot), so
        that a later run can tell whether the host has rebooted. Required if O(state=away).
    type: str
  notice:
    description:
      - Seconds that load balancers need to see a change of a router's health address.
    type: int
    default: 0
  drop_writes:
    description:
      - Whether to replace tasks that have written files to their own copies of a project's folder.
    type: bool
    default: false
  ignore_services:
    description:
      - Names of services that may lack tasks.
    type: list
    elements: str
    default: []
  wait_timeout:
    description:
      - Seconds for each wait.
    type: int
    default: 600
seealso:
  - module: swarm.cluster.swarm_reboot
  - module: swarm.cluster.swarm_node
"""

EXAMPLES = r"""
- name: Check that a reboot of host2 would cost no more than a pause of its volumes
  swarm.cluster.swarm_absence:
    name: host2
    accept: [volume]
"""

RETURN = r"""
costs:
  description: What stops or is reduced during the absence.
  type: list
  elements: str
  returned: if O(state=checked) or O(state=away)
  sample: ["shop_db pauses until host2 is back, because the host has volume shop_data"]
floating_address:
  description: The floating address that the node holds, if another router can take it.
  type: str
  returned: if O(state=checked) or O(state=away)
  sample: 192.0.2.10
"""

import time
from typing import Any

from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_client.deploy.data.folder_reading import describe_drain_losses
from ..module_utils.swarm_client.operations.absence import COSTS, Absence, has_begun
from ..module_utils.swarm_client.resources.routes import ROUTER_LABEL
from ..module_utils.swarm_client.rules.remedies import Action
from ..module_utils.swarm_module import SwarmModule


def check(client: Client, absence: Absence, params: dict[str, Any]) -> dict[str, Any]:
    answer = absence.check(params["accept"])
    writes = describe_drain_losses(client, absence.read_node()["id"])
    if writes and not params["drop_writes"]:
        advice = f"To reboot and lose these files, {Action.DROP_WRITES()}."
        raise ClientError("\n".join([*writes, advice]))
    costs = [finding["Text"] for finding in answer["Findings"] if finding["Severity"] != "ok"]
    return {"costs": costs + writes, "floating_address": answer["Floating"]}


def notice_for(node: dict[str, Any], params: dict[str, Any]) -> int:
    return int(params["notice"]) if node["labels"].get(ROUTER_LABEL) == "true" else 0


def run(client: Client, params: dict[str, Any], check_mode: bool) -> dict[str, Any]:
    absence = Absence(client, params["name"], params["ignore_services"], params["wait_timeout"])
    state = params["state"]
    if state in ("checked", "away"):
        result = check(client, absence, params)
        node = absence.read_node()
        if state == "away" and not check_mode:
            absence.begin(params["boot"])
            answer = absence.wait_until_empty(params["accept"], notice_for(node, params))
            result["floating_address"] = answer["Floating"]
        return dict(result, changed=state == "away" and not has_begun(node))
    if state == "back" and not check_mode:
        absence.wait_until_present()
    node = absence.read_node()
    if has_begun(node) and not check_mode:
        absence.end()
    if state == "back" and not check_mode:
        noticed = time.monotonic() + notice_for(node, params)
        absence.wait_for_services()
        time.sleep(max(0.0, noticed - time.monotonic()))
    return {"changed": has_begun(node)}


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "name": {"type": "str", "required": True},
            "state": {"type": "str", "choices": ["checked", "away", "back", "cancelled"], "default": "checked"},
            "accept": {"type": "list", "elements": "str", "choices": list(COSTS), "default": []},
            "boot": {"type": "str"},
            "notice": {"type": "int", "default": 0},
            "drop_writes": {"type": "bool", "default": False},
            "ignore_services": {"type": "list", "elements": "str", "default": []},
            "wait_timeout": {"type": "int", "default": 600},
        },
        required_if=[("state", "away", ("boot",))],
    )
    client = AgentClient(module.params["socket"], module.params["timeout"])
    try:
        module.exit_json(**run(client, module.params, module.check_mode))
    except ClientError as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
