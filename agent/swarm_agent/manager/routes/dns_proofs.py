"""Creates and removes the TXT records of DNS-01. `dns_program.py` does each step in a process of its own.

A record is removed when no order needs it any more, whichever leader created it and however the order ended.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from swarm_agent.manager.control.routes import claimants
from swarm_agent.manager.control.site_certificates import dns_options, settings_of
from swarm_agent.model.errors import refusing
from swarm_agent.model.routing.certificates import Certificate, DnsProof
from swarm_agent.model.routing.router_settings import DNS_WAIT, RouterSettings
from swarm_agent.model.service.extensions import read_duration
from swarm_agent.model.times import SECOND
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_agent.system.helper_process import HelperFailed, run_helper

from .records import issuers_of
from .refusal import Refusal
from .schedule import DAY, MINUTE

log = logging.getLogger(__name__)

PROGRAM = Path(__file__).with_name("dns_program.py")
TIMEOUT = 180.0  # seconds for one step
SETTLE = 15.0
"""Seconds to wait after the zone's servers have a record. Behind an anycast address, the CA reaches other machines."""
REMOVE_AGAIN, REMOVE_FOR = 10 * MINUTE, 2 * DAY


class DnsProofs:
    """Its methods raise ClusterError when the store refuses a write."""

    def __init__(self, store: Store, clock: Callable[[], int]) -> None:
        self._store = store
        self._clock = clock
        self._changing = asyncio.Lock()  # many providers read a set of records and write all of it back
        self._postponed: dict[DnsProof, int] = {}  # until when

    async def publish(self, name: str, order: str, text: str, settings: RouterSettings) -> str:
        """Create the record and wait for it. Returns "", or why the CA may not see it. Raises Refusal.

        The leader's view of DNS may be wrong, so the CA is asked in either case.
        """
        resolvers, seconds = settings.dns_resolvers, read_duration(settings.dns_wait) / SECOND
        async with self._changing:
            zone, record = await _run("locate", f"cannot find the zone of {name}", name=name, resolvers=resolvers)
            proof = DnsProof(name, order, zone, record, text, self._clock())
            await self._store.update(partial(_note, proof=proof, exists=True))
            await self._change("create", proof, settings)
        question = {"zone": zone, "record": record, "text": text, "resolvers": resolvers, "seconds": seconds}
        try:
            missing = await _run("watch", f"cannot look up {record}", **question)
        except Refusal as refusal:
            return str(refusal)
        await asyncio.sleep(SETTLE)
        return f"{missing} within {settings.dns_wait} ({DNS_WAIT})" if missing else ""

    def leftovers(self) -> list[DnsProof]:
        """The records to remove now."""
        view, now = self._store.view(), self._clock()
        self._postponed = {proof: until for proof, until in self._postponed.items() if now < until}
        return [one for one in issuers_of(view).proofs if one not in self._postponed and not _is_needed(view, one)]

    async def remove_leftover(self) -> None:
        """Try to remove one of these records."""
        async with self._changing:
            if (proof := next(iter(self.leftovers()), None)) is None:
                return
            self._postponed[proof] = self._clock() + REMOVE_AGAIN
            settings, _ = settings_of(self._store.view())
            try:
                await self._change("remove", proof, settings)
            except Refusal as refusal:
                if settings.dns_provider and self._clock() < proof.made_at + REMOVE_FOR:
                    log.info("%s; retrying", refusal)
                    return
                log.warning(
                    "remove the TXT record %s at %s by hand, if it exists: %s", proof.text, proof.record, refusal
                )
            await self._store.update(partial(_note, proof=proof, exists=False))

    async def _change(self, step: str, proof: DnsProof, settings: RouterSettings) -> None:
        with refusing(kind=Refusal):
            options = dns_options(self._store.view(), settings)
        failure = f"DNS provider {settings.dns_provider} cannot {step} {proof.record} in zone {proof.zone}"
        record = {"zone": proof.zone, "record": proof.record, "text": proof.text}
        await _run(step, failure, provider=settings.dns_provider, options=options, **record)


def _is_needed(view: Reader, proof: DnsProof) -> bool:
    record = view.get(Certificate, proof.name)
    order = record.order if record is not None else None
    return order is not None and order.url == proof.order and bool(claimants(view, proof.name))


def _note(tx: Tx, proof: DnsProof, *, exists: bool) -> None:
    issuers = issuers_of(tx)
    others = [one for one in issuers.proofs if (one.record, one.text) != (proof.record, proof.text)]
    tx.update(replace(issuers, proofs=[*others, proof] if exists else others))


async def _run(step: str, failure: str, **arguments: Any) -> Any:
    """The result of a step. Raises a Refusal that begins with `failure`."""
    try:
        return await run_helper(PROGRAM, step, arguments, TIMEOUT + arguments.get("seconds", 0))
    except HelperFailed as error:
        raise Refusal(f"{failure}: {error}") from None
