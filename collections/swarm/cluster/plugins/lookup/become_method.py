# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The value of the keyword become_method in our plays. A variable would also outrank the keywords of a user's plays."""

from __future__ import annotations

DOCUMENTATION = r"""
name: become_method
short_description: Choose a become method that knows sudo-rs
description:
  - Returns the become method of the command line or the configuration. If that is Ansible's sudo, and it would miss the
    prompt of sudo-rs, the result is P(swarm.cluster.sudo#become).
version_added: 0.7.0
author:
  - swarm.cluster contributors (@swarm-cluster)
"""

EXAMPLES = r"""
- name: Work as root
  hosts: all
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
"""

RETURN = r"""
_raw:
  description: The name of the method.
  type: list
  elements: str
"""

from typing import Any

from ansible import constants, context
from ansible.plugins.become.sudo import BecomeModule as BuiltinSudo
from ansible.plugins.lookup import LookupBase

BUILTIN = ("sudo", "ansible.builtin.sudo", "ansible.legacy.sudo")


class LookupModule(LookupBase):
    """The lookup plugin's entry point."""

    def run(self, terms: Any, variables: Any = None, **kwargs: Any) -> list[str]:
        """Return the method as the only item."""
        configured = context.CLIARGS.get("become_method") or constants.config.get_config_value("DEFAULT_BECOME_METHOD")
        knows_sudo_rs = "check_password_prompt" in vars(BuiltinSudo)
        return ["swarm.cluster.sudo" if configured in BUILTIN and not knows_sudo_rs else configured]
