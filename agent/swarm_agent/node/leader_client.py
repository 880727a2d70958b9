"""A member's requests to the leader's management plane, with its certificate."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

import msgspec

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.management import CertificateAnswer, RenewalRequest
from swarm_agent.pki import authority
from swarm_agent.pki.files import NodeCertificate

from .certificates import CertificateHolder
from .management_client import ask_leader

LEADER_TIMEOUT = 10.0  # seconds to find a leader: enough for several elections


class LeaderClient:
    """`managers` and `reach`: see `ask_leader`."""

    def __init__(
        self, holder: CertificateHolder, managers: Callable[[], Iterable[str]], reach: Callable[[str], str] = str
    ) -> None:
        self._holder = holder
        self._managers = managers
        self._reach = reach

    async def post(self, path: str, body: bytes, patience: float = LEADER_TIMEOUT) -> bytes:
        """POST to the leader; returns the answer's body. Raises what `ask_leader` raises."""
        _, answer = await ask_leader(self._managers, path, self._holder.client_context, body, patience, self._reach)
        return answer

    async def renew(self) -> NodeCertificate:
        """Request a certificate for a new key, with this node's current role."""
        key = await asyncio.to_thread(authority.new_key)
        request = RenewalRequest(csr=authority.new_signing_request(key))
        answer = msgspec.json.decode(await self.post("/v1/renew", msgspec.json.encode(request)), type=CertificateAnswer)
        root = self._holder.present.root
        if not authority.trusted(answer.certificate, root):
            raise ClusterError("the manager sent a certificate that is not signed by a trusted root")
        return NodeCertificate(root, answer.certificate, key)
