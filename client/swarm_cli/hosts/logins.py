"""Logs in to servers before Ansible runs, and keeps the connections open for it.

Ansible cannot ask questions, because it has no terminal here. Plain ssh can: about an unknown host key, a passphrase or
a second factor. So ssh logs in to one server after the other, and Ansible shares these connections.
"""

from __future__ import annotations

import getpass
import os
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from swarm_client.api.client import SOCKET
from swarm_client.api.errors import ClientError

from .server import Server

_SSH_FAILED, _TRIES = 255, 3
_PASSWORD_VARIABLES = ("ANSIBLE_BECOME_PASSWORD_FILE", "ANSIBLE_BECOME_PASS")
_MARK = "swarm-login|"  # a shell's start-up files may print anything before it
_LOOK = f"""
if [ "$(id -u)" = 0 ] || sudo -k -n true 2>/dev/null; then sudo=free
elif command -v sudo >/dev/null; then sudo=password
else sudo=missing; fi
set -- $SSH_CONNECTION
echo "{_MARK}$(uname -n)|$(id -un)|$sudo|$3|$(ls {SOCKET} 2>/dev/null)"
"""
# An agent that has lost its Python cannot answer, but the name of its metadata has the version too.
_VERSION = f"""
said=$(/usr/local/bin/swarmctl --version 2>/dev/null) ||
  said=$(ls -d "$(dirname "$(readlink /usr/local/bin/swarmctl)")"/../lib/*/*/swarm_agent-*.dist-info 2>/dev/null)
echo "{_MARK}$(basename "$said" .dist-info)"
"""


@dataclass(frozen=True)
class Login:
    """What a server says. `sudo`: free, password or missing. `address`: its own address at which ssh arrived."""

    hostname: str
    user: str
    sudo: str
    address: str
    agent_socket: str


class Logins:
    """The open connections. `folder` is private and has a short path, because their sockets are in it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.password: str | None = None
        self.options = [
            *("-oControlMaster=auto", f"-oControlPath={folder}/%C", "-oControlPersist=30m"),
            *("-oServerAliveInterval=10", "-oServerAliveCountMax=3", "-oConnectTimeout=15"),
            # Settings for interactive logins in ~/.ssh/config would break commands.
            *("-oRemoteCommand=none", "-oRequestTTY=no", "-oClearAllForwardings=yes"),
        ]

    def open(self, server: Server) -> Login | None:
        """Log in, and check that the user can become root. Returns None if ssh fails, which then prints why."""
        done = self._ssh(server, "sh", _LOOK)
        if done.returncode == _SSH_FAILED:
            return None
        answer = done.stdout.partition(_MARK)[2].partition("\n")[0].split("|")
        if len(answer) != len(Login.__annotations__):
            raise ClientError(f"{server} does not run commands: {done.stdout.strip()[-300:] or 'it printed nothing'}")
        login = Login(*answer)
        if login.sudo != "free" and not server.has_own_become:
            self._check_sudo(server, login)
        return login

    def agent_version(self, server: Server) -> str:
        """Return the version of the installed agent, or ""."""
        said = self._ssh(server, "sh", _VERSION).stdout.partition(_MARK)[2].strip()
        return said.removeprefix("swarmctl ").removeprefix("swarm_agent-")

    def _check_sudo(self, server: Server, login: Login) -> None:
        if login.sudo == "missing":
            raise ClientError(f"{server} has no sudo; install it there, or log in as root")
        if any(map(os.environ.get, _PASSWORD_VARIABLES)):
            return
        if self.password is not None:
            if refusal := self._refusal(server, self.password):
                raise ClientError(
                    f"sudo on {server} refuses the password of the other servers: {refusal}\n"
                    "Use one password, or list this server in the inventory with its own ansible_become_password."
                )
            return
        for again in range(_TRIES):
            password = _ask(f"{'Try again. ' if again else ''}sudo password of {login.user} on {server.address}: ")
            if password is None:
                raise ClientError(
                    f"sudo on {server} needs a password. Type it in a terminal, or set the path of a password file in "
                    f"{_PASSWORD_VARIABLES[0]}."
                )
            if not (refusal := self._refusal(server, password)):
                self.password = password
                return
        raise ClientError(f"{login.user} cannot become root on {server}: {refusal}")

    def _refusal(self, server: Server, password: str) -> str:
        done = self._ssh(server, shlex.join(["sh", "-c", 'sudo -k -S -p "" true 2>&1']), f"{password}\n")
        return (done.stdout.strip().rpartition("\n")[2] or "sudo failed") if done.returncode else ""

    def _ssh(self, server: Server, command: str, stdin: str) -> subprocess.CompletedProcess[str]:
        words = ["ssh", *self.options, *server.ssh_arguments, command]
        try:
            return subprocess.run(words, input=stdin, stdout=subprocess.PIPE, encoding="utf-8", errors="replace")
        except FileNotFoundError:
            raise ClientError("this command needs the program ssh; install it") from None

    def close(self) -> None:
        """End the connections, also those that Ansible has opened."""
        for path in filter(Path.is_socket, self._folder.iterdir()):
            subprocess.run(["ssh", "-F", os.devnull, "-S", path, "-O", "exit", "any"], capture_output=True)


def _ask(question: str) -> str | None:
    try:
        return getpass.getpass(question) if sys.stdin.isatty() else None
    except EOFError:
        return None
