#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Predicts what the loss of hosts would cost."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_loss_info
short_description: Predict what the loss of hosts would cost
description:
  - Returns what C(swarm explain --lose) shows. It runs on a manager.
  - Without options, it answers for each host that is up, one at a time.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  nodes:
    description:
      - Hostnames or ids of the nodes that are lost at the same time.
    type: list
    elements: str
  all_nodes:
    description:
      - Predict the loss of all hosts.
    type: bool
    default: false
seealso:
  - module: swarm.cluster.swarm_problem_info
"""

EXAMPLES = r"""
- name: Stop unless the state and all volumes have a backup off the site
  swarm.cluster.swarm_loss_info:
    all_nodes: true
  register: loss
  failed_when: loss.severity | default('bad') == 'bad'
"""

RETURN = r"""
severity:
  description: The severity of the worst finding, V(bad), V(warning) or V(ok).
  type: str
  returned: success
  sample: warning
summary:
  description: The cost in one sentence.
  type: str
  returned: success
  sample: Losing host3 would cost the last changes of volume shop_data
losses:
  description: One entry for each loss, the worst first. C(commands) is what to run after it.
  type: list
  elements: dict
  returned: success
  sample:
    - hosts: host3
      node_ids: [8q2s1c4k0w8m3v7t5x9z2b4n6]
      severity: warning
      commands: [swarm host replace host3]
      findings:
        - {kind: quorum, name: "", severity: ok, text: the quorum holds with 2 of 3 managers, remedy: ""}
"""

from typing import Any

from ..module_utils.info_module import read_or_fail
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.operations.diagnosis import predict_loss
from ..module_utils.swarm_module import SwarmModule

FIELDS = ("Kind", "Name", "Severity", "Text", "Remedy")


def ask(client: Client, nodes: list[str] | None, all_nodes: bool) -> Any:
    """The manager's report. Raises ClientError."""
    if nodes is not None and (all_nodes or not nodes or not all(nodes)):
        raise ClientError("nodes must name at least one node, and cannot be combined with all_nodes")
    return predict_loss(client, nodes or [], of_all=all_nodes)


def loss_of(entry: dict[str, Any]) -> dict[str, Any]:
    return {
        "hosts": entry["Hostname"],
        "node_ids": entry["ID"].split(","),
        "severity": entry["Severity"],
        "commands": entry.get("Commands", []),
        "findings": [{field.lower(): finding[field] for field in FIELDS} for finding in entry["Findings"]],
    }


def main() -> None:
    options = {"nodes": {"type": "list", "elements": "str"}, "all_nodes": {"type": "bool", "default": False}}
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, **options})
    report = read_or_fail(module, lambda client: ask(client, module.params["nodes"], module.params["all_nodes"]))
    losses = [loss_of(entry) for entry in report["Hosts"]]
    module.exit_json(changed=False, severity=report["Severity"], summary=report["Summary"], losses=losses)


if __name__ == "__main__":
    main()
