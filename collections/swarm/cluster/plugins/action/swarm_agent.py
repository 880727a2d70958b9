# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Copies the agent's archive only to hosts that lack the version. The first call checks, and the second installs."""

from __future__ import annotations

import hashlib
import os

from ansible_collections.swarm.cluster.plugins.plugin_utils.checked_action import CheckedAction


class ActionModule(CheckedAction):
    """Runs on the controller, since the archive is there."""

    TRANSFERS_FILES = True

    def run(self, tmp=None, task_vars=None):
        """Run the module. If it needs the archive, copy the archive and run the module again."""
        super().run(tmp, task_vars)
        arguments = dict(self._task.args)
        asked = self.call_module(arguments, task_vars)
        if asked.get("failed") or not asked.pop("needs_archive", False):
            return asked
        self._make_tmp_path()
        try:
            folder = self._connection._shell.tmpdir
            copy = self._connection._shell.join_path(folder, "agent.tar.gz")
            # Resolve a relative path against the working directory. Ansible would search the role.
            archive = os.path.abspath(os.path.expanduser(arguments["archive"]))
            self._transfer_file(self._loader.get_real_file(archive), copy)
            self._fixup_perms2((folder, copy))
            with open(archive, "rb") as file:
                checksum = hashlib.sha256(file.read()).hexdigest()
            brought = {**arguments, "remote_archive": copy, "checksum": checksum}
            return self.call_module(brought, task_vars)
        finally:
            self._remove_tmp_path(self._connection._shell.tmpdir)
