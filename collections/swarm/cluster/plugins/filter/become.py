# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""A filter that finds the hosts for the become method swarm.cluster.sudo."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ansible import context
from ansible.plugins.become.sudo import BecomeModule as BuiltinSudo

BUILTIN = ("sudo", "ansible.builtin.sudo", "ansible.legacy.sudo")


def needing_own_sudo(names: Sequence[str], hostvars: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """The hosts that use Ansible's sudo, unless that knows the prompt of sudo-rs. Other methods stay as they are."""
    if "check_password_prompt" in vars(BuiltinSudo):
        return []
    default = context.CLIARGS.get("become_method") or "sudo"  # --become-method, or else the configuration
    return [name for name in names if hostvars[name].get("ansible_become_method", default) in BUILTIN]


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self) -> dict[str, Callable[..., list[str]]]:
        """Return the filters by name."""
        return {"needing_own_sudo": needing_own_sudo}
