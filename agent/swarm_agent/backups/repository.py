"""Turns a repository's secrets into the options and environment of restic.

The password and the SSH key are files in memory, which restic and ssh open through /proc. The keys for S3 are in
restic's environment, which only root can read. So no secret is on a disk or in a command line.

Such a path is valid only while its file is open. Afterwards it leads to whichever file or pipe of the agent gets the
same descriptor. So no process that knows the path may outlive the file; see `kill_with_ssh`.
"""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from swarm_agent.model.backup.backup_keys import Keys, read_keys
from swarm_agent.model.backup.backup_labels import KEYS, SFTP
from swarm_agent.model.backup.backup_messages import Access
from swarm_agent.model.errors import refusing
from swarm_agent.volumes import programs
from swarm_client.memory_files import create_memory_file

from .errors import BackupError

_INHERITED = ("PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy")
"""Not the whole environment: the agent's SSL_CERT_FILE would hide the system's root certificates."""

_SSH_OPTIONS = (
    "BatchMode=yes", "IdentitiesOnly=yes", "StrictHostKeyChecking=yes", "GlobalKnownHostsFile=/dev/null",
    "UpdateHostKeys=no", "ConnectTimeout=20", "ServerAliveInterval=30", "ServerAliveCountMax=4",
)  # fmt: skip


_ELSEWHERE = (
    "nfs", "cifs", "smb", "ceph", "9p", "virtiofs", "lustre", "gfs2", "ocfs2", "gpfs", "beegfs", "fuse.ceph",
    "fuse.glusterfs", "fuse.sshfs", "fuse.s3fs", "fuse.rclone", "fuse.gcsfuse", "fuse.juicefs", "fuse.seaweedfs",
)  # fmt: skip
"""How the types of file systems begin that outlast the host."""


@dataclass(frozen=True, slots=True, repr=False)
class Repository:
    """How restic reaches one repository. `hidden`: texts that no message may show.

    `ssh_log`: where ssh writes its errors. restic would pass them on, but may end before it has done so."""

    location: str
    options: list[str]
    environment: dict[str, str]
    hidden: list[str]
    ssh_log: Path | None = None

    @property
    def password_file(self) -> str:
        return self.options[self.options.index("--password-file") + 1]

    def beside(self, folder: Path) -> Repository:
        """A repository in this folder with the same password. It can copy from this one, because it has its keys."""
        return replace(self, location=str(folder), options=["--repo", str(folder), *self.options[2:]])


@contextlib.contextmanager
def opened(access: Access, scratch: Path) -> Iterator[Repository]:
    """The repository, valid inside the block. restic keeps its encrypted cache and temporary files in `scratch`."""
    with refusing(f"the secret in {KEYS} is not valid: ", BackupError):
        keys = read_keys(access.repository, access.keys)
    with contextlib.ExitStack() as files:
        options = ["--password-file", _in_memory(files, access.password), "--cache-dir", str(scratch / "cache")]
        if keys.certificates:
            options += ["--cacert", _in_memory(files, keys.certificates.encode())]
        ssh_log = Path(_in_memory(files, b"")) if keys.private_key else None
        if ssh_log is not None:
            options += ["--option", f"sftp.command={_ssh(access.repository, keys, ssh_log, files)}"]
        environment = {name: os.environ[name] for name in _INHERITED if name in os.environ}
        environment |= {**keys.variables, "TZ": "UTC", "TMPDIR": str(scratch), "HOME": str(scratch)}
        hidden = [value for name, value in keys.variables.items() if name != "AWS_DEFAULT_REGION" and value]
        yield Repository(access.repository, ["--repo", access.repository, *options], environment, hidden, ssh_log)


async def is_on_host(location: str) -> bool:
    """Whether an existing repository is a folder on one of this host's own disks. In doubt it is."""
    if not location.startswith("/"):
        return False
    mounts = await programs.run("findmnt", "--noheadings", "--output=FSTYPE", "--target", location)
    return not any(kind.startswith(_ELSEWHERE) for kind in mounts.output.split()[-1:])  # the last hides the others


def _ssh(location: str, keys: Keys, log: Path, files: contextlib.ExitStack) -> str:
    server = SFTP.match(location)
    if server is None:
        raise BackupError(f"{location} is not a repository")
    options, login = " ".join(ssh_options(keys, files)), f"-l {server['user']} -p {server['port'] or 22}"
    return f"ssh -E {log} {options} {login} {server['host'].strip('[]')} -s sftp"


def ssh_options(keys: Keys, files: contextlib.ExitStack) -> list[str]:
    """For ssh and sftp. They are valid until `files` is closed."""
    known_hosts = f"UserKnownHostsFile={_in_memory(files, keys.known_hosts.encode())}"
    settings = [word for option in (*_SSH_OPTIONS, known_hosts) for word in ("-o", option)]
    return ["-F", "/dev/null", *settings, "-i", _in_memory(files, keys.private_key.encode())]


def kill_with_ssh(pid: int) -> None:
    """Kill what is left of a restic or sftp that has a session of its own. Their ssh does not end with them."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


def _in_memory(files: contextlib.ExitStack, content: bytes) -> str:
    """The path of a file in memory. It names this process, because ssh closes the descriptors that it inherits."""
    file = files.enter_context(os.fdopen(create_memory_file("backup"), "wb"))
    file.write(content)
    file.flush()
    return f"/proc/{os.getpid()}/fd/{file.fileno()}"
