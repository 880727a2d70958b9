"""When to order, renew and try again (pure). Times are ns since the epoch.

The numbers keep a cluster inside Let's Encrypt's limits (https://letsencrypt.org/docs/rate-limits/):

    5 failed validations per name and hour    the waits of `failed` stay below one in 12 minutes, after the first three
    300 orders per account in 3 hours         `order_slot` allows MAX_ORDERS
    5 certificates per name and week          certificates outlive their routes, and interrupted orders are continued
    50 per registered domain and week         the CA's Retry-After is obeyed; renewals do not count
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from msgspec.structs import replace

from swarm_agent.model.routing.certificates import Certificate
from swarm_agent.model.routing.router_settings import RouterSettings
from swarm_agent.model.times import SECOND
from swarm_agent.pki.sites import SiteCertificate

from .refusal import Lost, Refusal

MINUTE = 60 * SECOND
HOUR = 60 * MINUTE
DAY = 24 * HOUR

WAITS = (2 * MINUTE, 8 * MINUTE, 30 * MINUTE, HOUR, 2 * HOUR, 4 * HOUR)
"""The wait after the first, second … failure in a row. The last one repeats."""

SHORT_WAIT, SHORT_WAITS = 20 * MINUTE, 100
"""The longest wait while one of the name's addresses is silent, and for how many failures. Boulder tries only one IPv4
address, so the next attempt may succeed. It also pauses names that keep failing, so the haste must end."""

INSIST_FOR = 30 * DAY  # after a certificate's end; see `is_held_back`
LONGEST_WAIT = 8 * DAY  # bounds a CA's Retry-After; Let's Encrypt's longest window is a week
MAX_ORDERS, ORDER_WINDOW = 250, 3 * HOUR


def account_digest(settings: RouterSettings) -> str:
    """Changes with the settings that an order depends on."""
    parts = (settings.directory, settings.directory_ca, settings.contacts, settings.eab_id, settings.eab_secret)
    dns = (settings.dns_provider, settings.dns_secret, settings.dns_domains, settings.dns_resolvers, settings.dns_wait)
    return hashlib.sha256(repr((*parts, *dns) if settings.dns_provider else parts).encode()).hexdigest()[:16]


def order_at(record: Certificate, settings: RouterSettings) -> int:
    """When the name needs an order at the ACME directory. A certificate from elsewhere is replaced at once."""
    is_current = record.issued_by == settings.directory and record.order is None
    wait = record.retry_at if record.tried_with == account_digest(settings) else 0
    return max(record.renew_at if is_current else 0, wait)


def is_held_back(record: Certificate, now: int) -> bool:
    """Whether the leader's own check stops an order. The check can be wrong, so the CA decides about a name that has a
    certificate, or for which the user has demanded one."""
    return bool(record.misdirected) and max(record.not_after, record.renew_at) + INSIST_FOR < now


def checked(record: Certificate, misdirected: str, doubt: str) -> Certificate:
    """The record after a check. The repair of a name shortens the wait after a failed validation."""
    if misdirected and misdirected == record.overruled:
        misdirected, doubt = "", f"{misdirected}; the CA has reached the name nevertheless"
    if (record.misdirected or record.doubt) and not (misdirected or doubt):
        record = replace(record, retry_at=min(record.retry_at, record.early_retry_at or record.retry_at), overruled="")
    return replace(record, misdirected=misdirected, doubt=doubt)


def order_slot(orders: Sequence[int]) -> int:
    """When the account may place its next order. `orders`: when the last ones began, oldest first."""
    return orders[-MAX_ORDERS] + ORDER_WINDOW if len(orders) >= MAX_ORDERS else 0


def with_order(orders: Sequence[int], now: int) -> list[int]:
    """The orders that still count, and one that begins now."""
    return [*(begun for begun in orders if begun + ORDER_WINDOW > now), now]


def installed(record: Certificate, site: SiteCertificate, issued_by: str) -> Certificate:
    """The record with a new certificate, which is due after two thirds of its life."""
    return replace(
        record,
        chain=site.chain,
        private_key=site.private_key,
        issued_by=issued_by,
        issuer=site.issuer,
        not_before=site.not_before,
        not_after=site.not_after,
        renew_at=site.not_before + (site.not_after - site.not_before) * 2 // 3,
        advice_at=0,
        order=None,
        failures=0,
        retry_at=0,
        error="",
    )


def issued(record: Certificate, site: SiteCertificate, settings: RouterSettings, now: int) -> Certificate:
    """The record after an order. The next one must wait, so that a wrong clock or advice causes no flood of them."""
    pause = min(HOUR, (site.not_after - site.not_before) // 10)
    record = replace(installed(record, site, settings.directory), early_retry_at=0)
    if record.misdirected:
        record = checked(replace(record, overruled=record.misdirected), record.misdirected, "")
    return replace(record, advice_at=now, retry_at=now + pause, tried_with=account_digest(settings))


def failed(record: Certificate, settings: RouterSettings, refusal: Refusal, now: int) -> Certificate:
    """The record after a failed order. The waits shrink again as the certificate's end comes near."""
    digest = account_digest(settings)
    failures = record.failures + 1 if record.tried_with == digest else 1
    wait = WAITS[min(failures, len(WAITS)) - 1]
    if now < record.not_after:
        wait = min(wait, max(SHORT_WAIT, (record.not_after - now) // 4))
    is_unreached = refusal.lost is Lost.VALIDATION and not settings.by_dns(record.id)
    if is_unreached and record.doubt and failures <= SHORT_WAITS:
        wait = min(wait, SHORT_WAIT)
    return replace(
        record,
        failures=failures,
        retry_at=now + max(wait, min(refusal.wait, LONGEST_WAIT)),
        early_retry_at=now + SHORT_WAIT if is_unreached else 0,
        error=str(refusal),
        tried_with=digest,
    )


def advised(record: Certificate, renew_at: int | None, ask_in: int, now: int) -> Certificate:
    """The record after the CA's renewal advice (RFC 9773). No advice can delay a renewal until the expiry."""
    latest = record.not_after - (record.not_after - record.not_before) // 10
    renewal = record.renew_at if renew_at is None else min(renew_at, latest)
    return replace(record, renew_at=renewal, advice_at=now + max(MINUTE, min(ask_in, DAY)))


def kept_until(record: Certificate) -> int:
    """When the record of a name without routes may go. Until then it saves an order, or remembers a back-off."""
    return max(record.not_after if record.issued_by.startswith("https:") else 0, record.retry_at)
