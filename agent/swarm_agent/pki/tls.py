"""TLS contexts of the management plane: mutual TLS with the cluster's root.

Certificates name a node and its role, not its host name or address, which may change. So the server reads the client's
identity from the certificate, and clients expect the DNS name that every manager's certificate has (`of_managers`).

OpenSSL reads certificate and key from files. They are passed in memory (memfd), because a locked key must not be on
disk unencrypted."""

from __future__ import annotations

import os
import ssl
from asyncio import sslproto
from dataclasses import replace

from swarm_client.memory_files import create_memory_file

from .authority import ROLE_UNITS
from .files import NodeCertificate

# asyncio reserves 256 KiB for each TLS connection, and a leader has one to every node. A TLS record holds 16 KiB.
sslproto.SSLProtocol.max_size = 32 * 1024


def _base(protocol: int, verify: ssl.VerifyMode) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    context.check_hostname = False
    context.verify_mode = verify
    return context


def server_context(certificate: NodeCertificate) -> ssl.SSLContext:
    """A manager's server context. A client certificate is optional, for joining nodes, but must be from this cluster.

    Clients cannot resume a session, because OpenSSL would not check its certificate again. The certificate may have
    expired, or its root may have been replaced. Only TLS 1.3 lets the server alone prevent resumption."""
    context = _base(ssl.PROTOCOL_TLS_SERVER, ssl.CERT_OPTIONAL)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.num_tickets = 0
    _load(context, certificate)
    return context


def client_context(certificate: NodeCertificate) -> ssl.SSLContext:
    """The context for a member's connections to managers."""
    context = _base(ssl.PROTOCOL_TLS_CLIENT, ssl.CERT_REQUIRED)
    _load(context, certificate)
    return context


MANAGER_NAME = ROLE_UNITS["manager"]
"""The DNS name that every manager's certificate has, and no worker's."""


def of_managers(context: ssl.SSLContext) -> ssl.SSLContext:
    """Make the context verify `server_hostname=MANAGER_NAME`. This rejects a worker that poses as a manager to get
    tokens and secrets, although its certificate has the same root."""
    context.check_hostname = True
    return context


def first_contact_context() -> ssl.SSLContext:
    """The context for fetching the root by its digest. Nothing is verified yet, so nothing secret may be sent."""
    return _base(ssl.PROTOCOL_TLS_CLIENT, ssl.CERT_NONE)


def root_only_context(root_pem: str) -> ssl.SSLContext:
    """The context for requesting a first certificate. It verifies the manager against the root."""
    context = _base(ssl.PROTOCOL_TLS_CLIENT, ssl.CERT_REQUIRED)
    context.load_verify_locations(cadata=root_pem)
    return context


def external_context(certificate: NodeCertificate, root_pem: str) -> ssl.SSLContext:
    """The context for a root's external authority. It verifies the host name and that the root issued the certificate.

    No other root is loaded: several may have the same name, and the server's certificate may not say which key signed
    it."""
    context = client_context(replace(certificate, root=root_pem))
    context.check_hostname = True
    return context


def _load(context: ssl.SSLContext, certificate: NodeCertificate) -> None:
    descriptor = create_memory_file("node-certificate")
    try:
        os.write(descriptor, certificate.cert.encode() + b"\n" + certificate.key.encode())
        context.load_cert_chain(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)
    context.load_verify_locations(cadata=certificate.root)
