#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Brings a lost cluster's state back from a repository."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_restore
short_description: Restore a lost cluster's state from a repository
description:
  - The steps of the playbook C(swarm.cluster.restore_cluster) that run on the first new manager.
  - Between V(restored) and V(finished), the other hosts join and M(swarm.cluster.swarm_recovery) restores the volumes.
    Until V(finished), the cluster writes to no repository outside of its hosts.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  state:
    description:
      - V(checked) fails if one of O(hosts) is in a cluster, unless an unfinished restore has formed it.
      - V(planned) reads the repository, and checks whether the original cluster still runs. It changes nothing.
      - V(restored) makes this host the only manager. All nodes of the backup count as down.
      - V(finished) turns the backups on again, and waits for a new state backup.
    type: str
    choices: [checked, planned, restored, finished]
    default: planned
  hosts:
    description:
      - The new hosts, this one first. Each has C(name), C(hostname), C(address), C(reached), C(manager), C(router),
        C(floating), and C(local_state) and C(node_id) of M(swarm.cluster.swarm_info).
    type: list
    elements: dict
    required: true
  repository:
    description:
      - The off-site copy, or the repository of the state backups.
    type: str
  keys:
    description:
      - The keys for S3 or SFTP, as in the secret of C(swarm.backup.keys).
    type: str
    default: ""
  password:
    description:
      - The password of the state backups, in base64.
    type: str
  backup:
    description:
      - The beginning of a state backup's id. Empty means the newest.
      - It can also be a time such as V(yesterday), for the newest backup up to then. A time without a zone is in
        the host's time zone.
    type: str
    default: ""
  plan:
    description:
      - The result of V(planned).
    type: dict
  trial:
    description:
      - Whether the original cluster may still run. V(finished) then leaves the backups off.
    type: bool
    default: false
  allow_mix:
    description:
      - Whether each volume gets its newest backup, even if volumes that are saved
        together then have data of different times. By default, they get the newest backup that all of them have.
    type: bool
    default: false
    version_added: 0.8.0
  abandon_volumes:
    description:
      - Whether the plan accepts data without a backup.
    type: bool
    default: false
  advertise_addr:
    description:
      - As for M(swarm.cluster.swarm_cluster).
    type: str
  data_path_addr:
    description:
      - As for M(swarm.cluster.swarm_cluster).
    type: str
  listen_addr:
    description:
      - As for M(swarm.cluster.swarm_cluster).
    type: str
  swarmctl:
    description:
      - The agent's command, which reads the repository.
    type: path
    default: /opt/swarm-agent/current/bin/swarmctl
  wait_timeout:
    description:
      - Seconds for each wait.
    type: int
    default: 900
seealso:
  - module: swarm.cluster.swarm_recovery
"""

EXAMPLES = r"""
- name: Read what the off-site copy can bring back
  swarm.cluster.swarm_restore:
    repository: s3:https://s3.example.com/backups
    keys: "{{ lookup('file', 'keys.env') }}"
    password: "{{ lookup('file', 'cluster.key') | b64encode }}"
    hosts:
      - name: host1
        hostname: host1
        address: 192.0.2.11
        reached: 192.0.2.11
        manager: true
        router: true
        floating: ""
        local_state: inactive
        node_id: ""
"""

RETURN = r"""
begun:
  description: Whether the host manages an unfinished restore.
  type: bool
  returned: if O(state=checked)
plan:
  description: C(lines) has the plan as text, and C(refusals) the reasons against it. The rest is for the other states.
  type: dict
  returned: if O(state=planned)
lost:
  description: The hostname of the successor of each old node that is left, by the node's id.
  type: dict
  returned: if O(state=restored), but not in check mode
lines:
  description: What has happened to the backups, and which names must change in DNS.
  type: list
  elements: str
  returned: if O(state=finished)
"""

from ..module_utils.restore import Restore
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_module import SwarmModule


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "state": {"type": "str", "choices": ["checked", "planned", "restored", "finished"], "default": "planned"},
            "hosts": {"type": "list", "elements": "dict", "required": True},
            "repository": {"type": "str"},
            "keys": {"type": "str", "default": "", "no_log": True},
            "password": {"type": "str", "no_log": True},
            "backup": {"type": "str", "default": ""},
            "plan": {"type": "dict"},
            "trial": {"type": "bool", "default": False},
            "allow_mix": {"type": "bool", "default": False},
            "abandon_volumes": {"type": "bool", "default": False},
            "advertise_addr": {"type": "str"},
            "data_path_addr": {"type": "str"},
            "listen_addr": {"type": "str"},
            "swarmctl": {"type": "path", "default": "/opt/swarm-agent/current/bin/swarmctl"},
            "wait_timeout": {"type": "int", "default": 900},
        },
        required_if=[
            ("state", "planned", ("repository", "password")),
            ("state", "restored", ("repository", "password", "plan")),
            ("state", "finished", ("repository", "plan")),
        ],
    )
    restore = Restore(module, AgentClient(module.params["socket"], module.params["timeout"]))
    try:
        module.exit_json(**getattr(restore, module.params["state"])())
    except ClientError as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
