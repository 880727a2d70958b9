"""Gets a certificate for a joining node from a token and a manager's address. Calls /v1/root and /v1/certificate.

The token's digest verifies the root, and the root verifies the manager. Only then is the token's secret sent. This
module writes nothing, so a failed join leaves no trace.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass

import msgspec

from swarm_agent.model.errors import BadRequest, message_of
from swarm_agent.model.management import CertificateAnswer, CertificateRequest
from swarm_agent.model.session import ManagerPeer
from swarm_agent.pki import authority, tls
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.pki.tokens import parse_token, root_digest

from .addresses import Resolved
from .management_client import ConnectTimeout, RemoteError, Unreachable, ask_leader, call
from .state import SavedState, state_at

CONNECT_TIMEOUT = 10.0  # seconds; a firewall that drops packets must not keep the user waiting for minutes
LEADER_TIMEOUT = 60.0  # seconds for the managers to elect a leader: one that has just joined may be slow
RETRY = 1.0  # seconds between requests to a manager that does not answer

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Admission:
    """The identity and certificate of a new member."""

    node_id: str
    cluster_id: str
    role: str
    manager: str  # host:port of the manager that admitted us
    certificate: NodeCertificate

    def state_at(self, where: Resolved) -> SavedState:
        """The saved state of the new member."""
        return state_at(where, self.node_id, self.cluster_id, self.role, [ManagerPeer("", self.manager)])


async def request_admission(remote: str, token: str, availability: str, hostname: str) -> Admission:
    """Join the cluster of `token` through the manager at `remote` (host:port). Retries forever while nothing answers.

    Raises Unavailable when the connection is refused or breaks, BadRequest when the manager's root is not the token's,
    RemoteError when the manager refuses, or when the managers have no leader for LEADER_TIMEOUT seconds.
    """
    root = await _fetch_root(remote, parse_token(token))
    key = await asyncio.to_thread(authority.new_key)
    csr = authority.new_signing_request(key)
    request = CertificateRequest(token=token.strip(), csr=csr, availability=availability, hostname=hostname)
    context = tls.of_managers(tls.root_only_context(root))
    # This call fails at once if the host has no manager's certificate. `ask_leader` would retry for a minute.
    await call("GET", remote, "/v1/root", context, connect_timeout=CONNECT_TIMEOUT)
    body = msgspec.json.encode(request)
    leader, text = await ask_leader(lambda: [remote], "/v1/certificate", lambda: context, body, LEADER_TIMEOUT)
    answer = msgspec.json.decode(text, type=CertificateAnswer)
    if not authority.trusted(answer.certificate, root):
        raise BadRequest(f"the manager at {leader} sent a certificate that its own root did not sign")
    certificate = NodeCertificate(root, answer.certificate, key)
    return Admission(answer.node_id, answer.cluster_id, answer.role, leader, certificate)


async def _fetch_root(remote: str, digest: bytes) -> str:
    status, text = await _ask_for_root(remote)
    if status != 200:
        raise RemoteError(status, message_of(text))
    root = text.decode("ascii", "replace")
    if root_digest(root) != digest:
        raise BadRequest(f"remote CA does not match fingerprint. Expected: {digest.hex()}")
    return root


async def _ask_for_root(remote: str) -> tuple[int, bytes]:
    """Fetch the root, retrying while the manager does not answer. It may be starting, so a refused connection after
    that is retried too."""
    was_silent = False
    while True:
        try:
            context = tls.first_contact_context()
            return await call("GET", remote, "/v1/root", context, connect_timeout=CONNECT_TIMEOUT)
        except Unreachable as error:
            if not was_silent and not isinstance(error, ConnectTimeout):
                raise
            if not was_silent:
                log.info("the manager at %s does not answer; retrying: %s", remote, error)
            was_silent = True
        await asyncio.sleep(RETRY)
