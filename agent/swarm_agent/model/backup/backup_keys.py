"""Reads the secret that holds a repository's keys. No error quotes its content.

For S3 it has lines such as AWS_ACCESS_KEY_ID=…, and may have the PEM certificate of a private authority. For SFTP it
has a private key, and the server's lines from `ssh-keyscan`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

S3_REQUIRED = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
S3_VARIABLES = (*S3_REQUIRED, "AWS_SESSION_TOKEN", "AWS_DEFAULT_REGION")

_PEM = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----\n[^-]+-----END \1-----")
_HOST_KEY = re.compile(r"(?:@cert-authority )?\S+ (?:ssh|ecdsa)-\S+ [A-Za-z0-9+/=]+(?: .*)?")


@dataclass(frozen=True, slots=True, repr=False)
class Keys:
    variables: dict[str, str] = field(default_factory=dict)
    certificates: str = ""
    private_key: str = ""
    known_hosts: str = ""


def read_keys(repository: str, secret: bytes) -> Keys:
    """Raises ValueError if the secret does not suit this kind of repository."""
    if not repository.startswith(("s3:", "sftp:")):
        return Keys()
    text = secret.decode(errors="replace").replace("\r\n", "\n")
    blocks = [(found[1], found[0] + "\n") for found in _PEM.finditer(text)]
    lines = [line for line in map(str.strip, _PEM.sub("", text).splitlines()) if line and not line.startswith("#")]
    return _for_s3(blocks, lines) if repository.startswith("s3:") else _for_sftp(blocks, lines)


def _for_s3(blocks: list[tuple[str, str]], lines: list[str]) -> Keys:
    pairs = (line.removeprefix("export ").partition("=") for line in lines)
    variables = {name.strip(): value.strip().strip("'\"") for name, _, value in pairs}
    if variables.keys() - set(S3_VARIABLES) or any(kind != "CERTIFICATE" for kind, _ in blocks):
        raise ValueError(f"it may only hold certificates and lines NAME=VALUE for {', '.join(S3_VARIABLES)}")
    for name in S3_REQUIRED:
        if not variables.get(name):
            raise ValueError(f"it has no line {name}=…")
    if not all(value.isascii() and value.isprintable() for value in variables.values()):
        raise ValueError("a value has characters that are not valid in an S3 key")
    return Keys(variables=variables, certificates="".join(block for _, block in blocks))


def _for_sftp(blocks: list[tuple[str, str]], lines: list[str]) -> Keys:
    if len(blocks) != 1 or not blocks[0][0].endswith("PRIVATE KEY"):
        raise ValueError("it must hold one private SSH key without a passphrase")
    if not lines or not all(map(_HOST_KEY.fullmatch, lines)):
        raise ValueError("after the private key, it must hold the server's host keys as ssh-keyscan prints them")
    return Keys(private_key=blocks[0][1], known_hosts="\n".join(lines) + "\n")
