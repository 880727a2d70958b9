"""Lists the restic repositories in a folder of an S3 server, an SFTP server or this host. Blocking.

restic opens only a repository whose name it is given. One kind of request does not justify a client library for S3,
so it is signed here, with AWS Signature Version 4.
"""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import http.client
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from subprocess import PIPE
from urllib.parse import SplitResult, quote, urlencode, urlsplit
from xml.etree import ElementTree

from swarm_agent.model.backup.backup_keys import Keys, read_keys
from swarm_agent.model.backup.backup_labels import SFTP
from swarm_agent.model.volume.volume_labels import NAME

from . import repository
from .errors import BackupError

TIMEOUT = 30.0  # seconds for one request
MAX_FOLDERS = 1000  # one answer of S3
MAX_ANSWER = 4 << 20  # bytes
_CONFIG = "config"  # each repository has this file
_DEFAULT_REGION = "us-east-1"
_AMAZON = "s3.amazonaws.com"


def unknown(place: str, secret: bytes, known: set[str]) -> list[str]:
    """The repositories in `place` that have a volume's name, except the `known` ones. Raises BackupError."""

    def wanted(names: list[str]) -> list[str]:
        return sorted(name for name in names if name not in known and NAME.fullmatch(name))

    try:
        keys = read_keys(place, secret)
        if place.startswith("s3:"):
            bucket = _Bucket(place, keys)
            return [name for name in wanted(bucket.folders()) if bucket.has(f"{name}/{_CONFIG}")]
        if place.startswith("sftp:"):
            return wanted(_on_sftp(place, keys))
        return wanted([path.parent.name for path in Path(place).glob(f"*/{_CONFIG}")])
    except (OSError, ValueError, http.client.HTTPException, ElementTree.ParseError) as error:
        raise BackupError(f"cannot list {place}: {error}") from None


def _on_sftp(place: str, keys: Keys) -> list[str]:
    server = SFTP.match(place)
    if server is None:
        raise ValueError("it is not a repository")
    path = urlsplit(place).path.removeprefix("/")
    script = f"cd {path if path.startswith('/') else './' + path}\nls -1 */{_CONFIG}\n"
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
    return [line.removesuffix(f"/{_CONFIG}") for line in output.splitlines() if line.endswith(f"/{_CONFIG}")]


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """A signed request goes only to the server that the user has named."""

    def redirect_request(self, *arguments: object) -> None:
        return None


class _Bucket:
    """The files below an address of restic's form."""

    def __init__(self, place: str, keys: Keys) -> None:
        address = place.removeprefix("s3:")
        self._url = urlsplit(address if "://" in address else f"https://{address}")
        self._name, _, folder = self._url.path.removeprefix("/").partition("/")
        self._prefix = f"{folder}/" if folder else ""
        self._variables = keys.variables
        self._region = keys.variables.get("AWS_DEFAULT_REGION") or _DEFAULT_REGION
        secure = urllib.request.HTTPSHandler(context=ssl.create_default_context(cadata=keys.certificates or None))
        self._opener = urllib.request.build_opener(secure, _NoRedirects())

    def folders(self) -> list[str]:
        page = self._list("")
        if not page.tag.endswith("ListBucketResult"):
            raise ValueError("the answer is no list of S3")
        if page.findtext("{*}IsTruncated") == "true":
            raise ValueError(f"it has more than {MAX_FOLDERS} entries")
        found = page.iterfind("{*}CommonPrefixes/{*}Prefix")
        return [(it.text or "").removeprefix(self._prefix).removesuffix("/") for it in found]

    def has(self, path: str) -> bool:
        return any(it.text == self._prefix + path for it in self._list(path).iterfind("{*}Contents/{*}Key"))

    def _list(self, beginning: str, *, may_move: bool = True) -> ElementTree.Element:
        """A server names the bucket's region when it refuses a request for another one."""
        query = {"delimiter": "/", "list-type": "2", "max-keys": str(MAX_FOLDERS), "prefix": self._prefix + beginning}
        host = f"s3.{self._region}.amazonaws.com" if self._url.netloc == _AMAZON else self._url.netloc
        url = self._url._replace(netloc=host, path=f"/{quote(self._name)}/", query=urlencode(query, quote_via=quote))
        headers = signed_headers(url, self._variables, self._region, time.time())
        try:
            with self._opener.open(urllib.request.Request(url.geturl(), headers=headers), timeout=TIMEOUT) as answer:
                return ElementTree.fromstring(answer.read(MAX_ANSWER))
        except urllib.error.HTTPError as error:
            with error:
                region = error.headers.get("x-amz-bucket-region") or _region_in(error.read(MAX_ANSWER))
            if not may_move or region == self._region or not region.replace("-", "").isalnum():
                raise
        self._region = region
        return self._list(beginning, may_move=False)


def _region_in(error: bytes) -> str:
    return error.decode(errors="replace").partition("<Region>")[2].partition("<")[0]


def signed_headers(url: SplitResult, variables: Mapping[str, str], region: str, now: float) -> dict[str, str]:
    """The headers of a GET. Its query must be sorted and encoded. Pure."""
    stamp, no_body = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now)), hashlib.sha256().hexdigest()
    headers = {"host": url.netloc, "x-amz-content-sha256": no_body, "x-amz-date": stamp}
    if token := variables.get("AWS_SESSION_TOKEN"):
        headers["x-amz-security-token"] = token
    names, scope = ";".join(headers), f"{stamp[:8]}/{region}/s3/aws4_request"
    lines = ["GET", url.path, url.query, *(f"{name}:{value}" for name, value in headers.items()), "", names, no_body]
    request = hashlib.sha256("\n".join(lines).encode()).hexdigest()
    text = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{request}"
    signature = f"AWS4{variables['AWS_SECRET_ACCESS_KEY']}".encode()
    for part in (*scope.split("/"), text):
        signature = hmac.digest(signature, part.encode(), "sha256")
    credential = f"Credential={variables['AWS_ACCESS_KEY_ID']}/{scope}"
    return headers | {
        "authorization": f"AWS4-HMAC-SHA256 {credential},SignedHeaders={names},Signature={signature.hex()}"
    }
