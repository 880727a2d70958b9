"""Root certificates and what they sign: node certificates with CN = node id, OU = role, O = cluster id.

Keys are ECDSA P-256. A user-supplied root may have another ECDSA key or an RSA key. The names are Swarm's, so other
tools understand node certificates. A node certificate also carries its node id and role as DNS names.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TypeVar

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID, NameOID

from swarm_agent.model.errors import InvalidArgument

ROLE_UNITS = {"manager": "swarm-manager", "worker": "swarm-worker"}
_ROLES = {unit: role for role, unit in ROLE_UNITS.items()}
ROOT_LIFE = timedelta(days=20 * 365)
BACKDATE = timedelta(hours=1)  # clocks of joining hosts may lag
MIN_RSA_BITS = 2048
CURVES = ("secp256r1", "secp384r1", "secp521r1")
MIN_NODE_LIFE = timedelta(hours=1)
TEMPORARY_LIFE = timedelta(days=1)
TEMPORARY_NAME = "swarm-temporary"
"""The DNS name that marks a certificate which a manager has signed for itself (identity/expiry.py)."""

SigningKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
E = TypeVar("E", bound=x509.ExtensionType)


@dataclass(frozen=True, slots=True)
class Identity:
    """The node that a certificate names."""

    node_id: str
    role: str  # manager or worker
    cluster_id: str


def new_key() -> str:
    """A private key, PKCS #8 PEM."""
    return _key_pem(ec.generate_private_key(ec.SECP256R1()))


def _key_pem(key: SigningKey) -> str:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    ).decode()


def _read(cert_pem: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(cert_pem.encode())


def _pem(cert: x509.Certificate) -> str:
    return cert.public_bytes(serialization.Encoding.PEM).decode()


def _extension(cert: x509.Certificate, kind: type[E]) -> E | None:
    return next((extension.value for extension in cert.extensions if isinstance(extension.value, kind)), None)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: CertificatePublicKeyTypes, start: datetime, end: datetime
) -> x509.CertificateBuilder:
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer).public_key(key)
    return builder.serial_number(x509.random_serial_number()).not_valid_before(start).not_valid_after(end)


def _load_key(pem: str) -> SigningKey:
    try:
        key = serialization.load_pem_private_key(pem.encode(), None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise InvalidArgument("the CA key cannot be read: it must be a PEM key without a passphrase") from None
    if not isinstance(key, SigningKey):
        raise InvalidArgument("the CA key must be an RSA or ECDSA key")
    return key


def new_signing_request(key_pem: str) -> str:
    """A signing request for the key. Its names are ignored: the authority sets its own."""
    key = _load_key(key_pem)
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "swarm-node")])
    request = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    return request.public_bytes(serialization.Encoding.PEM).decode()


@dataclass(frozen=True, slots=True)
class Authority:
    """A root that can sign. `cert` and `key` are PEM."""

    cert: str
    key: str

    def __repr__(self) -> str:
        return "Authority(…)"

    @classmethod
    def load(cls, cert: str, key: str) -> Authority:
        """Load a user-supplied root. Raises InvalidArgument when it is not one certificate and its key."""
        root = one_root(cert)
        if not is_key_of(key, root):
            raise InvalidArgument("the CA key does not match the CA certificate")
        return cls(root, _key_pem(_load_key(key)))

    @classmethod
    def create(cls, now: datetime) -> Authority:
        """A new self-signed root, CN swarm-ca, valid for 20 years."""
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "swarm-ca")])
        cert = (
            _builder(name, name, key.public_key(), now - BACKDATE, now + ROOT_LIFE)
            .add_extension(x509.BasicConstraints(ca=True, path_length=1), critical=True)
            .add_extension(_key_usage(sign_certificates=True), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .sign(key, hashes.SHA256())
        )
        return cls(_pem(cert), _key_pem(key))

    def issue(self, csr_pem: str, identity: Identity, now: datetime, life: timedelta) -> str:
        """Sign a node's request as `identity`. Raises InvalidArgument when the request is invalid."""
        try:
            request = x509.load_pem_x509_csr(csr_pem.encode())
        except ValueError:
            raise InvalidArgument("the certificate signing request cannot be parsed") from None
        if not request.is_signature_valid:
            raise InvalidArgument("the certificate signing request's signature is not valid")
        public_key = request.public_key()
        if not isinstance(public_key, ec.EllipticCurvePublicKey):
            raise InvalidArgument("the certificate signing request must be for an elliptic-curve key")
        return self._certify(public_key, identity, now - BACKDATE, now + max(life, MIN_NODE_LIFE))

    def extend(self, cert_pem: str, now: datetime) -> str:
        """A temporary certificate with the same key and identity. It is valid now, and whenever the given one is. So it
        never looks newer than that one, and a wrong clock takes nothing away."""
        cert = _read(cert_pem)
        start = min(cert.not_valid_before_utc, now - BACKDATE)
        end = max(cert.not_valid_after_utc, now + TEMPORARY_LIFE)
        return self._certify(cert.public_key(), _identity_of(cert), start, end, TEMPORARY_NAME)

    def _certify(
        self, public_key: CertificatePublicKeyTypes, identity: Identity, start: datetime, end: datetime, *marks: str
    ) -> str:
        root, unit = _read(self.cert), ROLE_UNITS[identity.role]
        organization = x509.NameAttribute(NameOID.ORGANIZATION_NAME, identity.cluster_id)
        organizational_unit = x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit)
        common_name = x509.NameAttribute(NameOID.COMMON_NAME, identity.node_id)
        subject = x509.Name([organization, organizational_unit, common_name])
        usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
        names = x509.SubjectAlternativeName([x509.DNSName(name) for name in (unit, identity.node_id, *marks)])
        cert = (
            _builder(subject, root.subject, public_key, start, min(end, root.not_valid_after_utc))
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(sign_certificates=False), critical=True)
            .add_extension(usage, critical=False)
            .add_extension(names, critical=False)
            .add_extension(_key_identifier(root), critical=False)
            .sign(_load_key(self.key), hashes.SHA256())
        )
        return _pem(cert)

    def cross_sign(self, root_pem: str) -> str:
        """Sign another root's certificate with this root. A node that trusts this root then trusts the other one."""
        root, other = _read(self.cert), _read(root_pem)
        end = min(other.not_valid_after_utc, root.not_valid_after_utc)
        builder = _builder(other.subject, root.subject, other.public_key(), other.not_valid_before_utc, end)
        for extension in other.extensions:
            if extension.oid != ExtensionOID.AUTHORITY_KEY_IDENTIFIER:  # it names the old issuer
                builder = builder.add_extension(extension.value, extension.critical)
        builder = builder.add_extension(_key_identifier(root), critical=False)
        return _pem(builder.sign(_load_key(self.key), hashes.SHA256()))


def _key_identifier(issuer: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    """Identifies the signing key. A cluster's roots may share a name, so OpenSSL needs this to distinguish them."""
    if known := _extension(issuer, x509.SubjectKeyIdentifier):
        return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(known)
    return x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.public_key())  # type: ignore[arg-type]


def certificates_in(pem: str) -> list[str]:
    """The certificates of a bundle, each in normal form. Raises InvalidArgument when it cannot be read or is empty."""
    try:
        found = x509.load_pem_x509_certificates(pem.encode())
    except ValueError:
        raise InvalidArgument("could not parse the desired CA certificate") from None
    return [_pem(cert) for cert in found]


def one_root(pem: str) -> str:
    """The single certificate in the PEM text, in normal form. Raises InvalidArgument if there are several or none, if
    it is not a CA certificate, or if Swarm does not accept its key."""
    found = certificates_in(pem)
    if len(found) != 1:
        raise InvalidArgument("the desired CA certificate cannot contain multiple certificates")
    cert = _read(found[0])
    if not _is_authority(cert):
        raise InvalidArgument("the desired CA certificate does not belong to a certificate authority")
    if not _is_strong(cert.public_key()):
        raise InvalidArgument(
            f"the desired CA certificate must have an RSA key of at least {MIN_RSA_BITS} bits or an ECDSA key on the "
            "curve P-256, P-384 or P-521"
        )
    return found[0]


def _is_authority(cert: x509.Certificate) -> bool:
    constraints = _extension(cert, x509.BasicConstraints)
    return constraints is not None and constraints.ca


def _is_strong(key: object) -> bool:
    if isinstance(key, rsa.RSAPublicKey):
        return key.key_size >= MIN_RSA_BITS
    return isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in CURVES


def is_key_of(key_pem: str, cert_pem: str) -> bool:
    """True when the private key belongs to the (first) certificate."""
    return _load_key(key_pem).public_key() == _read(cert_pem).public_key()


def is_request_of(csr_pem: str, cert_pem: str) -> bool:
    """True when a signing request and a certificate are for the same key."""
    return x509.load_pem_x509_csr(csr_pem.encode()).public_key() == _read(cert_pem).public_key()


def has_name(cert_pem: str, name: str) -> bool:
    """True when the certificate is valid for the DNS name."""
    names = _extension(_read(cert_pem), x509.SubjectAlternativeName)
    return names is not None and name in names.get_values_for_type(x509.DNSName)


def is_temporary(der: bytes) -> bool:
    """True for a certificate from `Authority.extend`."""
    names = _extension(x509.load_der_x509_certificate(der), x509.SubjectAlternativeName)
    return names is not None and TEMPORARY_NAME in names.get_values_for_type(x509.DNSName)


def signature(key_pem: str, data: bytes) -> bytes:
    """Sign data with a node's key."""
    key = _load_key(key_pem)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise InvalidArgument("the node's key is not an elliptic-curve key")
    return key.sign(data, ec.ECDSA(hashes.SHA256()))


def is_signature(cert_pem: str, signed: bytes, data: bytes) -> bool:
    """True when `signed` is the `signature` of the data by the (first) certificate's key."""
    key = _read(cert_pem).public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        return False
    try:
        key.verify(signed, data, ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        return False
    return True


def same_key(cert_pem: str, other_pem: str) -> bool:
    """True when two certificates are for the same key."""
    return _read(cert_pem).public_key() == _read(other_pem).public_key()


def _key_usage(*, sign_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not sign_certificates,
        content_commitment=False,
        key_encipherment=not sign_certificates,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=sign_certificates,
        crl_sign=sign_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def identity_of_der(der: bytes) -> Identity:
    """The node that a node certificate names. Raises InvalidArgument for other certificates."""
    return _identity_of(x509.load_der_x509_certificate(der))


def identity_of_pem(pem: str) -> Identity:
    """Like `identity_of_der`, for PEM text."""
    return _identity_of(_read(pem))


def _identity_of(cert: x509.Certificate) -> Identity:
    def attribute(oid: x509.ObjectIdentifier) -> str:
        values = cert.subject.get_attributes_for_oid(oid)
        return str(values[0].value) if values else ""

    role = _ROLES.get(attribute(NameOID.ORGANIZATIONAL_UNIT_NAME))
    node_id = attribute(NameOID.COMMON_NAME)
    if role is None or not node_id:
        raise InvalidArgument("the certificate does not belong to a cluster node")
    return Identity(node_id, role, attribute(NameOID.ORGANIZATION_NAME))


def issued_at(der: bytes) -> datetime:
    """When a node certificate was issued."""
    return x509.load_der_x509_certificate(der).not_valid_before_utc + BACKDATE


def issuer_info(cert_pem: str) -> tuple[bytes, bytes]:
    """DER of the subject and of the public key of a (root) certificate, as /swarm's TLSInfo shows them."""
    cert = _read(cert_pem)
    key = cert.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return cert.subject.public_bytes(), key


def issuer_of(chain_pem: str, bundle_pem: str) -> tuple[bytes, bytes] | None:
    """`issuer_info` of the certificate that signed the first one of the chain: a root of the bundle or a link in the
    chain. None when there is none."""
    candidates = [*certificates_in(bundle_pem), *certificates_in(chain_pem)[1:]]
    return next((issuer_info(candidate) for candidate in candidates if signed_by(chain_pem, candidate)), None)


def trusted(chain_pem: str, bundle_pem: str) -> bool:
    """True when a chain of certificates leads to a root of the bundle. Does not check times."""
    links = certificates_in(chain_pem)
    for number, link in enumerate(links):
        if any(signed_by(link, root) for root in certificates_in(bundle_pem)):
            return True
        issuer = links[number + 1] if number + 1 < len(links) else ""
        if not (issuer and _is_authority(_read(issuer)) and signed_by(link, issuer)):
            return False
    return False


def signed_by(cert_pem: str, root_pem: str) -> bool:
    """True when the root's key signed the certificate."""
    try:
        _read(cert_pem).verify_directly_issued_by(_read(root_pem))
    except (InvalidSignature, ValueError, TypeError):
        return False
    return True


def is_valid(cert_pem: str, now: datetime) -> bool:
    """True when `now` lies within the certificate's life."""
    start, end = validity(cert_pem)
    return start <= now < end


def validity(cert_pem: str) -> tuple[datetime, datetime]:
    """(not before, not after) of a certificate, UTC."""
    cert = _read(cert_pem)
    return cert.not_valid_before_utc, cert.not_valid_after_utc
