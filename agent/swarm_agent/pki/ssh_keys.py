"""Reads the public ssh keys that users give. What it returns is one line of two words, safe in authorized_keys."""

from __future__ import annotations

import base64
import hashlib

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

TYPES = (
    "ssh-ed25519", "ssh-rsa", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521",
    "sk-ssh-ed25519@openssh.com", "sk-ecdsa-sha2-nistp256@openssh.com",
)  # fmt: skip
FEWEST_RSA_BITS, MOST_RSA_BITS = 2048, 16384  # OpenSSH reads no longer key
LONGEST = 8192  # characters
_NEW_KEY = "create one with `ssh-keygen -t ed25519`"


def read_public_key(text: str) -> str:
    """`TYPE BASE64` of a .pub file, in the one spelling that this key has. Raises ValueError, which never quotes it."""
    if "PRIVATE KEY" in text or text.startswith("PuTTY-User-Key-File"):
        raise ValueError("this is a private key; give the public key, whose file name ends in .pub")
    if len(text) > LONGEST:
        raise ValueError(f"this is longer than a public key can be ({LONGEST} characters)")
    if text.lstrip().startswith(("-----BEGIN", "---- BEGIN")):
        raise ValueError("this is not in OpenSSH's format; convert it with `ssh-keygen -i`")
    lines = text.strip().splitlines()
    if len(lines) != 1:
        raise ValueError(f"a public key is one line, but this has {len(lines)}; each key needs a name of its own")
    kind, *rest = lines[0].split()
    if kind.endswith("-cert-v01@openssh.com"):
        raise ValueError("this is a certificate; give the plain public key")
    if kind == "ssh-dss":
        raise ValueError(f"a DSA key is too weak; {_NEW_KEY}")
    if kind not in TYPES and any(word in TYPES for word in rest):
        raise ValueError("the key has options or a host's name before its type; remove them")
    if kind not in TYPES or not rest:
        raise ValueError(f"this is not a public ssh key; {_NEW_KEY}")
    return _canonical(kind, rest[0])


def _canonical(kind: str, encoded: str) -> str:
    try:
        line = f"{kind} {base64.b64encode(base64.b64decode(encoded, validate=True)).decode()}"
        key = serialization.load_ssh_public_key(line.encode())
    except (ValueError, UnsupportedAlgorithm, NotImplementedError):
        raise ValueError("the public key is damaged; copy it again") from None
    if not isinstance(key, RSAPublicKey):
        return line
    if not FEWEST_RSA_BITS <= key.key_size <= MOST_RSA_BITS:
        raise ValueError(f"an RSA key needs {FEWEST_RSA_BITS} to {MOST_RSA_BITS} bits, not {key.key_size}; {_NEW_KEY}")
    # Its numbers may have leading zeros, which sshd ignores.
    return key.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()


def fingerprint(public_key: str) -> str:
    """As `ssh-keygen -l` and the log of sshd show it."""
    digest = hashlib.sha256(base64.b64decode(public_key.split()[1])).digest()
    return f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"
