"""Gets one name's certificate or renewal advice from the ACME directory, and stores each step.

The order's key is stored before the CA hears of it, and its address before the CA validates. So a new leader continues
the same order, and a certificate that the CA has issued is never lost.
"""

from __future__ import annotations

import asyncio
import importlib
import logging
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from msgspec.structs import replace

from swarm_agent.manager.control.route_labels import secret_text
from swarm_agent.model.objects import Secret
from swarm_agent.model.routing.certificates import AcmeOrder, Certificate
from swarm_agent.model.routing.router_settings import RouterSettings
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.pki.authority import new_key
from swarm_agent.pki.sites import SiteCertificate, read_site, thumbprint
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.transfers.threads import in_thread, run_blocking
from swarm_client.rules.words import to_one_line

from . import schedule
from .dns_proofs import DnsProofs
from .records import change, issuers_of
from .refusal import MAX_TEXT, Lost, Refusal

if TYPE_CHECKING:
    from .acme_client import AcmeClient

log = logging.getLogger(__name__)

T = TypeVar("T")

FIRST_POLL, LONGEST_POLL = 0.25, 15.0  # seconds between looks at an order
PATIENCE = 300.0  # seconds for one attempt; the order is continued after the back-off
RETRIES = (0.5, 1.0, 2.0, 4.0, 8.0)  # seconds before each repetition of a step whose failure may pass
LONGEST_RETRY = 30 * SECOND  # a longer Retry-After ends the attempt
PATIENT_FOR = 3  # attempts that insist on `replaces`

ATTEMPTS = {Lost.NOTHING: 5, Lost.PERHAPS_ORDER: 2}
"""How many attempts an order gets, by its last failure. There is a limit, because an order can be stuck at the CA."""

_BINDING_KEY = re.compile(r"[A-Za-z0-9_+/-]+=*")


async def _repeated(step: Callable[[], T]) -> T:
    """Take a step of an order, and repeat it while its failure may pass."""
    for pause in RETRIES:
        try:
            return await run_blocking(step)
        except Refusal as refusal:
            if not refusal.may_pass or refusal.wait > LONGEST_RETRY:
                raise
            await asyncio.sleep(max(pause, refusal.wait / SECOND))
    return await run_blocking(step)


class Orders:
    """The leader's dealings with the CA. Its methods raise ClusterError when the store refuses a write."""

    def __init__(self, store: Store, clock: Callable[[], int], proofs: DnsProofs) -> None:
        self._store = store
        self._clock = clock
        self._proofs = proofs
        self._registering = asyncio.Lock()

    async def obtain(self, name: str, settings: RouterSettings) -> None:
        """Begin or continue an order, and store the certificate or the failure."""
        record = await self._store.update(lambda tx: self._begin(tx, name, settings))
        if record.order is None:
            return
        key = issuers_of(self._store.view()).account_key
        try:
            async with self._client(settings) as client:
                await self._register(client, settings)
                order = record.order if record.order.url else await self._place(client, record, record.order)
                site = await self._finish(client, name, order, settings)
        except Refusal as refusal:
            record = await self._store.update(partial(self._fail, name, settings, key, refusal))
            log.warning("no certificate for %s: %s; next attempt at %s", name, refusal, rfc3339(record.retry_at))
            return
        await self._change(name, lambda old: schedule.issued(old, site, settings, self._clock()))
        log.info("got a certificate for %s from %s, valid until %s", name, site.issuer, rfc3339(site.not_after))

    async def ask_advice(self, record: Certificate, settings: RouterSettings) -> None:
        """Ask when to renew. Without an answer, the stored time stands."""
        try:
            async with self._client(settings) as client:
                renew_at, ask_in = await run_blocking(lambda: client.advice(record.chain))
        except Refusal as refusal:
            log.info("no renewal advice for %s: %s", record.id, refusal)
            renew_at, ask_in = None, schedule.HOUR

        def write(old: Certificate) -> Certificate:
            overtaken = (old.chain, old.renew_at) != (record.chain, record.renew_at)  # by `swarmctl route renew`
            return old if overtaken else schedule.advised(old, renew_at, ask_in, self._clock())

        await self._change(record.id, write)

    def _begin(self, tx: Tx, name: str, settings: RouterSettings) -> Certificate:
        """Make sure that the record has an order, unless the account has used up its orders."""
        record, issuers, now = tx.get(Certificate, name), issuers_of(tx), self._clock()
        order = record.order if record is not None else None
        if record is not None and order is not None and order.url and order.directory == settings.directory:
            return record
        if (slot := schedule.order_slot(issuers.orders)) > now:
            error = f"the cluster has placed {schedule.MAX_ORDERS} orders in three hours, close to the CA's limit"
            digest = schedule.account_digest(settings)
            return change(tx, name, lambda old: replace(old, order=None, error=error, retry_at=slot, tried_with=digest))
        tx.update(replace(issuers, orders=schedule.with_order(issuers.orders, now)))
        return change(tx, name, lambda old: replace(old, order=AcmeOrder(settings.directory, new_key())))

    def _fail(self, name: str, settings: RouterSettings, key: str, refusal: Refusal, tx: Tx) -> Certificate:
        """Store a failure. `key`: the account's key when the attempt began."""
        issuers = issuers_of(tx)
        if refusal.lost is Lost.ACCOUNT:
            tx.update(replace(issuers, registered_with=""))
        # If no account was ever made with the key, a new one would be refused too.
        elif refusal.lost is Lost.KEY and issuers.account_key == key and issuers.account_url:
            new = new_key()
            tx.update(replace(issuers, account_key=new, thumbprint=thumbprint(new), account_url="", registered_with=""))

        def write(old: Certificate) -> Certificate:
            order = old.order and replace(old.order, failures=old.order.failures + 1, setback="")
            kept = order if order is not None and order.failures < ATTEMPTS.get(refusal.lost, 0) else None
            return schedule.failed(replace(old, order=kept), settings, refusal, self._clock())

        return change(tx, name, write)

    @asynccontextmanager
    async def _client(self, settings: RouterSettings) -> AsyncIterator[AcmeClient]:
        key = issuers_of(self._store.view()).account_key
        module = await run_blocking(lambda: importlib.import_module(f"{__package__}.acme_client"))
        client = module.AcmeClient(settings, key)
        try:
            yield client
        finally:
            in_thread(client.close)  # after a cancellation, a step may still use the connection

    async def _register(self, client: AcmeClient, settings: RouterSettings) -> None:
        digest = schedule.account_digest(settings)
        if issuers_of(self._store.view()).registered_with != digest:
            async with self._registering:
                if issuers_of(self._store.view()).registered_with != digest:
                    account = await _repeated(partial(client.register, self._binding_key(settings)))
                    await self._store.update(
                        lambda tx: tx.update(replace(issuers_of(tx), account_url=account, registered_with=digest))
                    )
        client.use(issuers_of(self._store.view()).account_url)

    def _binding_key(self, settings: RouterSettings) -> str:
        if not settings.eab_secret:
            return ""
        secret = self._store.view().by_name(Secret, settings.eab_secret)
        key = secret_text(secret).strip() if secret is not None else ""
        if not _BINDING_KEY.fullmatch(key):
            raise Refusal(f"secret {settings.eab_secret} must hold the account binding's key in base64url")
        return key.rstrip("=")

    async def _place(self, client: AcmeClient, record: Certificate, order: AcmeOrder) -> AcmeOrder:
        old_chain = record.chain if record.issued_by == order.directory else ""
        place = partial(client.place, record.id, old_chain, patient=record.failures < PATIENT_FOR)
        placed = replace(order, url=await _repeated(place))
        await self._change(record.id, lambda old: replace(old, order=placed))
        return placed

    async def _chain(self, client: AcmeClient, name: str, order: AcmeOrder, settings: RouterSettings) -> str:
        """Drive the order until the CA has issued the certificate."""
        waited, pause, setback = 0.0, FIRST_POLL, ""
        published: dict[str, str] = {}  # for each text in DNS: why the CA may not see it
        advance = partial(client.advance, name, order, published if settings.by_dns(name) else None)
        try:
            while not (progress := await _repeated(advance)).chain:
                if progress.setback not in ("", setback):  # a CA may clear the error while it tries again
                    setback = progress.setback
                    await self._note_setback(name, setback)
                if waited > PATIENCE:
                    reason = setback and f": {setback}"
                    raise Refusal(f"the CA did not finish the order within {PATIENCE:.0f} s{reason}")
                if progress.proof:
                    published[progress.proof] = await self._proofs.publish(name, order.url, progress.proof, settings)
                seconds = max(pause, min(client.asked_wait / SECOND, PATIENCE))
                await asyncio.sleep(seconds)
                waited, pause = waited + seconds, min(2 * pause, LONGEST_POLL)
        except Refusal as refusal:
            if refusal.lost is Lost.VALIDATION and (unseen := max(published.values(), default="")):
                raise Refusal(f"{unseen}, and {refusal}", refusal.lost) from None
            raise
        return progress.chain

    async def _note_setback(self, name: str, reason: str) -> None:
        """Show the CA's reason now. The attempt ends only minutes later, and may still succeed."""
        text = to_one_line(reason, MAX_TEXT)
        log.info("the CA could not validate %s yet: %s", name, text)
        await self._change(name, lambda old: replace(old, order=old.order and replace(old.order, setback=text)))

    async def _finish(
        self, client: AcmeClient, name: str, order: AcmeOrder, settings: RouterSettings
    ) -> SiteCertificate:
        chain = await self._chain(client, name, order, settings)
        try:
            site = read_site(f"{chain}\n{order.private_key}")
        except ValueError as error:
            raise Refusal(f"the CA's certificate is unusable: {error}", Lost.ORDER) from None
        if not site.covers(name):
            raise Refusal("the CA's certificate is for other names", Lost.ORDER)
        return site

    async def _change(self, name: str, how: Callable[[Certificate], Certificate]) -> None:
        await self._store.update(lambda tx: change(tx, name, how))
