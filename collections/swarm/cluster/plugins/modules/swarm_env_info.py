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
extends_documentation_fragment:
  - swarm.cluster.attributes.info
  - swarm.cluster.connection
options:
  stack:
    description:
      - Name of the stack. Without it, the module lists the variables of all stacks.
    type: str
  history:
    description:
      - Whether to return the recorded changes too. Requires O(stack).
    type: bool
    default: false
    version_added: 0.8.0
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
history:
  description:
    - The changes, oldest first. C(action) is C(added), C(changed) or C(removed).
    - C(has_value) says whether the value from before the change is kept. C(set_by) and C(set_at) describe that value.
  type: list
  elements: dict
  returned: if O(history=true)
  version_added: 0.8.0
  sample:
    - {change: 7, name: DB_PASSWORD, action: changed, user: ann@laptop, created_at: "2026-03-02T10:00:00Z",
       set_by: root@laptop, set_at: "2026-03-01T09:30:00Z", has_value: true}
"""

from ..module_utils.declare import Declaration
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.schema import Variable
from ..module_utils.swarm_client.resources import variable_history
from ..module_utils.swarm_client.resources.stack_variables import list_variables
from ..module_utils.swarm_module import SwarmModule


def summarize_variable(it: Variable) -> dict[str, object]:
    """Return a variable in the format that this module returns."""
    return {
        "stack": it["Stack"],
        "name": it["Name"],
        "updated_at": it["UpdatedAt"],
        "user": it["User"],
        "files": it["Files"],
    }


def main() -> None:
    module = SwarmModule(
        argument_spec={**CONNECTION_SPEC, "stack": {"type": "str"}, "history": {"type": "bool", "default": False}},
        required_if=[("history", True, ["stack"])],
    )
    access, stack = Declaration(module), module.params["stack"]
    if stack is not None and not stack.strip():
        module.fail_json(msg="stack is empty; check the variable that should give it")
    result = {}
    try:
        has_cluster = bool(access.ask("/swarm"))
        found = list_variables(access.client, stack or "") if has_cluster else []
        if module.params["history"]:
            records = variable_history.read_history(access.client, stack) if has_cluster else []
            result["history"] = [it.summarize() for it in records]
    except ClientError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=False, variables=list(map(summarize_variable, found)), **result)


if __name__ == "__main__":
    main()
