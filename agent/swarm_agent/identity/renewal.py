"""Keeps this node's certificate current: it trusts the leader's roots, and renews the certificate when that is due."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from swarm_agent.background import is_set_within
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.pki.files import NodeCertificate

from .certificates import CertificateHolder

log = logging.getLogger(__name__)

CHECK_INTERVAL = 3600.0  # longest time between checks of the certificate's age, in seconds
RETRY = 1.0  # seconds


class Renewal:
    """`request(root)` gets the next certificate from the leader. `changed()` is called after each change."""

    def __init__(
        self,
        certificates: CertificateHolder,
        request: Callable[[str], Awaitable[NodeCertificate]],
        changed: Callable[[], None],
    ) -> None:
        self._certificates = certificates
        self._request = request
        self._changed = changed
        self._roots = self._issuer = ""
        self._wake = asyncio.Event()
        self._busy = asyncio.Lock()  # a renewal in flight would bring back the roots that it began with

    def expect(self, roots: str, issuer: str) -> None:
        """Record the roots to trust and the current issuer's key, as the leader sent them. Both may be empty."""
        self._roots, self._issuer = roots, issuer
        self.wake()

    def wake(self) -> None:
        """Check now whether a renewal is due."""
        self._wake.set()

    async def run(self) -> None:
        """Check the certificate until cancelled."""
        while True:
            await is_set_within(self._wake, min(self._certificates.until_renewal(), CHECK_INTERVAL))
            self._wake.clear()
            try:
                await self.reconcile()
            except (ClusterError, OSError, TimeoutError) as error:
                log.warning("cannot change the certificate now: %s", reason_of(error))
                await asyncio.sleep(RETRY)
                self.wake()

    async def reconcile(self, role: str = "") -> None:
        """Trust the leader's roots. Renew the certificate if it is due, from another issuer, or not for `role`. Raises
        ClusterError, OSError."""
        certificates = self._certificates
        async with self._busy:
            if self._roots and self._roots != certificates.current.root:
                await certificates.trust(self._roots)
                self._changed()
            current = certificates.current
            if (
                not certificates.until_renewal()
                or self._issuer not in ("", current.tls_info.cert_issuer_public_key)
                or role not in ("", current.identity.role)
            ):
                await certificates.replace(await self._request(current.root))
                self._changed()
