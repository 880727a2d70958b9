# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Ansible's become method sudo, for hosts that have sudo-rs.

sudo prints the prompt that Ansible gives it. sudo-rs wraps it, as in `[sudo: PROMPT] Password: `, and ansible-core 2.19
waits in vain. That is the newest release for Python 3.11.
"""

from __future__ import annotations

DOCUMENTATION = r"""
name: sudo
short_description: Become another user with sudo or sudo-rs
description:
  - Works like P(ansible.builtin.sudo#become) and has the same settings. It also answers the password prompt of sudo-rs,
    which ansible-core 2.19 does not recognize.
  - The collection's playbooks choose it by themselves where it is needed.
version_added: 0.7.0
author:
  - swarm.cluster contributors (@swarm-cluster)
options:
  become_user:
    description: The user who runs the task.
    type: str
    default: root
    keyword: [{name: become_user}]
    vars: [{name: ansible_become_user}, {name: ansible_sudo_user}]
    env: [{name: ANSIBLE_BECOME_USER}, {name: ANSIBLE_SUDO_USER}]
    ini: [{section: privilege_escalation, key: become_user}, {section: sudo_become_plugin, key: user}]
  become_exe:
    description: The program to call.
    type: str
    default: sudo
    keyword: [{name: become_exe}]
    vars: [{name: ansible_become_exe}, {name: ansible_sudo_exe}]
    env: [{name: ANSIBLE_BECOME_EXE}, {name: ANSIBLE_SUDO_EXE}]
    ini: [{section: privilege_escalation, key: become_exe}, {section: sudo_become_plugin, key: executable}]
  become_flags:
    description: The program's options.
    type: str
    default: -H -S -n
    keyword: [{name: become_flags}]
    vars: [{name: ansible_become_flags}, {name: ansible_sudo_flags}]
    env: [{name: ANSIBLE_BECOME_FLAGS}, {name: ANSIBLE_SUDO_FLAGS}]
    ini: [{section: privilege_escalation, key: become_flags}, {section: sudo_become_plugin, key: flags}]
  become_pass:
    description: The password of the user who logs in.
    type: str
    vars: [{name: ansible_become_password}, {name: ansible_become_pass}, {name: ansible_sudo_pass}]
    env: [{name: ANSIBLE_BECOME_PASS}, {name: ANSIBLE_SUDO_PASS}]
    ini: [{section: sudo_become_plugin, key: password}]
  sudo_chdir:
    description: The directory in which the program starts. It has no effect before ansible-core 2.19.
    type: str
    vars: [{name: ansible_sudo_chdir}]
    env: [{name: ANSIBLE_SUDO_CHDIR}]
    ini: [{section: sudo_become_plugin, key: chdir}]
"""

from ansible.plugins.become.sudo import BecomeModule as BuiltinSudo


class BecomeModule(BuiltinSudo):
    """Adds the words of sudo-rs."""

    missing = (*BuiltinSudo.missing, "interactive authentication is required")

    def check_password_prompt(self, b_output: bytes) -> bool:
        """Whether sudo or sudo-rs asks for the password."""
        wrapped = f"[sudo: {self.prompt}]".encode()
        lines = (line.strip() for line in b_output.splitlines())
        # PAM's own question follows, in any language. Without it, the prompt has not arrived whole.
        is_wrapped = any(line.startswith(wrapped) and line != wrapped for line in lines)
        return is_wrapped or bool(super().check_password_prompt(b_output))
