"""Root rotation: which root an update requests, and how the cluster changes to it. OpenSSL checks the certificates."""

import asyncio
import datetime
import random

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from msgspec.structs import replace

from swarm_agent.manager.control import roots
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Cluster, JoinTokens, Node, NodeDescription, NodeTLSInfo
from swarm_agent.model.specs import CAConfig, ExternalCA, SwarmSpec
from swarm_agent.pki import authority, tls
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.pki.tokens import new_token, parse_token, root_digest
from swarm_agent.rpc.server import signing

NOW = datetime.datetime.now(datetime.UTC)
YEAR = datetime.timedelta(days=366)
IDENTITY = Identity("n", "worker", "c")


def cluster_of(root: Authority) -> Cluster:
    rng = random.Random(1)
    return Cluster(
        id="c",
        spec=SwarmSpec(ca_config=CAConfig(node_cert_expiry=90 * 86400 * 10**9)),
        ca_cert=root.cert,
        ca_key=root.key,
        tls_info=roots.tls_info(root.cert, root.cert),
        join_tokens=JoinTokens(worker=new_token(root.cert, rng), manager=new_token(root.cert, rng)),
    )


def brought(root: Authority, **more) -> CAConfig:
    return CAConfig(signing_ca_cert=root.cert, signing_ca_key=root.key, **more)


@pytest.fixture(scope="module")
def old() -> Authority:
    return Authority.create(NOW)


@pytest.fixture(scope="module")
def new() -> Authority:
    return Authority.create(NOW)


def reporting(issuer: str) -> Node:
    return Node(id="n", description=NodeDescription(tls_info=NodeTLSInfo(cert_issuer_public_key=issuer)))


def test_an_update_without_ca_changes_keeps_the_root(old):
    cluster = cluster_of(old)
    assert roots.with_root_of(cluster, cluster.spec.ca_config, NOW) is cluster


def test_force_rotate_starts_a_rotation_and_keeps_the_tokens_for_now(old):
    before = cluster_of(old)
    during = roots.with_root_of(before, CAConfig(force_rotate=1), NOW)
    assert during.root_rotation_in_progress
    assert (during.ca_cert, during.join_tokens) == (before.ca_cert, before.join_tokens)
    assert during.tls_info.trust_root == before.ca_cert
    assert during.tls_info.cert_issuer_public_key != before.tls_info.cert_issuer_public_key
    assert authority.signed_by(during.cross_signed, old.cert)


def test_a_rotation_ends_when_every_node_reports_the_new_issuer(old, new):
    during = roots.with_root_of(cluster_of(old), brought(new), NOW)
    ours = reporting(during.tls_info.cert_issuer_public_key)
    late = reporting(roots.tls_info(old.cert, old.cert).cert_issuer_public_key)
    assert not roots.is_complete(during, [ours, late])
    assert roots.is_complete(during, [ours])
    after = roots.completed(during, random.Random(2))
    assert (after.ca_cert, after.ca_key, after.next_ca_key, after.cross_signed) == (new.cert, new.key, "", "")
    assert not after.root_rotation_in_progress and after.tls_info.trust_root == new.cert
    assert not roots.is_complete(after, [ours])
    assert parse_token(after.join_tokens.worker) == root_digest(new.cert)
    assert after.join_tokens.worker.rpartition("-")[2] != during.join_tokens.worker.rpartition("-")[2]


def test_providing_the_current_root_cancels_a_rotation(old, new):
    during = roots.with_root_of(cluster_of(old), brought(new), NOW)
    assert roots.with_root_of(during, brought(old), NOW) == cluster_of(old)


@pytest.mark.parametrize("who", ["old", "new", "both"])
async def test_during_a_rotation_all_nodes_trust_each_other(old, new, who):
    """A node with a new certificate connects over TLS with nodes that trust the old root, the new one, or both."""
    during = roots.with_root_of(cluster_of(old), brought(new), NOW)
    key = authority.new_key()
    cert = await signing.sign(during, authority.new_signing_request(key), IDENTITY, tls.root_only_context)
    bundle = {"old": old.cert, "new": new.cert, "both": during.trust_bundle}[who]
    assert authority.trusted(cert, bundle)
    assert authority.issuer_of(cert, bundle) == authority.issuer_info(new.cert)
    server = tls.server_context(NodeCertificate(during.trust_bundle, cert, key))
    assert await _meet(server, tls.client_context(_member(old if who == "old" else new, bundle)))
    assert await _meet(
        tls.server_context(_member(old if who == "old" else new, bundle)),
        tls.client_context(NodeCertificate(during.trust_bundle, cert, key)),
    )


async def test_after_a_rotation_certificates_of_the_old_root_are_refused(old, new):
    server = tls.server_context(_member(new, new.cert))
    assert not await _meet(server, tls.client_context(_member(old, old.cert + new.cert)))


def _member(root: Authority, bundle: str) -> NodeCertificate:
    key = authority.new_key()
    cert = root.issue(authority.new_signing_request(key), IDENTITY, NOW, YEAR)
    return NodeCertificate(bundle, cert, key)


async def _meet(server, client) -> bool:
    """Whether both sides accept each other, and data passes."""

    async def serve(reader, writer):
        try:
            writer.write(await reader.readexactly(2))
            await writer.drain()
        except (OSError, asyncio.IncompleteReadError):
            pass
        finally:
            writer.close()

    listener = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=server)
    async with listener:
        port = listener.sockets[0].getsockname()[1]
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=client)
            writer.write(b"hi")
            answer = await reader.read(2)
            writer.close()
        except OSError:
            return False
    return answer == b"hi"


def company_root(key) -> Authority:
    """A root with the given key, which may be of another type than the keys that the cluster generates."""
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "Company Root")])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, NOW, NOW + 2 * YEAR)
    cert = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True).sign(
        key, None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    )
    pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return Authority(cert.public_bytes(serialization.Encoding.PEM).decode(), pem.decode())


@pytest.mark.parametrize(
    "key",
    [
        pytest.param(lambda: rsa.generate_private_key(65537, 2048), id="RSA with 2048 bits"),
        pytest.param(lambda: ec.generate_private_key(ec.SECP521R1()), id="P-521"),
    ],
)
async def test_a_company_root_signs_node_certificates_and_can_be_replaced_later(old, key):
    company = company_root(key())
    during = roots.with_root_of(cluster_of(old), brought(company), NOW)
    key = authority.new_key()
    cert = await signing.sign(during, authority.new_signing_request(key), IDENTITY, tls.root_only_context)
    assert authority.issuer_of(cert, company.cert) == authority.issuer_info(company.cert)
    server = tls.server_context(NodeCertificate(during.trust_bundle, cert, key))
    for trusted in (company, old):
        assert await _meet(server, tls.client_context(_member(trusted, trusted.cert)))
    after = roots.completed(during, random.Random(2))
    assert roots.with_root_of(after, brought(old), NOW).root_rotation_in_progress


@pytest.mark.parametrize(
    "key",
    [
        pytest.param(lambda: rsa.generate_private_key(65537, 1024), id="RSA with 1024 bits"),
        pytest.param(lambda: ec.generate_private_key(ec.SECP224R1()), id="P-224"),
        pytest.param(ed25519.Ed25519PrivateKey.generate, id="Ed25519"),
    ],
)
def test_roots_with_weak_or_unusual_keys_are_refused(old, key):
    with pytest.raises(InvalidArgument, match=r"RSA .*2048 .*ECDSA"):
        roots.with_root_of(cluster_of(old), brought(company_root(key())), NOW)


def expiring(days: int) -> Authority:
    return Authority.create(NOW + datetime.timedelta(days=days - 20 * 365))


@pytest.mark.parametrize(
    ("config", "text"),
    [
        (lambda old, new: CAConfig(signing_ca_key=new.key), "the signing CA cert must also be provided"),
        (lambda old, new: CAConfig(signing_ca_cert=new.cert), "at least one valid, reachable external CA"),
        (lambda old, new: CAConfig(signing_ca_cert="x", signing_ca_key=new.key), "could not parse"),
        (lambda old, new: CAConfig(signing_ca_cert=new.cert, signing_ca_key="x"), r"CA key .*PEM"),
        (lambda old, new: CAConfig(signing_ca_cert=new.cert, signing_ca_key=old.key), "does not match"),
        (lambda old, new: CAConfig(signing_ca_cert=new.cert + old.cert, signing_ca_key=new.key), "multiple"),
        (lambda old, new: CAConfig(signing_ca_cert=_member(new, "").cert, signing_ca_key=new.key), "belong to a cert"),
        (lambda old, new: brought(expiring(364)), "expires too soon"),
        (lambda old, new: CAConfig(signing_ca_cert=old.cross_sign(old.cert), signing_ca_key=old.key), "identical key"),
    ],
)
def test_roots_that_are_refused(old, new, config, text):
    with pytest.raises(InvalidArgument, match=text):
        roots.with_root_of(cluster_of(old), config(old, new), NOW)


def test_a_root_that_is_valid_for_another_year_is_accepted(old):
    assert roots.with_root_of(cluster_of(old), brought(expiring(366)), NOW).root_rotation_in_progress


def test_rotating_away_from_an_external_root_needs_its_key_first(old, new):
    keyless = replace(cluster_of(old), ca_key="")
    elsewhere = CAConfig(
        signing_ca_cert=new.cert, external_cas=[ExternalCA(protocol="cfssl", url="https://new", ca_cert=new.cert)]
    )
    with pytest.raises(InvalidArgument, match="from one external CA to a different external CA is not supported"):
        roots.with_root_of(keyless, elsewhere, NOW)
    with pytest.raises(InvalidArgument, match="cross-sign"):
        roots.with_root_of(keyless, brought(new), NOW)
    with_key = roots.with_root_of(keyless, brought(old), NOW)
    assert roots.with_root_of(with_key, brought(new), NOW).root_rotation_in_progress


def test_external_authorities_are_used_only_for_their_own_root(old, new):
    config = CAConfig(
        external_cas=[
            ExternalCA(protocol="cfssl", url="https://for-old"),
            ExternalCA(protocol="cfssl", url="https://for-new", ca_cert=new.cert),
        ]
    )
    assert roots.external_urls(config, old.cert, old.cert) == ["https://for-old"]
    assert roots.external_urls(config, new.cert, old.cert) == ["https://for-new"]
    during = roots.with_root_of(cluster_of(old), replace(config, signing_ca_cert=new.cert), NOW)
    assert (during.next_ca_cert, during.next_ca_key) == (new.cert, "")


def test_an_update_reports_its_new_dependency_on_external_authorities(old, new):
    def outside(url: str, root: str = "") -> CAConfig:
        return CAConfig(external_cas=[ExternalCA(protocol="cfssl", url=url, ca_cert=root)])

    def needed(cluster: Cluster, ca: CAConfig) -> roots.ExternalCADependency | None:
        return roots.new_ca_dependency(cluster, ca, NOW)

    cluster = cluster_of(old)
    desired = replace(outside("https://new", new.cert), signing_ca_cert=new.cert)
    assert needed(cluster, desired) == roots.ExternalCADependency(new.cert, ["https://new"], "desired")
    assert needed(cluster, replace(desired, signing_ca_key=new.key)) is None
    assert needed(cluster, outside("https://old")) is None, "the cluster signs itself"

    keyless = replace(cluster, ca_key="", spec=SwarmSpec(ca_config=outside("https://old")))
    assert needed(keyless, outside("https://old")) is None, "nothing new"
    assert needed(keyless, outside("https://other")) == roots.ExternalCADependency(
        old.cert, ["https://other"], "current"
    )
    assert needed(keyless, brought(old)) is None
    during = replace(keyless, next_ca_cert=new.cert)
    assert needed(during, outside("https://x", new.cert)) == roots.ExternalCADependency(new.cert, ["https://x"], "next")


def test_the_only_external_authority_cannot_be_removed(old):
    config = CAConfig(external_cas=[ExternalCA(protocol="cfssl", url="https://ca")])
    alone = replace(cluster_of(old), ca_key="", spec=SwarmSpec(ca_config=config))
    assert roots.with_root_of(alone, config, NOW) is alone
    with pytest.raises(InvalidArgument, match="at least one valid, reachable external CA"):
        roots.with_root_of(alone, CAConfig(), NOW)


def nameless(root: Authority, csr: str) -> str:
    """A certificate from an authority that copies the subject but omits the host names."""
    cert = x509.load_pem_x509_certificate(root.issue(csr, IDENTITY, NOW, YEAR).encode())
    issuer = serialization.load_pem_private_key(root.key.encode(), None)
    builder = x509.CertificateBuilder(
        cert.issuer,
        cert.subject,
        cert.public_key(),
        cert.serial_number,
        cert.not_valid_before_utc,
        cert.not_valid_after_utc,
    )
    return builder.sign(issuer, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


def test_certificates_from_an_external_authority_are_checked(old, new):
    key = authority.new_key()
    csr = authority.new_signing_request(key)
    good = new.issue(csr, IDENTITY, NOW, YEAR)
    assert signing.check_external(good, new.cert, csr, IDENTITY) == good
    for bad, text in [
        (new.issue(csr, replace_role(IDENTITY, "manager"), NOW, YEAR), "signed names"),
        (old.issue(csr, IDENTITY, NOW, YEAR), "cluster's root"),
        (_member(new, "").cert, r"key .*not requested"),
        ("nonsense", "cannot be used"),
        (nameless(new, csr), "host name swarm-"),
    ]:
        with pytest.raises(signing.SigningFailed, match=text):
            signing.check_external(bad, new.cert, csr, IDENTITY)


def replace_role(identity: Identity, role: str) -> Identity:
    return Identity(identity.node_id, role, identity.cluster_id)
