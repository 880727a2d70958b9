"""What the managers store about the certificates of sites, and the status that the API shows in its place."""

from __future__ import annotations

import enum
from typing import ClassVar

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import Stored


class Provenance(enum.StrEnum):
    """Where a certificate comes from."""

    ACME = "acme"
    LOCAL = "local"
    SECRET = "secret"

    @classmethod
    def of(cls, issued_by: str) -> Provenance:
        """The source that `Certificate.issued_by` stands for."""
        return cls(issued_by) if issued_by in (cls.LOCAL, cls.SECRET) else cls.ACME


class DnsProof(Object, frozen=True):
    """A TXT record for DNS-01. It is stored before it is created, so that any leader can remove it."""

    name: str  # of the site
    order: str  # the address of the order that needs it
    zone: str
    record: str
    text: str
    made_at: int


class Issuers(Stored, frozen=True):
    """The local CA and the ACME account. There is one object of this kind, from the first router on."""

    KIND: ClassVar[str] = "issuers"
    ID: ClassVar[str] = "issuers"

    ca_cert: str = ""
    ca_key: str = ""
    account_key: str = ""
    thumbprint: str = ""
    account_url: str = ""
    registered_with: str = ""  # a digest of the settings that `account_url` belongs to
    orders: list[int] = []  # when the recent orders began, in ns since the epoch
    proofs: list[DnsProof] = []

    def __repr__(self) -> str:
        return "Issuers(…)"


class AcmeOrder(Object, frozen=True):
    """An ACME order in progress. A new leader continues it."""

    directory: str
    private_key: str
    url: str = ""  # "" until the CA has accepted the order
    failures: int = 0  # attempts that could not finish it
    setback: str = ""  # why a validation of this attempt has failed that the CA will repeat

    def __repr__(self) -> str:
        return f"AcmeOrder({self.url})"


class Certificate(Stored, frozen=True):
    """What the leader knows about the name that is this object's id. Times are ns since the epoch.

    It outlives the name's routes until the certificate expires, so a service that is created again needs no new order.
    """

    KIND: ClassVar[str] = "certificate"

    chain: str = ""  # "" before the first issue
    private_key: str = ""
    issued_by: str = ""  # "local", "secret", or the address of an ACME directory
    issuer: str = ""  # the issuer's common name
    not_before: int = 0
    not_after: int = 0
    renew_at: int = 0
    advice_at: int = 0  # when to ask the CA for renewal advice (ARI) again; 0: never
    order: AcmeOrder | None = None
    failures: int = 0  # orders that failed in a row
    retry_at: int = 0
    error: str = ""  # why the last order failed
    tried_with: str = ""  # a digest of the settings of that order; other settings end the wait
    misdirected: str = ""  # why the name does not lead to the routers
    doubt: str = ""  # a finding of the check that need not keep clients or the CA away
    early_retry_at: int = 0  # after a failed validation: `retry_at` for the case that the check begins to pass
    overruled: str = ""  # what the check had found when the CA last validated the name

    def __repr__(self) -> str:
        return f"Certificate({self.id})"


class CertificateStatus(Object, frozen=True):
    """Times are RFC 3339, or "" if they do not apply."""

    id: str = always(str)  # as in ServedCertificate
    source: str = always(str)  # acme, local or secret
    state: str = always(str)  # valid, pending (none yet), failed (none, and an obstacle is known) or expired
    issuer: str = always(str)
    not_before: str = always(str)
    not_after: str = always(str)
    renew_at: str = always(str)
    retry_at: str = always(str)
    error: str = always(str)  # why the first issue or the renewal fails
