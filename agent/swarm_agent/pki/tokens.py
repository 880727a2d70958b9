"""Join tokens: `SWMTKN-1-DIGEST-SECRET`, as in Swarm. Version 2, `SWMTKN-2-FIPS-DIGEST-SECRET`, is read too.

DIGEST is the SHA-256 of the root certificate in base 36, padded to 50 characters. The joining node uses it to check
that it talks to the right cluster, before it sends SECRET (16 random bytes, base 36, padded to 25). The managers know
which secret is for workers and which is for managers. FIPS is 1 when only hosts in FIPS mode may join."""

from __future__ import annotations

import hashlib
import random
import re

from swarm_agent.model.errors import BadRequest, InvalidArgument
from swarm_agent.model.ids import ALPHABET, to_base36

PREFIX = "SWMTKN"
DIGEST_LENGTH = 50
SECRET_LENGTH = 25
NEEDED = "A valid join token is necessary to join this cluster"

_TOKEN = re.compile(
    rf"{PREFIX}-(1|2-(?P<fips>[01]))-(?P<digest>[{ALPHABET}]{{{DIGEST_LENGTH}}})-[{ALPHABET}]{{{SECRET_LENGTH}}}"
)


def root_digest(root_pem: str) -> bytes:
    """The SHA-256 of a root certificate, as the cluster's tokens carry it."""
    return hashlib.sha256(root_pem.strip().encode()).digest()


def new_token(root_pem: str, rng: random.Random) -> str:
    """A fresh token for the cluster with that root."""
    digest = to_base36(int.from_bytes(root_digest(root_pem), "big"), DIGEST_LENGTH)
    secret = to_base36(rng.getrandbits(128), SECRET_LENGTH)
    return f"{PREFIX}-1-{digest}-{secret}"


def parse_token(text: str) -> bytes:
    """The root digest in a join token. Raises InvalidArgument for empty text, and BadRequest for a malformed token or
    one that requires FIPS mode. The messages are Swarm's."""
    if not text.strip():
        raise InvalidArgument(NEEDED)
    found = _TOKEN.fullmatch(text.strip())
    number = int(found["digest"], 36) if found is not None else 0
    if found is None or number >= 1 << 256:
        raise BadRequest("invalid join token")
    if found["fips"] == "1":
        raise BadRequest("node is not FIPS-enabled but cluster requires FIPS")
    return number.to_bytes(32, "big")
