# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Generates the passwords that the cluster lacks, and saves them on the controller before the cluster gets them.

The module's first call changes nothing if it lacks a password. The second call brings the passwords.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail

from ..module_utils.swarm_client.resources import saved_passwords
from ..module_utils.swarm_client.rules.local_zone import read_local_zone
from ..plugin_utils.checked_action import CheckedAction


class ActionModule(CheckedAction):
    """Runs on the controller."""

    _supports_async = True

    def run(self, tmp: Any = None, task_vars: Any = None) -> Any:
        """Call the module. With `async`, it is called once, and gets only the task's own passwords."""
        super().run(tmp, task_vars)
        options = {**self._task.args, "controller_timezone": read_local_zone()}
        if self._task.async_val:
            return self.call_module(options, task_vars, in_background=True)
        result = self.call_module({**options, "generated_passwords": {}}, task_vars)
        files = {
            kind: saved_passwords.name_file(kind, result["cluster_id"], options.get("password_folder") or "~")
            for kind in result.get("lacks", ())
        }
        is_check = self._task.check_mode
        if files:
            passwords = {kind: saved_passwords.make_password() if is_check else provide(files[kind]) for kind in files}
            result = self.call_module({**options, "generated_passwords": passwords}, task_vars)
        notice = [] if is_check or result.get("failed") else saved_passwords.describe_files(files)
        return {**result, "password_files": [str(path) for path in files.values()], "notice": notice}


def provide(path: Path) -> str:
    """Return the password in a file, which gets a new one if it is missing. Raises AnsibleActionFail."""
    try:
        if not path.exists():
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with contextlib.suppress(FileExistsError):  # the task of another host was faster
                saved_passwords.write_password(path, saved_passwords.make_password())
        password = path.read_text(encoding="utf-8").strip()
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not text"
        remedy = "choose another folder with swarm_cluster_password_folder, or with the module's password_folder"
        raise AnsibleActionFail(f"cannot keep a backup password in {path}: {reason}; {remedy}") from None
    if not password:
        raise AnsibleActionFail(f"{path} should hold a backup password, but is empty; delete it to get a new one")
    return password
