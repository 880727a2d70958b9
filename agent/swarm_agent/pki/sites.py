"""Certificates of web sites: the local CA, users' own certificates, and the keys and requests for ACME.

The local CA has nothing to do with the nodes' CA, because people add its root to their browsers. Name constraints
limit it to the reserved domains, so its key cannot be used to pose as a public site.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import json
import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from swarm_agent.model import limits
from swarm_agent.model.routing.router_settings import LOCAL_DOMAINS
from swarm_agent.model.times import SECOND

from .authority import (
    BACKDATE,
    MIN_RSA_BITS,
    ROOT_LIFE,
    Authority,
    SigningKey,
    _builder,
    _extension,
    _is_strong,
    _key_identifier,
    _key_pem,
    _key_usage,
    _load_key,
    _pem,
    _read,
)

LOCAL_LIFE = timedelta(days=90)
MAX_COMMON_NAME = 64  # characters (RFC 5280)

_KEY = re.compile(r"-----BEGIN ((?:[A-Z]+ )?PRIVATE KEY)-----(?:(?!-----).)*-----END \1-----", re.DOTALL)


@dataclass(frozen=True, slots=True)
class SiteCertificate:
    """A chain, leaf first, with its key. Times are ns since the epoch."""

    chain: str
    private_key: str = field(repr=False)
    names: tuple[str, ...]
    issuer: str
    not_before: int
    not_after: int

    def covers(self, name: str) -> bool:
        """Whether it is valid for a name, or for all names of a wildcard."""
        return name in self.names or f"*.{name.partition('.')[2]}" in self.names


@lru_cache(maxsize=4096)  # checking an RSA key takes up to 0.3 s
def read_site(pem: str) -> SiteCertificate:
    """Read a chain and its key, in any order. Raises ValueError, whose text never quotes the input."""
    key = _only_key(pem)
    try:
        found = list(dict.fromkeys(x509.load_pem_x509_certificates(pem.encode())))
        leaf = next((cert for cert in found if cert.public_key() == key.public_key()), None)
        site = _site([leaf, *(cert for cert in found if cert is not leaf)], key) if leaf is not None else None
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion, x509.DuplicateExtension):
        raise ValueError("there is no readable certificate in PEM format") from None
    if site is None:
        raise ValueError("the private key belongs to none of the certificates")
    if (size := len(site.chain) + len(site.private_key)) > limits.CERTIFICATE.most:
        raise ValueError(limits.refusal(limits.CERTIFICATE, size))
    return site


def _only_key(pem: str) -> SigningKey:
    blocks = {found[0] for found in _KEY.finditer(pem)}
    if len(blocks) != 1:
        raise ValueError(f"there must be one private key in PEM format, but there are {len(blocks)}")
    try:
        key = serialization.load_pem_private_key(blocks.pop().encode(), None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise ValueError("the private key cannot be read; it must have no passphrase") from None
    if not isinstance(key, SigningKey) or not _is_strong(key.public_key()):
        raise ValueError(f"the key must be RSA with at least {MIN_RSA_BITS} bits, or ECDSA on P-256, P-384 or P-521")
    return key


def _site(chain: list[x509.Certificate], key: SigningKey) -> SiteCertificate:
    leaf = chain[0]
    names = _extension(leaf, x509.SubjectAlternativeName)
    common = leaf.issuer.get_attributes_for_oid(NameOID.COMMON_NAME)
    issuer = str(common[0].value) if common else leaf.issuer.rfc4514_string()
    return SiteCertificate(
        chain="".join(map(_pem, chain)),
        private_key=_key_pem(key),
        names=tuple(name.lower() for name in names.get_values_for_type(x509.DNSName)) if names else (),
        issuer="".join(filter(str.isprintable, issuer[:200])),
        not_before=int(leaf.not_valid_before_utc.timestamp()) * SECOND,
        not_after=int(leaf.not_valid_after_utc.timestamp()) * SECOND,
    )


def new_local_ca(cluster_id: str, now: int) -> Authority:
    """A root that can sign only names in LOCAL_DOMAINS."""
    key, start = ec.generate_private_key(ec.SECP256R1()), _moment(now)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"Swarm local CA {cluster_id[:12]}".strip())])
    domains = [x509.DNSName(domain) for domain in LOCAL_DOMAINS]
    all_addresses = [x509.IPAddress(ipaddress.ip_network(every)) for every in ("0.0.0.0/0", "::/0")]
    constraints = x509.NameConstraints(permitted_subtrees=domains, excluded_subtrees=all_addresses)
    cert = (
        _builder(name, name, key.public_key(), start - BACKDATE, start + ROOT_LIFE)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(sign_certificates=True), critical=True)
        .add_extension(constraints, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return Authority(_pem(cert), _key_pem(key))


def issue_local(ca: Authority, name: str, now: int) -> SiteCertificate:
    """A certificate for one name, with a new key."""
    key, root, start = ec.generate_private_key(ec.SECP256R1()), _read(ca.cert), _moment(now)
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:MAX_COMMON_NAME])])
    cert = (
        _builder(subject, root.subject, key.public_key(), start - BACKDATE, start + LOCAL_LIFE)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
        .add_extension(_key_identifier(root), critical=False)
        .sign(_load_key(ca.key), hashes.SHA256())
    )
    return _site([cert], key)


def signing_request(key_pem: str, name: str) -> x509.CertificateSigningRequest:
    """The request that finalizes an ACME order for one name."""
    names = x509.SubjectAlternativeName([x509.DNSName(name)])
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).add_extension(names, critical=False)
    return builder.sign(_load_key(key_pem), hashes.SHA256())


def thumbprint(key_pem: str) -> str:
    """The JWK thumbprint (RFC 7638) of a P-256 key. Routers need it long before anything imports `acme`."""
    point = _load_key(key_pem).public_key()
    raw = point.public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
    members = {"crv": "P-256", "kty": "EC", "x": _base64url(raw[1:33]), "y": _base64url(raw[33:])}
    return _base64url(hashlib.sha256(json.dumps(members, separators=(",", ":")).encode()).digest())


def renewal_id(chain_pem: str) -> str:
    """The id by which an ACME order says that it replaces a certificate (RFC 9773, 4.1); "" if it has none."""
    leaf = _read(chain_pem)
    issuer = _extension(leaf, x509.AuthorityKeyIdentifier)
    if issuer is None or not issuer.key_identifier:
        return ""
    serial = leaf.serial_number.to_bytes(leaf.serial_number.bit_length() // 8 + 1, signed=True)
    return f"{_base64url(issuer.key_identifier)}.{_base64url(serial)}"


def _base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def _moment(now: int) -> datetime:
    return datetime.fromtimestamp(now // SECOND, UTC)
