"""Lists the restic repositories in a folder of an S3 server, an SFTP server or this host. Blocking.

restic opens only a repository whose name it is given.
"""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path
from subprocess import PIPE
from urllib.parse import urlsplit
from xml.etree import ElementTree

from swarm_agent.model.backup.backup_keys import Keys, read_keys
from swarm_agent.model.backup.backup_labels import SFTP
from swarm_agent.model.volume.volume_labels import NAME

from . import repository
from .errors import BackupError
from .s3_bucket import REQUEST_ERRORS, TIMEOUT, S3Bucket

MAX_FOLDERS = 1000  # one answer of S3
_CONFIG = "config"  # each repository has this file


def unknown(place: str, secret: bytes, known: set[str]) -> list[str]:
    """The repositories in `place` that have a volume's name, except the `known` ones. Raises BackupError."""

    def wanted(names: list[str]) -> list[str]:
        return sorted(name for name in names if name not in known and NAME.fullmatch(name))

    try:
        keys = read_keys(place, secret)
        if place.startswith("s3:"):
            bucket = S3Bucket(place, keys)
            return [name for name in wanted(_list_folders(bucket)) if _has_file(bucket, f"{name}/{_CONFIG}")]
        if place.startswith("sftp:"):
            return wanted(_on_sftp(place, keys))
        return wanted([path.parent.name for path in Path(place).glob(f"*/{_CONFIG}")])
    except REQUEST_ERRORS as error:
        raise BackupError(f"cannot list {place}: {error}") from None


def _on_sftp(place: str, keys: Keys) -> list[str]:
    output = run_sftp(place, keys, f"ls -1 */{_CONFIG}\n")
    return [line.removesuffix(f"/{_CONFIG}") for line in output.splitlines() if line.endswith(f"/{_CONFIG}")]


def run_sftp(place: str, keys: Keys, commands: str) -> str:
    """Run a batch of sftp's commands in the folder `place`, and return its output. Raises OSError, ValueError."""
    server = SFTP.match(place)
    if server is None:
        raise ValueError("it is not a repository")
    path = urlsplit(place).path.removeprefix("/")
    script = f"cd {path if path.startswith('/') else './' + path}\n{commands}"
    with contextlib.ExitStack() as files:
        login = [*repository.ssh_options(keys, files), "-P", server["port"] or "22"]
        command = ["sftp", "-b", "-", *login, f"{server['user']}@{server['host']}"]
        with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True, start_new_session=True) as sftp:
            try:
                output, errors = sftp.communicate(script, timeout=4 * TIMEOUT)
            except subprocess.TimeoutExpired:
                raise TimeoutError("the server has not answered") from None
            finally:
                repository.kill_with_ssh(sftp.pid)
    if sftp.returncode:
        raise OSError(" ".join(errors.split())[-300:])
    return output


def _list_folders(bucket: S3Bucket) -> list[str]:
    page = _list_page(bucket, "")
    if not page.tag.endswith("ListBucketResult"):
        raise ValueError("the answer is not an S3 bucket listing")
    if page.findtext("{*}IsTruncated") == "true":
        raise ValueError(f"it has more than {MAX_FOLDERS} entries")
    found = page.iterfind("{*}CommonPrefixes/{*}Prefix")
    return [(it.text or "").removeprefix(bucket.prefix).removesuffix("/") for it in found]


def _has_file(bucket: S3Bucket, path: str) -> bool:
    return any(it.text == bucket.prefix + path for it in _list_page(bucket, path).iterfind("{*}Contents/{*}Key"))


def _list_page(bucket: S3Bucket, beginning: str) -> ElementTree.Element:
    query = {"delimiter": "/", "list-type": "2", "max-keys": str(MAX_FOLDERS), "prefix": bucket.prefix + beginning}
    return ElementTree.fromstring(bucket.send_request("GET", query=query).require_success().body)
