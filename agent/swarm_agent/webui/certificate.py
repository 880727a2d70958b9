"""TLS for the web page: the operator's certificate, or a generated one.

A generated certificate is self-signed. Browsers warn about it, and the operator verifies its fingerprint once.
"""

from __future__ import annotations

import datetime
import hashlib
import os
import socket
import ssl
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from swarm_agent.pki.files import write_private

OPERATORS = (Path("/etc/swarm-agent/page.crt"), Path("/etc/swarm-agent/page.key"))
LIFE = datetime.timedelta(days=820)  # browsers refuse certificates that live longer
RENEW = datetime.timedelta(days=60)


def context(cert: Path, key: Path) -> ssl.SSLContext:
    """Create a server context from these files. Raises OSError, including ssl.SSLError for invalid content."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.minimum_version = ssl.TLSVersion.TLSv1_2
    made.load_cert_chain(cert, key)
    return made


def files() -> tuple[Path, Path]:
    """The operator's certificate and key on this host, or else generated ones. Raises OSError.

    Generated files are replaced when the certificate expires soon, or is not valid yet.
    """
    if all(file.exists() for file in OPERATORS):
        return OPERATORS
    folder = Path(os.environ.get("STATE_DIRECTORY", "/var/lib/swarm-agent/page"))  # systemd sets this variable
    cert, key = folder / "page.crt", folder / "page.key"
    now = datetime.datetime.now(datetime.UTC)
    old = x509.load_pem_x509_certificate(cert.read_bytes()) if cert.exists() else None
    if old is None or not old.not_valid_before_utc <= now <= old.not_valid_after_utc - RENEW:
        _generate(cert, key, now)
    return cert, key


def _generate(cert: Path, key: Path, now: datetime.datetime) -> None:
    private = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, socket.gethostname()[:64])])
    made = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(private.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(hours=1))
        .not_valid_after(now + LIFE)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(socket.gethostname())]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(private, hashes.SHA256())
    )
    form = serialization.PrivateFormat.PKCS8
    pem = private.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())
    write_private(key, pem)
    write_private(cert, made.public_bytes(serialization.Encoding.PEM))


def fingerprint(cert: Path) -> str:
    """SHA-256 as browsers show it."""
    der = ssl.PEM_cert_to_DER_cert(cert.read_text())
    return hashlib.sha256(der).digest().hex(":").upper()
