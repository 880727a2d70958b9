#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Declares the stored variables of a stack."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_env
short_description: Keep a stack's variables in the cluster
description:
  - Stores variables for one stack, as C(swarm env) does. The stack need not exist yet. Its next deployment uses them.
  - The result and the diff name the variables, and never show a value.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  stack:
    description:
      - Name of the stack.
    type: str
    required: true
  state:
    description:
      - V(absent) deletes the variables in O(names). With O(exclusive=true), it deletes all.
      - V(restored) undoes the change O(change), for all its variables or for those in O(names).
      - V(purged) deletes the earlier values of the variables in O(names). With O(exclusive=true), it deletes those of
        all variables. The current values stay.
    type: str
    choices: [present, absent, restored, purged]
    default: present
  variables:
    description:
      - The values by name. Each must be a string. They override the values in O(file).
    type: dict
  file:
    description:
      - An env file on the controller, which may be encrypted with Ansible Vault. The search path is that of C(copy).
    type: path
  raw:
    description:
      - Whether quotes, C($) and C(#) in O(file) are literal characters of the values.
    type: bool
    default: false
  for_file:
    description:
      - The C(env_file) that the variables stand in for, relative to the project's folder. For those in O(file), the
        default is that file's name without its folder.
    type: str
  names:
    description:
      - The variables to delete, restore or purge.
    type: list
    elements: str
  change:
    description:
      - With O(state=restored), the number of the change to undo. M(swarm.cluster.swarm_env_info) lists the changes.
    type: int
    version_added: 0.8.0
  exclusive:
    description:
      - Whether to delete all other variables of the stack.
    type: bool
    default: false
  allow_empty:
    description:
      - Whether an empty value may replace a stored one.
    type: bool
    default: false
  force:
    description:
      - Whether a value from one file may replace one that came from another file.
    type: bool
    default: false
  contents:
    description:
      - The values. For internal use only; the controller sets this option.
    type: str
seealso:
  - module: swarm.cluster.swarm_env_info
  - module: swarm.cluster.swarm_stack
"""

EXAMPLES = r"""
- name: Store the shop's variables, and no others
  swarm.cluster.swarm_env:
    stack: shop
    variables:
      DB_PASSWORD: "{{ vault_db_password }}"
    exclusive: true

- name: Import an env file
  swarm.cluster.swarm_env:
    stack: shop-staging
    file: staging.env

- name: Delete a variable
  swarm.cluster.swarm_env:
    stack: shop
    names: [OLD_TOKEN]
    state: absent

- name: Bring back the values from before change 7
  swarm.cluster.swarm_env:
    stack: shop
    change: 7
    state: restored
"""

RETURN = r"""
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [added variable DB_PASSWORD]
"""

from ..module_utils.declare import Declaration, run_and_exit
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.deploy.checks.variables import HIDDEN, HIDDEN_NEW
from ..module_utils.swarm_client.resources import variable_history
from ..module_utils.swarm_client.resources.origins import identify_user
from ..module_utils.swarm_client.resources.stack_variables import (
    Changes,
    Stored,
    Variables,
    apply_changes,
    decode_option,
    plan_changes,
    read_variables,
)
from ..module_utils.swarm_module import SwarmModule


class Env(Declaration):
    """The variables of one stack."""

    def _wanted(self) -> Variables:
        params = self.params
        if not params["stack"].strip():
            raise ClientError("stack is empty; check the variable that should give it")
        if params["variables"] is not None:
            raise ClientError("swarm_env must run through its action plugin")
        if (params["change"] is not None) != (params["state"] == "restored"):
            raise ClientError("state: restored needs the option change, and no other state accepts that option")
        if params["state"] == "restored":
            if params["contents"] or params["exclusive"] or params["names"] == []:
                raise ClientError("state: restored accepts no values, no exclusive and no empty list of names")
            return {}
        if params["state"] in ("absent", "purged"):
            if params["contents"] or (params["names"] is not None) == params["exclusive"]:
                raise ClientError(f"state: {params['state']} needs either names or exclusive: true, and no values")
            return {}
        if not params["contents"] or params["names"] is not None:
            raise ClientError("state: present needs variables or file, and no names")
        return {name: Stored(*parts) for name, parts in decode_option(params["contents"]).items()}

    def _plan_restore(self, present: Variables) -> Changes:
        records = variable_history.read_history(self.client, self.params["stack"], with_values=True)
        chosen = variable_history.choose_records(records, self.params["names"] or (), self.params["change"])
        return variable_history.plan_restore(present, records, chosen)

    def _purge_history(self) -> None:
        stack, named = self.params["stack"], self.params["names"]
        records = variable_history.read_history(self.client, stack)
        if unknown := set(named or ()) - {it.name for it in records}:
            self.warnings.append(f"the history of {stack} has no variable {', '.join(sorted(unknown))}")
        names = [name for name in variable_history.find_purgeable(records) if named is None or name in named]
        if not self.check:
            variable_history.purge_values(self.client, stack, names)
        for name in names:
            self.note(f"purged the earlier values of {name}", {f"earlier {name}": HIDDEN}, {})

    def run(self) -> None:
        """Make all changes, or none."""
        params, wanted = self.params, self._wanted()
        has_cluster = self.ask("/swarm") is not None
        if params["state"] == "purged":
            if has_cluster:
                self._purge_history()
            return
        present = read_variables(self.client, params["stack"]) if has_cluster else {}
        removed = present.keys() - wanted.keys() if params["exclusive"] else params["names"] or ()
        is_restore = params["state"] == "restored" and has_cluster
        changes = self._plan_restore(present) if is_restore else plan_changes(present, wanted, removed)
        changes.require_consent(params["allow_empty"], params["force"])
        self.warnings += changes.warnings
        if has_cluster:
            apply_changes(self.client, params["stack"], changes, identify_user(), self.check)
        for name in changes.written:
            if name in changes.added:
                self.note(f"added variable {name}", {}, {name: HIDDEN})
            else:
                self.note(f"changed variable {name}", {name: HIDDEN}, {name: HIDDEN_NEW})
        for name in changes.removed:
            self.note(f"removed variable {name}", {name: HIDDEN}, {})


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "stack": {"type": "str", "required": True},
            "state": {"type": "str", "choices": ["present", "absent", "restored", "purged"], "default": "present"},
            "variables": {"type": "dict", "no_log": True},
            "file": {"type": "path"},
            "raw": {"type": "bool", "default": False},
            "for_file": {"type": "str"},
            "names": {"type": "list", "elements": "str"},
            "change": {"type": "int"},
            "exclusive": {"type": "bool", "default": False},
            "allow_empty": {"type": "bool", "default": False},
            "force": {"type": "bool", "default": False},
            "contents": {"type": "str", "no_log": True},
        },
    )
    env = Env(module)
    run_and_exit(module, env, env.run)


if __name__ == "__main__":
    main()
