"""Answers a query from the zones that are visible to the client (pure).

The first zone that has a short name answers it. NAME.NETWORK searches only that network's zone. Other queries go to the
upstream resolvers, except reverse lookups of addresses in a cluster network.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterator
from typing import Any

from dnslib import AAAA, CLASS, PTR, QTYPE, RCODE, RR, SRV, A

from swarm_agent.model.network.rows import EndpointRow

from .messages import Answer, Question, denial, make_answer
from .zones import Key, Record, Records, ServiceRecord, UnsignedName, Zone, own_addresses

TTL = 2  # seconds
DENIAL_TTL = 1  # seconds; short because a service may be created at any moment

REVERSE = ((".in-addr.arpa", 4), (".ip6.arpa", 32))


class ZoneView:
    """The zones visible to a client. With `qualified`, only NAME.NETWORK resolves (for the loopback listener).
    `asker` is the client's row, if it has links or takes its service's names for its own."""

    def __init__(self, zones: tuple[Zone, ...], *, qualified: bool = False, asker: EndpointRow | None = None) -> None:
        self._links = dict(asker.links) if asker is not None else {}
        self._own = own_addresses(asker, zones) if asker is not None and asker.own_name else {}
        self._zones = zones
        self._by_name = {zone.name: zone for zone in zones}
        self._unqualified = () if qualified else zones

    def answer(self, question: Question) -> Answer | None:
        """The answer, or None if the query must go to the upstream resolvers."""
        if question.rcode:
            return make_answer(question, rcode=question.rcode)
        if question.qclass not in (CLASS.IN, QTYPE.ANY):
            return make_answer(question, rcode=RCODE.REFUSED)
        found = self.lookup(question.name) if question.name else None
        if found is None:
            return None
        records = [_encoded(question.labels, one) for one in found if question.qtype in (_type(one), QTYPE.ANY)]
        if not records:
            rcode = RCODE.NOERROR if found else RCODE.NXDOMAIN
            return make_answer(question, rcode=rcode, authoritative=True, authority=[denial(question, DENIAL_TTL)])
        # The addresses of SRV targets save the client a second query.
        targets = {record.target for record in found if isinstance(record, ServiceRecord)}
        glue = [_encoded(name, one) for name in targets for one in self.lookup(name) or () if isinstance(one, bytes)]
        return make_answer(question, authoritative=True, answers=records, additional=glue)

    def lookup(self, name: str) -> Records | None:
        """The records of a name (lower case, no trailing dot), or None if the name is not in the cluster."""
        for ending, count in REVERSE:
            if name.endswith(ending):
                return self._reverse(name.removesuffix(ending), count)
        denied: Records | None = () if name in self._links else None
        for key in (str, UnsignedName):
            for found in self._matches(self._links.get(name, name), key):
                if found:
                    return tuple(self._own.get(record, record) for record in found)
                denied = found
        return denied

    def _matches(self, name: str, key: Callable[[str], Key]) -> Iterator[Records]:
        """All records that match a name, best match first."""
        for zone in self._unqualified:
            if (found := zone.get(key(name))) is not None:
                yield found
        # Network names and aliases may contain dots, so try to split the name at every dot.
        at = name.find(".")
        while at >= 0:
            network = self._by_name.get(name[at + 1 :])
            if network is not None and (found := network.get(key(name[:at]))) is not None:
                yield found
            at = name.find(".", at + 1)

    def _reverse(self, name: str, count: int) -> Records | None:
        address = _reversed_address(name, count)
        if address is None:
            return None
        inside = [zone for zone in self._zones if zone.contains(address)]
        known = (found for zone in inside if (found := zone.get(address)))
        return next(known, ()) if inside else None


def _type(record: Record) -> Any:
    if isinstance(record, bytes):
        return QTYPE.A if len(record) == 4 else QTYPE.AAAA
    return QTYPE.PTR if isinstance(record, str) else QTYPE.SRV


def _encoded(name: str | tuple[bytes, ...], record: Record) -> RR:
    if isinstance(record, bytes):
        data = A(tuple(record)) if len(record) == 4 else AAAA(tuple(record))
    else:
        data = PTR(record) if isinstance(record, str) else SRV(0, 1, record.port, record.target)
    return RR(name, _type(record), CLASS.IN, TTL, data)


def _reversed_address(name: str, count: int) -> bytes | None:
    parts = name.split(".")[::-1]
    if len(parts) != count:
        return None
    text = ".".join(parts) if count == 4 else ":".join("".join(parts[at : at + 4]) for at in range(0, 32, 4))
    try:
        return ipaddress.ip_address(text).packed
    except ValueError:
        return None
