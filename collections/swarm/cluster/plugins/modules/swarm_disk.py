#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Makes room on the hosts' disks."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_disk
short_description: Delete set-aside copies of volumes, or free a host's disk reserve
description:
  - Does what C(swarm disk prune) and C(swarm disk release) do. It runs on a manager.
  - It never deletes a volume's current data or a backup. Check mode lists the copies.
version_added: 0.8.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  state:
    description:
      - V(pruned) deletes set-aside copies. To delete data that a restore or an import has replaced, set O(volume) or
        O(copies).
      - V(released) frees three quarters of the reserve on the full disks of O(node).
    type: str
    choices: [pruned, released]
    required: true
  node:
    description:
      - Hostname or id of one node. For V(pruned), the default is all nodes.
    type: str
  volume:
    description:
      - Delete only the copies of this volume.
    type: str
  copies:
    description:
      - Delete only the copies with these ids. The module fails if one of them must stay.
    type: list
    elements: str
  last_copy:
    description:
      - Also delete a copy that may be the last copy of its volume. It needs O(volume) or O(copies).
    type: bool
    default: false
seealso:
  - module: swarm.cluster.swarm_disk_info
"""

EXAMPLES = r"""
- name: Delete the set-aside copies on host2
  swarm.cluster.swarm_disk:
    state: pruned
    node: host2
"""

RETURN = r"""
deleted:
  description: The copies that were deleted. C(size) is in bytes, or -1 if it is not measured yet.
  type: list
  elements: dict
  returned: always
  sample:
    - id: 3f9c0a71b2de
      hostname: host2
      volume: shop_data
      size: 21000000000
      standing: moved
      reason: left by a move; the volume is on host3
kept:
  description: The chosen copies that must stay, in the same form.
  type: list
  elements: dict
  returned: always
  sample: []
freed:
  description: The bytes of the deleted copies, or of the freed reserve.
  type: int
  returned: always
  sample: 21000000000
"""

from collections.abc import Mapping
from typing import Any

from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_client.operations import disks
from ..module_utils.swarm_module import SwarmModule

OPTIONS = {
    "state": {"type": "str", "choices": ["pruned", "released"], "required": True},
    "node": {"type": "str"},
    "volume": {"type": "str"},
    "copies": {"type": "list", "elements": "str"},
    "last_copy": {"type": "bool", "default": False},
}


def describe_copy(copy: Mapping[str, Any]) -> dict[str, Any]:
    return {field.lower(): copy[field] for field in ("ID", "Hostname", "Volume", "Size", "Standing", "Reason")}


def prune_copies(module: SwarmModule, client: Client, result: dict[str, Any]) -> None:
    """Delete the copies, and add each to the result at once, so that a failure reports them too."""
    params = module.params
    plan = disks.plan_prune(client, params["node"], params["volume"], params["copies"], last_copy=params["last_copy"])
    result["kept"] = [describe_copy(copy) for copy in plan.keep]
    for copy in plan.keep:
        text = f"copy {copy['ID']} of volume {copy['Volume']} was not deleted: {copy['Reason']}"
        text += "; it may be the only data of its volume" if copy["Standing"] == disks.LAST_COPY else ""
        if params["copies"]:
            raise ClientError(text)
        module.warn(text)
    for copy in plan.delete:
        if not module.check_mode:
            disks.delete_copy(client, copy)
        result["deleted"].append(describe_copy(copy))
        result.update(changed=True, freed=result["freed"] + max(copy["Size"], 0))
    result["diff"] = {"before": {"copies": result["kept"] + result["deleted"]}, "after": {"copies": result["kept"]}}


def release_reserve(module: SwarmModule, client: Client, result: dict[str, Any]) -> None:
    params = module.params
    if params["volume"] is not None or params["copies"] is not None or params["last_copy"]:
        raise ClientError("volume, copies and last_copy need state: pruned")
    freed = disks.release_reserve(client, params["node"], dry_run=module.check_mode)
    result.update(changed=bool(freed), freed=freed, diff={"before": {"freed": 0}, "after": {"freed": freed}})


def main() -> None:
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, **OPTIONS}, required_if=[("state", "released", ["node"])])
    result: dict[str, Any] = {"changed": False, "deleted": [], "kept": [], "freed": 0}
    make_room = prune_copies if module.params["state"] == "pruned" else release_reserve
    try:
        make_room(module, AgentClient(module.params["socket"], module.params["timeout"]), result)
    except ClientError as error:
        module.fail_json(msg=str(error), **result)
    module.exit_json(**result)


if __name__ == "__main__":
    main()
