"""Sends the few requests to S3 that restic cannot. Blocking.

They are signed with AWS Signature Version 4. docs/design/architecture.md says why no library does that.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import hmac
import http.client
import ssl
import time
import urllib.error
import urllib.request
from collections.abc import Mapping
from email.message import Message
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import SplitResult, quote, urlencode, urlsplit
from xml.etree import ElementTree

from swarm_agent.model.backup.backup_keys import Keys

TIMEOUT = 30.0  # seconds for one request
MAX_ANSWER = 4 << 20  # bytes
REQUEST_ERRORS = (OSError, ValueError, http.client.HTTPException, ElementTree.ParseError)
"""What a request, or the reading of its answer, may raise."""

_DEFAULT_REGION = "us-east-1"
_AMAZON = "s3.amazonaws.com"
_MINIO_OWNER = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"
"""MinIO's buckets have no owners. It lists all that a user may read, under this fixed id."""


class S3Answer(NamedTuple):
    status: int
    headers: Message
    body: bytes

    @property
    def is_success(self) -> bool:
        return self.status < HTTPStatus.MULTIPLE_CHOICES

    @property
    def is_denied(self) -> bool:
        """Whether the keys lack the right. A wrong signature has the same status."""
        return self.status == HTTPStatus.FORBIDDEN and b"AccessDenied" in self.body

    def require_success(self) -> S3Answer:
        if not self.is_success:
            raise OSError(f"the server answered with HTTP status {self.status}")
        return self


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """A signed request goes only to the server that the user has named."""

    def redirect_request(self, *arguments: object) -> None:
        return None


class S3Bucket:
    """The bucket of an address in restic's form. `prefix` is the address's folder."""

    def __init__(self, place: str, keys: Keys) -> None:
        address = place.removeprefix("s3:")
        self._url = urlsplit(address if "://" in address else f"https://{address}")
        self._name, _, folder = self._url.path.removeprefix("/").partition("/")
        self.prefix = f"{folder}/" if folder else ""
        self._variables = keys.variables
        self._region = keys.variables.get("AWS_DEFAULT_REGION") or _DEFAULT_REGION
        trust = ssl.create_default_context(cadata=keys.certificates or None)
        if not keys.certificates:
            with contextlib.suppress(OSError):  # the agent's SSL_CERT_FILE hides this file; some systems have a folder
                trust.load_verify_locations(ssl.get_default_verify_paths().openssl_cafile)
        self._opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=trust), _NoRedirects())

    def send_request(
        self,
        method: str,
        file: str = "",
        query: Mapping[str, str] | None = None,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> S3Answer:
        """Send a request about a file below the prefix, or about the bucket. Returns the answer, also a refusal."""
        path = quote(f"/{self._name}/{self.prefix + file if file else ''}")
        url = self._url._replace(path=path, query=urlencode(sorted((query or {}).items()), quote_via=quote))
        answer = self._send_once(method, url, body, headers or {})
        # A server names the bucket's region when it refuses a request for another one.
        region = "" if answer.is_success else answer.headers.get("x-amz-bucket-region") or _read_region(answer.body)
        if region == self._region or not region.replace("-", "").isalnum():
            return answer
        self._region = region
        return self._send_once(method, url, body, headers or {})

    def may_be_owned(self) -> bool:
        """Return whether the keys' account may own the bucket. No policy of a bucket hides it from its owner's list."""
        answer = self._send_once("GET", self._url._replace(path="/", query=""), b"", {})
        if not answer.is_success:
            return not answer.is_denied
        listing = ElementTree.fromstring(answer.body)
        if listing.findtext("{*}Owner/{*}ID") == _MINIO_OWNER:
            return False
        return any(name.text == self._name for name in listing.iterfind("{*}Buckets/{*}Bucket/{*}Name"))

    def _send_once(self, method: str, url: SplitResult, body: bytes, headers: Mapping[str, str]) -> S3Answer:
        if url.netloc == _AMAZON:
            url = url._replace(netloc=f"s3.{self._region}.amazonaws.com")
        if body:  # object lock and a bucket's settings need the checksum
            checksum = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
            headers = {**headers, "content-md5": checksum, "content-type": "application/octet-stream"}
        signed = self._sign_headers(method, url, body, headers)
        request = urllib.request.Request(url.geturl(), body or None, signed, method=method)
        try:
            reply = self._opener.open(request, timeout=TIMEOUT)
        except urllib.error.HTTPError as refusal:
            reply = refusal
        with reply:
            return S3Answer(reply.status, reply.headers, reply.read(MAX_ANSWER))

    def _sign_headers(self, method: str, url: SplitResult, body: bytes, given: Mapping[str, str]) -> dict[str, str]:
        stamp, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = {**given, "host": url.netloc, "x-amz-content-sha256": digest, "x-amz-date": stamp}
        if token := self._variables.get("AWS_SESSION_TOKEN"):
            headers["x-amz-security-token"] = token
        names, scope = ";".join(sorted(headers)), f"{stamp[:8]}/{self._region}/s3/aws4_request"
        header_lines = [f"{name}:{value}" for name, value in sorted(headers.items())]
        request = "\n".join([method, url.path, url.query, *header_lines, "", names, digest])
        text = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        signature = f"AWS4{self._variables['AWS_SECRET_ACCESS_KEY']}".encode()
        for part in (*scope.split("/"), text):
            signature = hmac.digest(signature, part.encode(), "sha256")
        credential = f"Credential={self._variables['AWS_ACCESS_KEY_ID']}/{scope}"
        authorization = f"AWS4-HMAC-SHA256 {credential},SignedHeaders={names},Signature={signature.hex()}"
        return headers | {"authorization": authorization}


def _read_region(error: bytes) -> str:
    return error.decode(errors="replace").partition("<Region>")[2].partition("<")[0]
