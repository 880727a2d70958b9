"""Keeps this node's certificate current: it trusts the leader's roots, and renews the certificate when that is due.

A leader whose clock is ahead issues certificates that are not valid yet. The other hosts would refuse such a one, also
for its renewal. So a node waits with it. If its own clock was ahead too, it goes back to its former certificate.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
from collections.abc import Awaitable, Callable

from swarm_agent.model.errors import ClusterError, FailedPrecondition, reason_of
from swarm_agent.pki.authority import validity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.system.background import is_set_within

from .certificates import CertificateStore

log = logging.getLogger(__name__)

CHECK_INTERVAL = 60.0  # longest time between checks of the certificate, in seconds; the clock may be set
RETRY = 1.0  # seconds


class _NotValidYet(FailedPrecondition):
    """The clocks of this host and of the leader differ."""


class Renewal:
    """`request(root)` gets the next certificate from the leader. `changed()` is called after each change."""

    def __init__(
        self,
        certificates: CertificateStore,
        request: Callable[[str], Awaitable[NodeCertificate]],
        changed: Callable[[], None],
    ) -> None:
        self._certificates = certificates
        self._request = request
        self._changed = changed
        self._roots = self._issuer = ""
        self._former: NodeCertificate | None = None
        self._waiting: NodeCertificate | None = None  # the first that was not valid yet
        self._stopgap = ""  # the certificate that this node has gone back to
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
                if _now() < self._certificates.current.valid_until:  # otherwise expiry.py has logged the cause
                    log.warning("cannot change the certificate now: %s", reason_of(error))
                await asyncio.sleep(CHECK_INTERVAL if isinstance(error, _NotValidYet) else RETRY)
                self.wake()

    async def reconcile(self, role: str = "") -> None:
        """Trust the leader's roots. Renew the certificate if it is due, from another issuer, or not for `role`. Raises
        ClusterError, OSError."""
        certificates = self._certificates
        async with self._busy:
            if self._roots and self._roots != certificates.current.root:
                await certificates.trust(self._roots)
                self._changed()
            await self._go_back_if_invalid()
            current = certificates.current
            if (
                not certificates.until_renewal()
                or _is_early(current)
                or current.cert == self._stopgap
                or self._issuer not in ("", current.tls_info.cert_issuer_public_key)
                or role not in ("", current.identity.role)
            ):
                await self._use(await self._next(current, role or current.identity.role))

    async def _next(self, current: NodeCertificate, role: str) -> NodeCertificate:
        """A certificate that is valid now. If this host's clock lags, an earlier one has become valid meanwhile."""
        waiting = self._waiting
        if waiting is not None and (waiting.root, waiting.identity.role) != (current.root, role):
            waiting = None
        new = waiting if waiting is not None and _is_valid(waiting) else await self._request(current.root)
        if not _is_early(new):
            self._waiting = None
            return new
        self._waiting = waiting if waiting is not None and _is_early(waiting) else new
        raise _NotValidYet(
            f"the new certificate is valid only from {validity(new.cert)[0]:%Y-%m-%d %H:%M} UTC; "
            "correct the clock of this host or of the leader"
        )

    async def _go_back_if_invalid(self) -> None:
        current, former = self._certificates.current, self._former
        if former is None or (former.identity, former.root) != (current.identity, current.root):
            return
        if _is_valid(former) and not _is_valid(current):
            log.warning("the node certificate is not valid by this host's clock; using the previous certificate")
            await self._use(former)
            self._stopgap = former.cert

    async def _use(self, certificate: NodeCertificate) -> None:
        former = self._certificates.stored
        await self._certificates.replace(certificate)
        self._former = former
        self._changed()


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


def _is_early(certificate: NodeCertificate) -> bool:
    return _now() < validity(certificate.cert)[0]


def _is_valid(certificate: NodeCertificate) -> bool:
    return not _is_early(certificate) and _now() < certificate.valid_until
