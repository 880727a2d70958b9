#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Reads access keys."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_access_info
short_description: Read the cluster's access keys
description:
  - Returns the ssh keys that have a role, including expired keys. The module runs on a manager.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
seealso:
  - module: swarm.cluster.swarm_access
"""

EXAMPLES = r"""
- name: List the access keys
  swarm.cluster.swarm_access_info:
  register: access
"""

RETURN = r"""
access_keys:
  description: The keys, sorted by name. In check mode, the list is empty if there is no cluster yet.
  type: list
  elements: dict
  returned: success
  sample:
    - ID: 3k5m7p9r1t3v5x7z9b1d3f5h7
      Name: ci
      PublicKey: ssh-ed25519 AAAAC3Nz...
      Fingerprint: SHA256:uNiVztks...
      Grant: {Role: deploy, Stacks: [shop], Allow: []}
      ExpiresAt: ""
      Expired: false
      AddedBy: root (uid 0, sshd)
      UpdatedAt: "2030-01-31T12:00:00.000000000Z"
"""

from ..module_utils.info_module import read_or_fail
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.operations.access import list_keys
from ..module_utils.swarm_module import SwarmModule


def main() -> None:
    module = SwarmModule(argument_spec=CONNECTION_SPEC)
    keys = read_or_fail(module, list_keys, without_cluster=[])
    module.exit_json(changed=False, access_keys=keys)


if __name__ == "__main__":
    main()
