#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""One host's steps in the recovery of a lost quorum."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_quorum
short_description: Inspect and recover a cluster's quorum
description:
  - These are the steps of the playbook C(swarm.cluster.recover). Use the playbook, because it first compares all hosts.
  - A recovery cannot be undone. The other managers discard their state when they learn of the recovery.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
attributes:
  check_mode:
    support: full
  diff_mode:
    support: none
options:
  state:
    description:
      - V(inspected) returns what this host knows. It works on any host, and without a quorum.
      - V(following) tells this host to look for the leader at O(manager_addr).
      - V(restored) makes this manager the only one and waits for the other nodes. It fails if the cluster has a quorum,
        unless that comes from a recovery that is not finished.
      - V(finished) promotes the surviving managers again, and ends the recovery.
    type: str
    choices: [inspected, following, restored, finished]
    default: inspected
  lost:
    description: The ids of the nodes that are permanently lost, for O(state=restored).
    type: list
    elements: str
    default: []
  manager_addr:
    description: The new manager as C(HOST:PORT), for O(state=following).
    type: str
  backup:
    description:
      - A state backup on this host, which must be a worker. V(inspected) then describes the backup, and V(restored)
        makes the worker the manager.
    type: path
  password:
    description: The password of O(backup).
    type: str
  unlock_key:
    description: With O(state=inspected), this key unlocks a locked manager. Check mode leaves it locked.
    type: str
  state_dir:
    description: The agent's state folder. It distinguishes a member whose agent is stopped from a host outside the
      cluster.
    type: path
    default: /var/lib/swarm-agent
  wait_timeout:
    description: Seconds to wait for the other nodes. A node that takes longer gets a warning.
    type: int
    default: 90
"""

EXAMPLES = r"""
- name: Read what this host knows
  swarm.cluster.swarm_quorum:
  register: quorum_seen
"""

RETURN = r"""
report:
  description: The input of the filter P(swarm.cluster.quorum_plan#filter).
  type: dict
  returned: with O(state=inspected)
  sample: {State: active, HasLeader: false}
lost:
  description: The nodes in O(lost) that have not reported to the new leader.
  type: list
  elements: str
  returned: with O(state=restored)
actions:
  description: What was changed.
  type: list
  elements: str
  returned: success
"""

from ..module_utils.quorum import Quorum
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_module import SwarmModule


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "state": {
                "type": "str",
                "choices": ["inspected", "following", "restored", "finished"],
                "default": "inspected",
            },
            "lost": {"type": "list", "elements": "str", "default": []},
            "manager_addr": {"type": "str"},
            "backup": {"type": "path"},
            "password": {"type": "str", "no_log": True},
            "unlock_key": {"type": "str", "no_log": True},
            "state_dir": {"type": "path", "default": "/var/lib/swarm-agent"},
            "wait_timeout": {"type": "int", "default": 90},
        },
        required_if=[("state", "following", ["manager_addr"])],
        required_together=[("backup", "password")],
    )
    params = module.params
    client = AgentClient(params["socket"], params["timeout"])
    quorum = Quorum(client, module.check_mode, params["wait_timeout"], params["backup"] or "", params["password"] or "")
    result: dict[str, object] = {}
    try:
        if params["state"] == "inspected":
            result["report"] = quorum.inspect(params["state_dir"], params["unlock_key"] or "")
        elif params["state"] == "following":
            quorum.follow(params["manager_addr"])
        elif params["state"] == "restored":
            result["lost"] = quorum.restore(params["lost"])
        else:
            quorum.finish()
    except ClientError as error:
        module.fail_json(msg=str(error), changed=bool(quorum.actions))
    for warning in quorum.warnings:
        module.warn(warning)
    module.exit_json(changed=bool(quorum.actions), actions=quorum.actions, **result)


if __name__ == "__main__":
    main()
