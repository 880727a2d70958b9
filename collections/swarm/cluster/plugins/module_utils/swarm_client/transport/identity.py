"""The key and the host keys that a pipeline gives in variables, so that it needs nothing in ~/.ssh.

Each variable holds the text, as GitHub's secrets do, or a file's path, as GitLab's do. ssh gets a copy in both cases,
because it refuses a key that others can read or that lacks its last line break. No error quotes a value.
"""

from __future__ import annotations

import os
from pathlib import Path

from ..api.errors import ClientError

KEY, KNOWN_HOSTS = "SWARM_SSH_KEY", "SWARM_KNOWN_HOSTS"


def ssh_options_in(folder: str) -> list[str]:
    """The options for ssh. The copies go into `folder`, which must be private. Raises ClientError."""
    options = []
    if KEY in os.environ:
        options += ["-i", _copy(KEY, folder, "PRIVATE KEY-----", "a private key"), "-oIdentitiesOnly=yes"]
    if KNOWN_HOSTS in os.environ:
        options += [
            f"-oUserKnownHostsFile={_copy(KNOWN_HOSTS, folder, ' AAAA', 'lines of known_hosts')}",
            "-oGlobalKnownHostsFile=/dev/null",
            "-oStrictHostKeyChecking=yes",
            "-oUpdateHostKeys=no",
        ]
    return [*options, "-oControlPath=none"] if options else []  # a shared login has passed other checks


def _copy(variable: str, folder: str, mark: str, what: str) -> str:
    """`mark` is a part of each valid text."""
    text = os.environ[variable]
    if not text.strip():
        raise ClientError(f"{variable} is empty; check that the pipeline gives this job its secrets, or unset it")
    if text.lstrip().startswith(("'", '"')):
        raise ClientError(f"{variable} begins with a quote; give its value without the quotes")
    if mark not in text and " AAAA" not in text:
        try:
            text = Path(os.path.expanduser(text)).read_text(errors="replace")
        except OSError as error:
            raise ClientError(f"{variable} is neither {what} nor a readable file: {error.strerror}") from None
    if mark not in text and " AAAA" in text:
        raise ClientError(f"{variable} gives a public key; it needs the private one, whose file has no .pub")
    if mark not in text:
        raise ClientError(f"the file that {variable} names does not hold {what}")
    if variable == KEY and len(text.strip().splitlines()) == 1:
        raise ClientError(f"{KEY} has lost its line breaks; store the key as a secret of several lines, or as a file")
    lines = text.removeprefix("\ufeff").strip().splitlines()  # editors on Windows add a byte order mark
    copy = Path(folder, variable.lower())
    copy.touch(0o600)
    copy.write_text("".join(f"{line.strip()}\n" for line in lines), errors="replace")
    return str(copy)
