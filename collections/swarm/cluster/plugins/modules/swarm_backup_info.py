#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Lists the backups of a whole project."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_backup_info
short_description: List a stack's backups, and its data without backups
description:
  - Returns what C(swarm backup ls) shows. It runs on a manager.
version_added: 0.11.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  stack:
    description:
      - Name of the stack.
    type: str
    required: true
seealso:
  - module: swarm.cluster.swarm_backup
  - module: swarm.cluster.swarm_volume_info
"""

EXAMPLES = r"""
- name: Stop if the shop has data without backups
  swarm.cluster.swarm_backup_info:
    stack: shop
  register: shop
  failed_when: shop is failed or shop.unprotected | length > 0
"""

RETURN = r"""
backups:
  description:
    - The backups that have all volumes of the stack, the newest first.
    - C(deployment) has written the data, and the deployment C(before) has waited for the backup. Each is 0 for none.
    - C(dumps) are the volumes of which it has only a command's output.
    - C(test_passed) is null until the restore test has passed for all volumes, or has failed for one.
    - C(is_restored) is true for the last backup that was restored.
  type: list
  elements: dict
  returned: success
  sample:
    - id: 8q2s1c4k0w8m3v7t5x9z2b4n6
      time: "2026-03-02T02:17:04Z"
      cause: before deployment 8
      deployment: 7
      before: 8
      size: 5100000
      volumes: [shop_data, shop_files]
      dumps: []
      restore_test: passed
      test_passed: true
      is_restored: false
unprotected:
  description: The writable mounts that no backup saves. C(remedy) is empty if no label can change that.
  type: list
  elements: dict
  returned: success
  sample:
    - stack: shop
      service: shop_web
      target: /uploads
      source: /srv/uploads
      reason: a path of the host
      remedy: add /uploads to the label swarm.backup.paths
problems:
  description: A sentence for each volume whose backups fail or are overdue.
  type: list
  elements: str
  returned: success
"""

from dataclasses import asdict

from ..module_utils.info_module import read_or_fail
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.deploy.rollout.following import Follower
from ..module_utils.swarm_client.operations.declared_backups import list_backups
from ..module_utils.swarm_client.resources.backup_summaries import BackupList
from ..module_utils.swarm_module import SwarmModule


def main() -> None:
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, "stack": {"type": "str", "required": True}})
    if not module.params["stack"].strip():
        module.fail_json(msg="stack is empty; check the variable that should give it")

    def read(client: Client) -> BackupList:
        follower = Follower(client, module.params["stack"])
        found = list_backups(follower)
        for text in follower.outcome.warnings:
            module.warn(text)
        return found

    module.exit_json(changed=False, **asdict(read_or_fail(module, read, without_cluster=BackupList())))


if __name__ == "__main__":
    main()
