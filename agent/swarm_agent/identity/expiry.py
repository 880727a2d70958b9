"""Brings a manager back whose certificate is not valid, as after months without power.

A renewal needs a leader, and an election needs valid certificates. But each manager has the root's key in its store. So
it signs itself a temporary certificate, which serves until the leader has issued a regular one.

The manager's store may be outdated and its clock may be wrong. So the temporary certificate is never written to disk,
and other managers accept it only from a node that they list as a manager (rpc/server/peers.py).

Other nodes need a join token (rpc/server/readmission.py).
"""

from __future__ import annotations

import asyncio
import datetime
import logging
from collections.abc import Callable
from dataclasses import replace

from swarm_agent.model.errors import CERTIFICATES_EXPIRED
from swarm_agent.model.objects import Cluster
from swarm_agent.pki import authority
from swarm_agent.pki.authority import Authority
from swarm_agent.pki.files import NodeCertificate
from swarm_client.rules.remedies import DISASTERS_PAGE

from .certificates import CertificateStore

log = logging.getLogger(__name__)

CHECK_INTERVAL = 10.0  # seconds; the clock may be set, or the host may wake from a suspend
STORE_INTERVAL = 0.5  # seconds between checks while a manager needs the root from its store


def signer_of(cluster: Cluster, now: datetime.datetime) -> tuple[Authority, str] | None:
    """A root that can sign now, and the link (PEM) that its certificates need. During a rotation the next root comes
    first, because the other managers may have completed the rotation."""
    following = Authority(cluster.next_ca_cert, cluster.next_ca_key)
    present = Authority(cluster.ca_cert, cluster.ca_key)
    for root, link in ((following, cluster.cross_signed), (present, "")):
        if root.key and authority.is_valid(root.cert, now):
            return root, link
    return None


class ExpiryWatch:
    """`is_manager()`: whether the manager role runs. `cluster()`: the cluster in its store, once it has read that."""

    def __init__(
        self, certificates: CertificateStore, is_manager: Callable[[], bool], cluster: Callable[[], Cluster | None]
    ) -> None:
        self._certificates = certificates
        self._is_manager = is_manager
        self._cluster = cluster
        self.settled = asyncio.Event()  # set once the certificate is valid, or only an operator can replace it
        self._logged = ""  # the certificate whose expiry is in the log
        self._used: tuple[Authority, str] | None = None  # the signer of the temporary certificate

    @property
    def can_sign(self) -> bool:
        """Whether this node can sign itself a certificate that is valid now."""
        return self._signer() is not None

    @property
    def problem(self) -> str:
        """That the certificate has expired, and what to do; empty if it has not."""
        if not self._certificates.expired:
            return ""
        stored, now = self._certificates.stored, _now()
        return (
            f"{CERTIFICATES_EXPIRED} This node's certificate expired on {stored.valid_until:%Y-%m-%d %H:%M} "
            f"UTC, and its clock says {now:%Y-%m-%d %H:%M} UTC. If that is wrong, correct the clock. "
            f"{self._remedy(stored, now)} See {DISASTERS_PAGE}"
        )

    def _remedy(self, stored: NodeCertificate, now: datetime.datetime) -> str:
        if not any(authority.is_valid(root, now) for root in authority.certificates_in(stored.root)):
            return "The cluster's root certificate has expired too, so no node can get a new one."
        if not self._is_manager():
            return "Otherwise run `swarm init` or site.yml. The node keeps its id and its volumes."
        if self._cluster() is not None and not self.can_sign:
            return (
                "This manager lacks the root certificate's private key. If other managers work, run "
                "`swarm init` or site.yml; if not, restore a state backup."
            )
        return (
            "Otherwise start the other managers, and unlock them: this node gets a new certificate as soon as more "
            "than half of them run. If they work already, run `swarm init` or site.yml."
        )

    async def run(self) -> None:
        """Check until cancelled."""
        while True:
            self.check()
            is_urgent = self._is_manager() and not authority.is_valid(self._certificates.stored.cert, _now())
            await asyncio.sleep(STORE_INTERVAL if is_urgent else CHECK_INTERVAL)

    def check(self) -> None:
        """Use a temporary certificate only while the stored one is not valid."""
        certificates, stored, now = self._certificates, self._certificates.stored, _now()
        if authority.is_valid(stored.cert, now):
            certificates.temporary = None
            self.settled.set()
            return
        if certificates.expired and self._logged != stored.cert:
            self._logged = stored.cert
            log.error("%s", self.problem)
        signer = self._signer()
        is_reading = self._is_manager() and self._cluster() is None
        if signer is None and not is_reading:
            self.settled.set()
        # The root changes while the manager reads its log.
        if signer is not None and (signer != self._used or not authority.is_valid(certificates.current.cert, now)):
            root, link = self._used = signer
            certificates.temporary = replace(stored, cert=root.extend(stored.cert, now) + link)
            log.warning("the node certificate is not valid now; using a temporary one until a leader renews it")

    def _signer(self) -> tuple[Authority, str] | None:
        cluster = self._cluster()
        if cluster is None or self._certificates.stored.identity.role != "manager":
            return None
        return signer_of(cluster, _now())


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)
