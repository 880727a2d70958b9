"""The key and the host keys that a pipeline gives in variables, so that it needs nothing in ~/.ssh.

Each variable holds the text, as GitHub's secrets do, or a file's path, as GitLab's do. ssh gets a copy in both cases,
because it refuses a key that others can read or that lacks its last line break. No error quotes a value.

A killed job must not leave the key behind. On Linux the copy is a file in memory that ends with this process. Other
systems cannot give such a file to ssh, which closes inherited descriptors. There a detached process removes the copy.
"""

from __future__ import annotations

import base64
import contextlib
import os
import subprocess
from pathlib import Path

from ..api.errors import ClientError, convert_error
from ..memory_files import create_memory_file

KEY, KNOWN_HOSTS = "SWARM_SSH_KEY", "SWARM_KNOWN_HOSTS"
_OPENSSH = b"openssh-key-v1\0"  # the cipher's name follows; see PROTOCOL.key of OpenSSH


def prepare_ssh_options(folder: str, stack: contextlib.ExitStack) -> list[str]:
    """Return the options for ssh, which work until `stack` closes. `folder` must be private. Raises ClientError."""
    options = []
    if KEY in os.environ:
        key = _read_variable(KEY, "PRIVATE KEY-----", "a private key")
        copy = _create_in_memory(stack) or _create_on_disk(folder, stack)
        copy.write_text(key, errors="replace")
        options += ["-i", str(copy), "-oIdentitiesOnly=yes"]
    if KNOWN_HOSTS in os.environ:
        hosts = Path(folder, KNOWN_HOSTS.lower())
        hosts.write_text(_read_variable(KNOWN_HOSTS, " AAAA", "lines of known_hosts"), errors="replace")
        options += [
            f"-oUserKnownHostsFile={hosts}",
            "-oGlobalKnownHostsFile=/dev/null",
            "-oStrictHostKeyChecking=yes",
            "-oUpdateHostKeys=no",
        ]
    return [*options, "-oControlPath=none"] if options else []  # a shared login has passed other checks


def _create_in_memory(stack: contextlib.ExitStack) -> Path | None:
    """Return the path of a new private file in memory, or None if ssh could not open one."""
    with contextlib.suppress(OSError):
        descriptor = create_memory_file("key")
        stack.callback(os.close, descriptor)
        path = Path("/proc", os.readlink("/proc/self"), "fd", str(descriptor))
        path.read_bytes()
        if path.parent.stat().st_uid == os.geteuid():  # root owns it after a change of the user
            return path
    return None


def _create_on_disk(folder: str, stack: contextlib.ExitStack) -> Path:
    """Return the path of a new private file, which is removed when this process ends in any way.

    The remover waits for the end of a pipe. It leaves the job's process group, process tree and environment, because
    runners kill a job by those."""
    path = Path(folder, KEY.lower())
    reading, writing = os.pipe()
    stack.callback(os.close, writing)
    script = 'trap "" HUP INT TERM; exec 3<&0; { read -r line <&3; rm -f -- "$1"; } >/dev/null 2>&1 &'
    command = ["/bin/sh", "-c", script, "sh", str(path)]
    with open(reading, "rb") as pipe:
        subprocess.run(command, stdin=pipe, env={"PATH": os.defpath}, start_new_session=True, check=False)
    path.touch(0o600)
    return path


def has_passphrase(path: str) -> bool:
    """Return whether a file holds an encrypted private key."""
    try:
        lines = Path(os.path.expanduser(path)).read_text(errors="replace").splitlines()
        if any("ENCRYPTED" in line for line in lines[:2]):  # the PEM formats
            return True
        key = base64.b64decode("".join(lines[1:-1]))
    except (OSError, ValueError):
        return False
    return key.startswith(_OPENSSH) and not key.startswith(_OPENSSH + b"\0\0\0\4none")


def _read_variable(variable: str, mark: str, what: str) -> str:
    """Return the text that a variable gives. `mark` is a part of each valid text."""
    text = os.environ[variable]
    if not text.strip():
        raise ClientError(f"{variable} is empty; check that the pipeline gives this job its secrets, or unset it")
    if text.lstrip().startswith(("'", '"')):
        raise ClientError(f"{variable} begins with a quote; give its value without the quotes")
    if mark not in text and " AAAA" not in text:
        with convert_error(OSError, f"{variable} is neither {what} nor a readable file"):
            text = Path(os.path.expanduser(text)).read_text(errors="replace")
    if mark not in text and " AAAA" in text:
        raise ClientError(
            f"{variable} contains a public key; set it to the private key, which is the file without .pub"
        )
    if mark not in text:
        raise ClientError(f"the file that {variable} names does not hold {what}")
    if variable == KEY and len(text.strip().splitlines()) == 1:
        raise ClientError(f"{KEY} has lost its line breaks; store the key as a multi-line secret, or as a file")
    lines = text.removeprefix("\ufeff").strip().splitlines()  # editors on Windows add a byte order mark
    return "".join(f"{line.strip()}\n" for line in lines)
