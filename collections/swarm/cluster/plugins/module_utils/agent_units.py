# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The agent's service and the socket unit that holds its API socket.

Containers mount the socket's inode, so the socket unit restarts only when it must. The service pulls it in through a
drop-in, which also applies to a user's own unit.
"""

from __future__ import annotations

import contextlib
import os
import re
from typing import Any

from .swarm_client.rules.hosts import NO_PYTHON
from .systemd import Unit

SERVICE = "swarm-agent.service"
SOCKET_UNIT = "swarm-agent.socket"
UNIT_FILE = f"/etc/systemd/system/{SERVICE}"
SOCKET_FILE = f"/etc/systemd/system/{SOCKET_UNIT}"
DROP_IN_FILE = f"{UNIT_FILE}.d/socket.conf"
ENGINE_DROP_IN_FILE = "/etc/systemd/system/docker.service.d/swarm-shutdown.conf"

HOMES = ("/home/", "/root/", "/run/user/")
"""What ProtectHome hides."""
TEMPORARY = ("/tmp/", "/var/tmp/")
"""What PrivateTmp hides."""

SOCKET_TEXT = """\
# Written by the module swarm_agent.
[Unit]
Description=API socket of the cluster agent
# The engine would create a directory in place of a missing socket that a container mounts.
Before=docker.service

[Socket]
ListenStream={path}
FileDescriptorName=api
SocketMode=0660
# Unlike SocketGroup, this tolerates a missing group.
ExecStartPost=-/bin/chgrp -- {group} {quoted_path}
# Clients of an agent that cannot start get an error at once, and the socket stays.
FlushPending=yes
TriggerLimitIntervalSec=0
"""

DROP_IN_TEXT = """\
# Written by the module swarm_agent.
[Unit]
Requires={socket_unit}
After={socket_unit}
# In a shutdown, the router serves until the tasks have finished their requests.
After=swarm-router.service

[Service]
# The agent's Python is gone. `systemctl status` keeps showing that, and the next client tries again.
RestartPreventExitStatus={no_python}
{access}"""

ENGINE_DROP_IN_TEXT = """\
# Written by the module swarm_agent.
[Service]
# If the host shuts down, the engine stops its containers despite live-restore. Otherwise this does nothing.
ExecStop=-/usr/bin/env {python} -I -m swarm_agent.system.shutdown
"""


def files(unit: str, home: str, path: str, group: str, writable: list[str]) -> dict[str, str]:
    """The content of each unit file by its path.

    `unit` is the service's text. `path` and `group` describe the socket. The agent may write the `writable` folders.
    """
    drop_in = DROP_IN_TEXT.format(socket_unit=SOCKET_UNIT, no_python=NO_PYTHON, access=_access(writable))
    return {
        UNIT_FILE: unit.rstrip("\n") + "\n",
        DROP_IN_FILE: drop_in,
        ENGINE_DROP_IN_FILE: ENGINE_DROP_IN_TEXT.format(python=_argument(f"{home}/current/bin/python")),
        SOCKET_FILE: SOCKET_TEXT.format(
            path=path.replace("%", "%%"), quoted_path=_argument(path), group=_argument(group or "root")
        ),
    }


def _access(folders: list[str]) -> str:
    """The lines that open the sandbox for these folders. ReadWritePaths has no effect below a hidden folder."""
    real = sorted({os.path.realpath(folder) for folder in folders})
    lines = ["ProtectHome=tmpfs"] if any(f"{folder}/".startswith(HOMES) for folder in real) else []
    for folder in real:
        setting = "BindPaths" if f"{folder}/".startswith(HOMES + TEMPORARY) else "ReadWritePaths"
        lines.append(f"{setting}={_quoted('-' + folder)}")
    return "".join(f"{line}\n" for line in lines)


def _quoted(text: str) -> str:
    """Quote one word of a unit file."""
    return '"' + re.sub(r'["\\]', r"\\\g<0>", text).replace("%", "%%") + '"'


def _argument(text: str) -> str:
    """Quote one argument of a command in a unit file."""
    return _quoted(text).replace("$", "$$")


class AgentUnits:
    """Both units. `module` is the AnsibleModule that runs commands, and `path` is where the socket should be."""

    def __init__(self, module: Any, path: str) -> None:
        self.service = Unit(module, SERVICE)
        self.socket = Unit(module, SOCKET_UNIT)
        self._module = module
        self._path = path

    def socket_is_held(self) -> bool:
        """Whether systemd listens at the path, and the file there is still that socket."""
        command = ["systemctl", "show", SOCKET_UNIT, "--property=ActiveState,Listen"]
        shown = self._module.run_command(command)[1].splitlines()
        if "ActiveState=active" not in shown or f"Listen={self._path} (Stream)" not in shown:
            return False
        # The kernel lists each bound socket by its first path, also after another one has replaced the file.
        with open("/proc/net/unix", errors="replace") as table:
            listeners = [line for line in table if line.endswith(f" {self._path}\n") and line.split()[3] == "00010000"]
        return len(listeners) == 1 and os.path.exists(self._path)

    def restart(self, *, keep_socket: bool) -> None:
        """Start a new process. Not `start`: a client may have started the previous version through the socket."""
        if not keep_socket:
            self.socket.do("stop", SERVICE)
            with contextlib.suppress(OSError):
                os.rmdir(self._path)  # the engine creates it for a container that starts while there is no socket
        self.service.do("restart")
