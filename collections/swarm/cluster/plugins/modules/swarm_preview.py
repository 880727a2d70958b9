#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Declares a project's settings for previews."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_preview
short_description: Allow previews of a project
description:
  - Declares a project's settings for previews, as C(swarm preview set) does. An omitted option has its default,
    except for O(memory), O(isolated) and O(login), which stay as they are.
  - The option C(preview) of M(swarm.cluster.swarm_stack) deploys and removes the previews.
  - Their stored variables and access keys are those of the stack C(PROJECT-previews).
version_added: 0.9.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  project:
    description:
      - Name of the project.
    type: str
    required: true
  state:
    description:
      - V(absent) fails while the project has previews, or access keys that deploy them.
    type: str
    choices: [present, absent]
    default: present
  domain:
    description:
      - Previews get names below this domain. Required for O(state=present).
    type: str
  seed:
    description:
      - New previews start with this stack's newest backups. Whoever deploys a preview can read that data.
      - A seed means O(isolated) and O(login), unless the task that sets the seed turns them off.
    type: str
  limit:
    description:
      - How many previews may exist.
    type: int
    default: 5
  lifetime:
    description:
      - How long a preview outlasts its last deployment.
    type: str
    default: 7d
  memory:
    description:
      - The memory limit of each service. A new set-up has V(1G).
    type: str
  isolated:
    description:
      - Whether previews are cut off from production and all other outside networks.
      - Without it, those with a seed are. The task fails if it would change the isolation of a preview that exists.
    type: bool
    version_added: 0.10.0
  login:
    description:
      - Whether all routes of the previews ask for a password, which the cluster generates.
      - Without it, those with a seed do. A change also applies to the previews that exist.
    type: bool
    version_added: 0.11.0
  renew_login:
    description:
      - Replace the password. Each run with this option is a change.
    type: bool
    default: false
    version_added: 0.11.0
  return_login:
    description:
      - Return RV(login). The result then has the password, so set C(no_log) on the task.
    type: bool
    default: false
    version_added: 0.11.0
  certificates:
    description:
      - New host names in seven days.
    type: int
    default: 20
  allow:
    description:
      - Privileges of the previews, as C(KIND=VALUE).
    type: list
    elements: str
    default: []
seealso:
  - module: swarm.cluster.swarm_stack
"""

EXAMPLES = r"""
- name: Allow previews of the shop
  swarm.cluster.swarm_preview:
    project: shop
    domain: preview.example.com
    seed: shop-staging

- name: Read their login
  swarm.cluster.swarm_preview:
    project: shop
    domain: preview.example.com
    seed: shop-staging
    return_login: true
  register: previews
  no_log: true
"""

RETURN = r"""
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [set up previews of shop]
login:
  description: The C(user) and C(password) of the previews. Null until a real run has generated them.
  type: dict
  returned: if O(return_login=true)
  sample: {user: preview, password: 5f0c6a1e9b7d4c3a8e2f1b0d9c8a7e6f}
  version_added: 0.11.0
missing_variables:
  description: The names of the variables that production has, and that are not stored for the previews.
  type: list
  elements: str
  returned: if O(state=present)
  sample: [SECRET_KEY, SITE]
  version_added: 0.10.0
"""

from ..module_utils.declare import Declaration, run_and_exit
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC
from ..module_utils.swarm_client.api.errors import ApiError, ClientError
from ..module_utils.swarm_client.api.schema import PreviewLoginInfo
from ..module_utils.swarm_client.resources import previews
from ..module_utils.swarm_client.resources.preview_setups import SetupChange, change_setup
from ..module_utils.swarm_module import SwarmModule


class ProjectPreviews(Declaration):
    """The settings of one project's previews."""

    def run(self) -> None:
        """Store or remove the settings. In check mode, the cluster only checks them."""
        for name in (it for it in ("project", "seed") if self.params[it] == ""):
            raise ClientError(f"{name} is empty; check the variable that should give it")
        project, has_cluster = self.params["project"], bool(self.ask("/swarm"))
        setup = previews.find_setup(self.client, project) if has_cluster else None
        before = setup["Settings"] if setup else {}
        if self.params["state"] == "absent":
            if setup:
                previews.remove_setup(self.client, project, self.check)
                self.note(f"turned off previews of {project}", before, {})
            return
        given = previews.build_settings({**self.params, "seed": self.params["seed"] or ""})
        change = SetupChange({}, previews.build_settings(previews.DEFAULTS) | given, [], [], [])
        if has_cluster:
            self.wait_timeout = self.params["timeout"]
            self.wait_for_level()
            change = change_setup(self.client, project, given, self.check)
        self.warnings += change.obstacles
        self.always["missing_variables"] = change.missing_variables
        if change.settings != before:
            self.note(f"{'changed' if setup else 'set up'} previews of {project}", before, change.settings)
            self.warnings += change.advice
        if self.params["renew_login"] or self.params["return_login"]:
            self._handle_login(project, has_cluster)

    def _handle_login(self, project: str, has_cluster: bool) -> None:
        """Renew or return the login. Neither the actions nor the diff have the password."""
        login = self._find_login(project) if has_cluster else None
        if login and self.params["renew_login"]:
            self.note(f"renewed the login of the previews of {project}")
            login = login if self.check else previews.read_login(self.client, project, renew=True)
        if self.params["return_login"]:
            self.always["login"] = {"user": login["User"], "password": login["Password"]} if login else None

    def _find_login(self, project: str) -> PreviewLoginInfo | None:
        try:
            return previews.read_login(self.client, project)
        except ApiError as error:
            if not error.is_absence:
                raise
            return None


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "project": {"type": "str", "required": True},
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
            "domain": {"type": "str"},
            "seed": {"type": "str"},
            "limit": {"type": "int", "default": previews.DEFAULTS["limit"]},
            "lifetime": {"type": "str", "default": previews.DEFAULTS["lifetime"]},
            "memory": {"type": "str"},
            "isolated": {"type": "bool"},
            "login": {"type": "bool"},
            "renew_login": {"type": "bool", "default": False},
            "return_login": {"type": "bool", "default": False},
            "certificates": {"type": "int", "default": previews.DEFAULTS["certificates"]},
            "allow": {"type": "list", "elements": "str", "default": []},
        },
        required_if=[("state", "present", ("domain",))],
    )
    declaration = ProjectPreviews(module)
    run_and_exit(module, declaration, declaration.run)


if __name__ == "__main__":
    main()
