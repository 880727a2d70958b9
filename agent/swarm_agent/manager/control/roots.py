"""Root certificate rotation: which root an update requests, and the steps to switch to it. Pure.

    stable ──a new root is requested──▶ changing ──every node has a certificate from the next root──▶ stable

During a rotation, nodes trust both roots and the next root signs new certificates. Each comes with the next root's
certificate, cross-signed by the current root, so a node that knows only one root still trusts all other nodes. Join
tokens refer to the current root until the rotation ends.
"""

from __future__ import annotations

import base64
import datetime
import random
from collections.abc import Iterable
from dataclasses import dataclass

from msgspec.structs import replace

from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Cluster, JoinTokens, Node, NodeTLSInfo
from swarm_agent.model.specs import CAConfig
from swarm_agent.pki import authority
from swarm_agent.pki.authority import Authority
from swarm_agent.pki.tokens import new_token

MIN_ROOT_LIFE = datetime.timedelta(days=365)


def checked_root(ca: CAConfig, now: datetime.datetime) -> Authority | None:
    """Validate and return the root in the config, or None. Its key may be empty. Raises InvalidArgument."""
    if not ca.signing_ca_cert.strip():
        if ca.signing_ca_key.strip():
            raise InvalidArgument("if a signing CA key is provided, the signing CA cert must also be provided")
        return None
    if ca.signing_ca_key.strip():
        root = Authority.load(ca.signing_ca_cert, ca.signing_ca_key)
    else:
        root = Authority(authority.one_root(ca.signing_ca_cert), "")
    start, end = authority.validity(root.cert)
    if end < now + MIN_ROOT_LIFE:
        raise InvalidArgument("CA certificate expires too soon")
    if start > now:
        raise InvalidArgument("CA certificate is not valid yet")
    if not root.key and not external_urls(ca, root.cert, ""):
        raise no_external("desired")
    return root


def no_external(which: str) -> InvalidArgument:
    """The error for a root that no external CA signs for. `which` is "current", "next" or "desired"."""
    return InvalidArgument(
        f"there must be at least one valid, reachable external CA corresponding to the {which} CA certificate"
    )


@dataclass(frozen=True, slots=True)
class ExternalCADependency:
    """A root that only external CAs can sign for: its certificate, their URLs, and its role (see `no_external`)."""

    root: str
    urls: list[str]
    which: str


def new_ca_dependency(cluster: Cluster, ca: CAConfig, now: datetime.datetime) -> ExternalCADependency | None:
    """The external CAs that an update makes the cluster depend on; one should respond before it is applied. None if
    there is no new dependency, so tokens can be rotated while the external CA is down. Raises InvalidArgument."""
    desired = checked_root(ca, now)
    if desired is not None:
        return (
            None if desired.key else ExternalCADependency(desired.cert, external_urls(ca, desired.cert, ""), "desired")
        )
    (root, key), before = cluster.wanted_root, cluster.spec.ca_config
    if key or ca.force_rotate != before.force_rotate or ca.external_cas == before.external_cas:
        return None
    return ExternalCADependency(root, external_urls(ca, root, cluster.ca_cert), _which(cluster))


def _which(cluster: Cluster) -> str:
    return "next" if cluster.next_ca_cert else "current"


def external_urls(ca: CAConfig, root: str, present: str) -> list[str]:
    """URLs of the external CAs that sign for `root`. One without a CA certificate is assumed to sign for `present`.
    Raises InvalidArgument if a root certificate cannot be parsed."""
    return [
        external.url
        for external in ca.external_cas
        if (authority.one_root(external.ca_cert) if external.ca_cert.strip() else present) == root
    ]


def public_ca(ca: CAConfig) -> CAConfig:
    """The config in its stored form, without the signing certificate and key. Otherwise a client that reads the spec
    and writes it back would request a root without its key."""
    return replace(ca, signing_ca_cert="", signing_ca_key="")


def with_root_of(cluster: Cluster, ca: CAConfig, now: datetime.datetime) -> Cluster:
    """Start a rotation to the root that an update requests: the supplied one, or a new one if ForceRotate changed.
    Raises InvalidArgument."""
    root = checked_root(ca, now)
    if root is None:
        if ca.force_rotate == cluster.spec.ca_config.force_rotate:
            _check_signer(cluster, ca)
            return cluster
        root = Authority.create(now)
    if root.cert == cluster.ca_cert:
        # Cancel any rotation. Nodes that have already switched return to the current root.
        return _with_derived_fields(replace(cluster, ca_key=root.key, next_ca_cert="", next_ca_key="", cross_signed=""))
    if root.cert == cluster.next_ca_cert:
        return replace(cluster, next_ca_key=root.key)
    if authority.same_key(root.cert, cluster.ca_cert):
        raise InvalidArgument("Cannot update to a cert with an identical key")
    if not cluster.ca_key:
        if not root.key:
            raise InvalidArgument("rotating from one external CA to a different external CA is not supported")
        raise InvalidArgument(
            "cannot cross-sign the new CA certificate, because the cluster does not have the current CA's key; "
            "provide the current certificate with its key first"
        )
    cross_signed = Authority(cluster.ca_cert, cluster.ca_key).cross_sign(root.cert)
    rotating = replace(cluster, next_ca_cert=root.cert, next_ca_key=root.key, cross_signed=cross_signed)
    return _with_derived_fields(rotating)


def _check_signer(cluster: Cluster, ca: CAConfig) -> None:
    """Refuse an update that removes the last external CA for a root whose key the cluster lacks."""
    root, key = cluster.wanted_root
    if cluster.spec.ca_config.external_cas and not key and not external_urls(ca, root, cluster.ca_cert):
        raise no_external(_which(cluster))


def is_complete(cluster: Cluster, nodes: Iterable[Node]) -> bool:
    """True when every node has reported a certificate issued by the next root."""
    wanted = cluster.tls_info.cert_issuer_public_key
    issuers = (node.description.tls_info.cert_issuer_public_key for node in nodes)
    return bool(cluster.next_ca_cert) and all(issuer == wanted for issuer in issuers)


def completed(cluster: Cluster, rng: random.Random) -> Cluster:
    """Finish the rotation: make the next root the only one, and issue new join tokens for it."""
    cert, key = cluster.wanted_root
    tokens = JoinTokens(worker=new_token(cert, rng), manager=new_token(cert, rng))
    cluster = replace(cluster, ca_cert=cert, ca_key=key, next_ca_cert="", next_ca_key="", cross_signed="")
    return _with_derived_fields(replace(cluster, join_tokens=tokens))


def tls_info(trusted: str, wanted: str) -> NodeTLSInfo:
    """The TLS info for GET /swarm: the trusted root and the issuer."""
    subject, key = authority.issuer_info(wanted)
    issuer_subject = base64.b64encode(subject).decode()
    issuer_key = base64.b64encode(key).decode()
    return NodeTLSInfo(trust_root=trusted, cert_issuer_subject=issuer_subject, cert_issuer_public_key=issuer_key)


def _with_derived_fields(cluster: Cluster) -> Cluster:
    info = tls_info(cluster.ca_cert, cluster.wanted_root[0])
    return replace(cluster, root_rotation_in_progress=bool(cluster.next_ca_cert), tls_info=info)
