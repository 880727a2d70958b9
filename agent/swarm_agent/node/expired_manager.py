"""Keeps former managers from renewing each other's expired certificates.

After --force-new-cluster, two of them still are a quorum of the old log. They can elect each other with temporary
certificates (identity/expiry.py). So such a manager runs no control loop, and signs nothing, once a working cluster
has refused it.
"""

from __future__ import annotations

from swarm_agent.identity.certificates import CertificateStore
from swarm_agent.model.errors import ClusterError, Forbidden
from swarm_agent.rpc.management_client import RemoteError, call


def cannot_ask(certificates: CertificateStore) -> bool:
    """Whether other managers would not even answer this one."""
    return (certificates.expired and certificates.temporary is None) or certificates.stored.identity.role != "manager"


class Refusals:
    """The managers that have refused this one's temporary certificate. A refusal holds until the same manager accepts
    the certificate. Silence does not end it, because the manager may only be restarting."""

    def __init__(self, certificates: CertificateStore) -> None:
        self._certificates = certificates
        self._addresses: set[str] = set()

    async def forbids_leading(self, address: str, seconds: float, *, has_leader: bool) -> bool:
        """Return whether the manager at the address keeps this one waiting. It is asked only while it `has_leader`."""
        if self._certificates.temporary is None:
            return False
        if not has_leader:
            return address in self._addresses
        try:  # without a member's id, the request ends after the check of the certificate
            await call("GET", address, "/v1/raft", self._certificates.client_context(), connect_timeout=seconds)
        except RemoteError as error:
            if error.status == Forbidden.status:
                self._addresses.add(address)
                return True
        except ClusterError:
            return True  # the next round decides
        self._addresses.discard(address)
        return False
