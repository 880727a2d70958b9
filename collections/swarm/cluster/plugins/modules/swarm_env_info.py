#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Lists stored variables."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_env_info
short_description: List the variables that the cluster keeps
description:
  - Returns the names of stored variables, who has set them, and when. It returns no value.
version_added: 0.7.0
author:
  - swarm.cluster contributors (@swarm-cluster)
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  stack:
    description:
      - Name of the stack. Without it, the module lists the variables of all stacks.
    type: str
seealso:
  - module: swarm.cluster.swarm_env
"""

EXAMPLES = r"""
- name: List the shop's variables
  swarm.cluster.swarm_env_info:
    stack: shop
  register: stored
"""

RETURN = r"""
variables:
  description: The variables, sorted by stack and name. C(files) are the env files that each stands in for.
  type: list
  elements: dict
  returned: always
  sample:
    - {stack: shop, name: DB_PASSWORD, updated_at: "2026-03-01T09:30:00Z", user: root@laptop, files: [.env]}
"""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.stack_variables import list_variables

KEYS = {"stack": "Stack", "name": "Name", "updated_at": "UpdatedAt", "user": "User", "files": "Files"}


def main() -> None:
    module = AnsibleModule(argument_spec={**CONNECTION_SPEC, "stack": {"type": "str"}}, supports_check_mode=True)
    access, stack = Declaration(module), module.params["stack"]
    if stack is not None and not stack.strip():
        module.fail_json(msg="stack is empty; check the variable that should give it")
    try:
        found = list_variables(access.client, stack or "") if access.ask("/swarm") else []
    except ClientError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=False, variables=[{key: it[field] for key, field in KEYS.items()} for it in found])


if __name__ == "__main__":
    main()
