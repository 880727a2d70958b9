"""The leader's loop that keeps a certificate for each name.

A name's certificate comes from a secret if one of its services names one, else from the local CA or by ACME. The first
two need no network and are written in the pass. A *visit* does the rest in a task of its own: it checks where the name
leads, and then orders or asks for renewal advice. A name keeps its certificate until the next one is there.

Only the times of the next checks are kept in memory. A new leader checks all names again.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from swarm_agent.manager.control.route_labels import is_referenced
from swarm_agent.manager.control.routes import claimants, list_routed_versions
from swarm_agent.manager.control.site_certificates import own_certificate, settings_of
from swarm_agent.manager.predicates import serving_routers
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Cluster, Node, Secret, Service
from swarm_agent.model.routing import router_settings, routes
from swarm_agent.model.routing.certificates import Certificate, Issuers, Provenance
from swarm_agent.model.routing.router_settings import RouterSettings
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.times import SECOND
from swarm_agent.pki import sites
from swarm_agent.pki.authority import Authority, new_key
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change, Reader
from swarm_agent.system.background import end

from . import schedule
from .dns_proofs import DnsProofs
from .orders import Orders
from .probe import NameCheck, NameVerdict, revise_verdict
from .records import change, issuers_of
from .status import source_of

log = logging.getLogger(__name__)

VISITS = 8  # at once
WRITES = 25  # records in one transaction; signing one takes about 1 ms
LONGEST_SLEEP = 60.0  # seconds; the wall clock may jump
PAUSE = 5.0  # seconds after a visit that ended with an exception

FIRST_RECHECK, LONGEST_RECHECK = 5 * SECOND, 2 * schedule.MINUTE
"""A name that does not lead to the routers is checked again soon, because somebody is probably changing its DNS."""

GOOD_FOR = 10 * schedule.MINUTE
"""The time between checks of a name that works."""


class _Check(NamedTuple):
    """A name's last check. It is outdated at `until`, or as soon as the `situation` differs."""

    situation: object
    until: int
    pause: int


class _Visit(NamedTuple):
    task: asyncio.Task[None]
    purpose: tuple[Provenance, RouterSettings]


class CertificateLoop(SingleLoop):
    """Runs on the leader. `clock`: ns since the epoch."""

    NAME = "certificates"
    KINDS = (Service, Secret, Node, Cluster, Certificate, RouterState)

    def __init__(
        self, store: Store, *, clock: Callable[[], int] = time.time_ns, probe: NameCheck | None = None
    ) -> None:
        super().__init__(store)
        self._clock = clock
        self._probe = probe or NameCheck()
        self._proofs = DnsProofs(store, clock)
        self._orders = Orders(store, clock, self._proofs)
        self._removal: asyncio.Task[None] | None = None
        self._visits: dict[str, _Visit] = {}
        self._checks: dict[str, _Check] = {}

    async def stop(self) -> None:
        """Stop the loop and its visits. The next leader continues their orders."""
        await super().stop()
        await end(self._removal, *(visit.task for visit in self._visits.values()))

    def concerns(self, change: Change) -> bool:
        if change.kind is Service:
            versions = [it for it in (change.old, change.new) if it is not None]
            return any(routes.HOST in it.spec.labels or it.former_routes for it in versions)
        if change.kind is Secret:
            view, name = self._store.view(), (change.new or change.old).spec.name.lower()
            settings, _ = settings_of(view)
            return is_referenced(view, name) or name in (settings.eab_secret.lower(), settings.dns_secret.lower())
        return super().concerns(change)

    async def reconcile(self) -> None:
        view = self._store.view()
        if view.get(Issuers, Issuers.ID) is None:
            if view.find(Node, router="yes"):
                await self._store.update(self._make_keys)
                self.wake()
            return
        self.every = LONGEST_SLEEP
        settings, invalid = settings_of(view)
        hosts = dict.fromkeys(host for _, wanted in list_routed_versions(view) for host in wanted.hosts)
        sources = {name: source_of(view, name, settings) for name in hosts}
        await self._cancel_outdated(sources, settings)
        now = self._clock()
        names = {*sources, *(record.id for record in view.all(Certificate))}
        due = sorted(name for name in names if _is_unsettled(view, name, sources.get(name), now))
        if due:
            await self._store.update(partial(self._settle, names=due[:WRITES]))
            self.wake()
        elif not invalid:  # the defaults would order from a CA that nobody chose
            self._start_visits(sources, settings)
            if (self._removal is None or self._removal.done()) and self._proofs.leftovers():
                self._removal = asyncio.create_task(self._remove_proof(), name="dns-proofs")
                self._removal.add_done_callback(lambda _: self.wake())

    async def _remove_proof(self) -> None:
        try:
            await self._proofs.remove_leftover()
        except (ClusterError, OSError) as error:
            log.info("removal of a TXT record: postponed: %s", error)

    # --- without the network -----------------------------------------------------------------------------------------

    def _make_keys(self, tx: Tx) -> None:
        cluster, key = tx.cluster(), new_key()
        ca = sites.new_local_ca(cluster.id if cluster is not None else "", self._clock())
        if tx.get(Issuers, Issuers.ID) is None:
            thumbprint = sites.thumbprint(key)
            tx.create(Issuers(id=Issuers.ID, ca_cert=ca.cert, ca_key=ca.key, account_key=key, thumbprint=thumbprint))

    def _settle(self, tx: Tx, names: Sequence[str]) -> None:
        settings, now, issuers = settings_of(tx)[0], self._clock(), issuers_of(tx)
        for name in names:
            source = source_of(tx, name, settings) if claimants(tx, name) else None
            if not _is_unsettled(tx, name, source, now):
                continue
            if source is None:
                tx.delete(Certificate, name)
            elif source is Provenance.SECRET:
                change(tx, name, partial(_from_secrets, tx))
            else:
                site = sites.issue_local(Authority(issuers.ca_cert, issuers.ca_key), name, now)
                change(tx, name, partial(schedule.installed, site=site, issued_by=Provenance.LOCAL.value))

    # --- visits ------------------------------------------------------------------------------------------------------

    async def _cancel_outdated(self, sources: dict[str, Provenance], settings: RouterSettings) -> None:
        """End the visits that would write a certificate which is no longer wanted."""
        self._checks = {name: check for name, check in self._checks.items() if name in sources}
        outdated = [name for name, visit in self._visits.items() if visit.purpose != (sources.get(name), settings)]
        await end(*(self._visits[name].task for name in outdated))
        self._visits = {name: visit for name, visit in self._visits.items() if not visit.task.done()}

    def _start_visits(self, sources: dict[str, Provenance], settings: RouterSettings) -> None:
        view, now = self._store.view(), self._clock()
        routers = frozenset(node.id for node in serving_routers(view))
        if not routers:
            return
        times = []
        for name, source in sources.items():
            if name not in self._visits:
                record = view.get(Certificate, name) or Certificate(id=name)
                situation = routers, settings, record.renew_at <= now and record.renew_at
                if (at := self._visit_at(record, source, settings, situation)) is not None:
                    times.append((at > now, bool(record.chain), at, name, situation))
        for later, _, at, name, situation in sorted(times):  # names without a certificate come first
            if later:
                self.every = min(self.every or LONGEST_SLEEP, (at - now) / SECOND)
            elif len(self._visits) < VISITS:
                task = asyncio.create_task(self._visit(name, sources[name], settings, situation), name=f"visit-{name}")
                task.add_done_callback(lambda _: self.wake())
                self._visits[name] = _Visit(task, (sources[name], settings))

    def _visit_at(
        self, record: Certificate, source: Provenance, settings: RouterSettings, situation: object
    ) -> int | None:
        """When the name needs a visit; None if it never does."""
        times = []
        if _is_checked(record.id, source, settings):
            check = self._checks.get(record.id)
            times.append(check.until if check is not None and check.situation == situation else 0)
        elif record.misdirected or record.doubt:
            times.append(0)
        if _is_ordered(record.id, source, settings) and not schedule.is_held_back(record, self._clock()):
            times.append(schedule.order_at(record, settings))
            if _takes_advice(record, settings, self._clock()):
                times.append(record.advice_at)
        return min(times, default=None)

    async def _visit(self, name: str, source: Provenance, settings: RouterSettings, situation: object) -> None:
        try:
            record = await self._check(name, source, settings, situation)
            now = self._clock()
            if schedule.is_held_back(record, now) or not _is_ordered(name, source, settings):
                return
            if schedule.order_at(record, settings) <= now:
                await self._orders.obtain(name, settings)
            elif _takes_advice(record, settings, now) and record.advice_at <= now:
                await self._orders.ask_advice(record, settings)
        except ClusterError as error:  # no quorum, or no longer the leader
            log.info("certificate for %s: postponed: %s", name, error)
            await asyncio.sleep(PAUSE)
        except Exception:
            log.exception("certificate for %s failed; retrying", name)
            await asyncio.sleep(LONGEST_SLEEP)

    async def _find_verdict(self, name: str, source: Provenance, settings: RouterSettings) -> NameVerdict:
        def is_routed(other: str) -> bool:
            return bool(claimants(view, other))

        view = self._store.view()
        thumbprint, nodes = issuers_of(view).thumbprint, view.all(Node)
        verdict = await self._probe.check(name, thumbprint, nodes, is_routed)
        if settings.by_dns(name):  # the CA need not reach the name, and its clients may have other resolvers
            return NameVerdict(doubt=verdict.misdirected or verdict.doubt)
        if not verdict.misdirected or source is not Provenance.ACME:
            return verdict
        of_zone = await self._probe.check_zone(name, thumbprint, nodes, is_routed)
        return revise_verdict(verdict, of_zone, (view.get(Certificate, name) or Certificate()).overruled)

    async def _check(self, name: str, source: Provenance, settings: RouterSettings, situation: object) -> Certificate:
        """Check where the name leads, and return its record with the verdict."""
        verdict = NameVerdict()
        if _is_checked(name, source, settings):
            verdict = await self._find_verdict(name, source, settings)
        record = self._store.view().get(Certificate, name) or Certificate(id=name)
        with_verdict = partial(schedule.checked, misdirected=verdict.misdirected, doubt=verdict.doubt)
        if with_verdict(record) != record:
            log.info("%s", verdict.misdirected or verdict.doubt or f"{name} points to the routers")
            record = await self._store.update(lambda tx: change(tx, name, with_verdict))
        last = self._checks.get(name)
        pause = min(max(2 * last.pause if last else 0, FIRST_RECHECK), LONGEST_RECHECK) if any(verdict) else 0
        self._checks[name] = _Check(situation, self._clock() + (pause or GOOD_FOR), pause)
        return record


def _is_checked(name: str, source: Provenance, settings: RouterSettings) -> bool:
    """Whether the leader checks where a name leads. Local names often exist only in their clients' hosts files."""
    is_public = source is Provenance.ACME or not router_settings.is_local(name)
    return settings.check_names and is_public and not name.startswith("*")


def _is_ordered(name: str, source: Provenance, settings: RouterSettings) -> bool:
    return source is Provenance.ACME and not router_settings.needs_own_certificate(name, settings)


def _takes_advice(record: Certificate, settings: RouterSettings, now: int) -> bool:
    return record.issued_by == settings.directory and record.order is None and now < record.renew_at


def _is_unsettled(view: Reader, name: str, source: Provenance | None, now: int) -> bool:
    """Whether a name's record needs a write that takes no network. `source` is None for a name without routes."""
    record = view.get(Certificate, name)
    if source is None:
        return record is not None and schedule.kept_until(record) <= now
    record = record or Certificate(id=name)
    if source is Provenance.SECRET:
        return _from_secrets(view, record) != record
    is_good = record.not_before <= now < record.renew_at  # a clock that was ahead has made one that is not valid yet
    return source is Provenance.LOCAL and (record.issued_by != Provenance.LOCAL or not is_good)


def _from_secrets(view: Reader, record: Certificate) -> Certificate:
    """The record with the certificate that the name's services name. Of several, the one that lasts longest wins."""
    found, error = [], ""
    for service, wanted in claimants(view, record.id):
        if wanted.secrets:
            try:
                found.append(own_certificate(view, service.spec, wanted))
            except ValueError as problem:
                error = f"label {routes.CERTIFICATE} of service {service.spec.name}: {problem}"
    if found:
        record = schedule.installed(record, max(found, key=lambda site: site.not_after), Provenance.SECRET.value)
    return replace(record, error=error)
