# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The system user as whom access keys log in. Every host has it, because every host can become a manager.

The user owns no file. The agent writes its authorized_keys file, and its shell is the program of access_login.py.

The paths suit SELinux, with which no test has run: RHEL's policy labels /var/lib/*/.ssh for sshd, and lets a login
begin with a program of /usr/local/sbin.
"""

from __future__ import annotations

import grp
import inspect
import os
import pwd
import shutil
import stat
from typing import Any

from . import access_login, agent_python, selinux
from .files import write_atomically

USER = "swarm-access"
HOME = f"/var/lib/{USER}"
KEYS_FOLDER = f"{HOME}/.ssh"
PROGRAM = f"/usr/local/sbin/{USER}"
NO_PASSWORD = "*"
"""useradd's default, "!", locks the account. With `UsePAM no`, sshd then refuses keys too."""


def program_text(agent_socket: str) -> str:
    """The login program. With -I, no variable that a client sends has an effect on Python."""
    path = os.path.join(os.path.dirname(agent_socket), "access.sock")
    start = f"import sys\n\nsys.exit(main({path!r}, sys.argv[1:]))\n"
    return f"#!{agent_python.interpreter()} -IS\n{inspect.getsource(access_login)}\n\n{start}"


def _user() -> pwd.struct_passwd | None:
    try:
        return pwd.getpwnam(USER)
    except KeyError:
        return None


def _has_group() -> bool:
    try:
        return bool(grp.getgrnam(USER))
    except KeyError:
        return False


def _has_mode(path: str, mode: int, group: int) -> bool:
    if not os.path.exists(path):
        return False
    found = os.stat(path)
    return (stat.S_IMODE(found.st_mode), found.st_uid, found.st_gid) == (mode, 0, group)


class AccessUser:
    """Creating it reads the host. `module` is the AnsibleModule. `actions` are the changes that `apply` makes.

    `needs_restart`: the agent gives its socket to the group, and its sandbox opens the folder, only when it starts.
    """

    def __init__(self, module: Any, agent_socket: str) -> None:
        self._module, self._text, self._user = module, program_text(agent_socket), _user()
        self.actions: list[str] = []
        self.needs_restart = False
        is_foreign = self._user.pw_dir != HOME if self._user else _has_group()
        if is_foreign:
            module.warn(f"This host has another user or group named {USER}, so access keys cannot log in on it.")
        elif self._user is None or not os.path.isdir(KEYS_FOLDER):
            self.actions, self.needs_restart = [f"created the user {USER}"], True
        elif not self._is_intact(self._user):
            self.actions = [f"updated the user {USER}"]

    def _is_intact(self, user: pwd.struct_passwd) -> bool:
        modes = ((HOME, 0o755, 0), (KEYS_FOLDER, 0o750, user.pw_gid), (PROGRAM, 0o755, 0))
        if user.pw_shell != PROGRAM or not all(_has_mode(*wanted) for wanted in modes):
            return False
        with open(PROGRAM, errors="replace") as file:
            return file.read() == self._text

    def apply(self) -> None:
        """The module fails if a command does."""
        if not self.actions:
            return
        write_atomically(PROGRAM, self._text, 0o755)
        os.chown(PROGRAM, 0, 0)
        account = ["--shell", PROGRAM, "--password", NO_PASSWORD, USER]
        new = ["useradd", "--system", "--user-group", "--no-create-home", "--home-dir", HOME]
        self._module.run_command([*(["usermod"] if self._user else new), *account], check_rc=True)
        for folder, mode, group in ((HOME, 0o755, 0), (KEYS_FOLDER, 0o750, pwd.getpwnam(USER).pw_gid)):
            os.makedirs(folder, exist_ok=True)
            os.chown(folder, 0, group)
            os.chmod(folder, mode)
        if os.path.exists(selinux.STATE_FILE):
            self._module.run_command(["restorecon", "-R", HOME, PROGRAM], check_rc=True)


def absent(module: Any) -> list[str]:
    """Remove the user, unless it is not the cluster's. Returns the actions, which check mode only plans."""
    user = _user()
    is_ours = user is not None and user.pw_dir == HOME
    paths = [path for path in (PROGRAM, HOME) if os.path.lexists(path)]
    if not module.check_mode:
        if is_ours:
            module.run_command(["userdel", "--force", USER], check_rc=True)  # also while it is logged in
        if is_ours and _has_group():
            module.run_command(["groupdel", USER], check_rc=True)
        if PROGRAM in paths:
            os.unlink(PROGRAM)
        if HOME in paths:
            shutil.rmtree(HOME)
    return [f"removed {what}" for what in ([f"the user {USER}"] if is_ours else []) + paths]
