#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Declares a secret."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_secret
short_description: Manage a secret in the cluster
description:
  - Creates a secret if it does not exist. Its content never appears in diffs, return values or logs.
  - A secret cannot be read back. The module detects content changes with a slow, salted hash in the label
    C(swarm.cluster.content). It also reads the label C(ansible_key) of C(community.docker.docker_secret). If a secret
    has neither label, the module warns and does not change it.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
  - swarm.cluster.content
  - swarm.cluster.exact
options:
  force:
    description:
      - Whether to replace a secret that another tool has created. Without it, the task fails if the content differs.
    type: bool
    default: false
seealso:
  - module: swarm.cluster.swarm_secret_info
  - module: swarm.cluster.swarm_config
"""

EXAMPLES = r"""
- name: Create a new version of the database password whenever it changes
  swarm.cluster.swarm_secret:
    name: db_password
    data: "{{ vault_db_password }}"
    versioned: true

- name: Use the latest version in the service, under the same file name
  swarm.cluster.swarm_service:
    name: db
    image: postgres:17
    secrets:
      - name: db_password
"""

RETURN = r"""
secret_name:
  description: Name of the secret with this content, including its version. Empty if the secret is absent.
  type: str
  returned: always
  sample: db_password_v2
secret_id:
  description: ID of the secret. Empty if the secret is absent, or would be created in check mode.
  type: str
  returned: always
  sample: 3k5m7p9r1t3v5x7z9b1d3f5h7
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [created secret db_password_v2]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.blob_module import run


def main():
    run("secret", {"force": {"type": "bool", "default": False}})


if __name__ == "__main__":
    main()
