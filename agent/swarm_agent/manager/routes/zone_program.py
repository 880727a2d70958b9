"""A program that asks authoritative DNS servers for addresses, past every cache (system/helper_process.py).

It follows the delegations from the top-level domain down, because a cache may also hold a domain's former servers. The
resolver only finds that domain's servers, and the addresses that a delegation leaves out.
"""

from __future__ import annotations

import contextlib
import json
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.query
import dns.rcode
import dns.resolver
from dns.message import Message
from dns.name import Name
from dns.rdatatype import AAAA, CNAME, NS, A, RdataType
from dns.rrset import RRset

QUERY_TIMEOUT = 1.5  # seconds
MAX_ALIASES = 8

Answers = set[tuple[str, ...]]
"""The different lists of addresses that a zone's servers give. The set is empty if no server answers."""


class _DelegationWalk:
    """The lookup of one name. After `seconds`, all further servers count as silent."""

    def __init__(self, resolvers: list[str], seconds: float) -> None:
        self._resolver = dns.resolver.Resolver(configure=not resolvers)
        if resolvers:
            self._resolver.nameservers = resolvers
        self._deadline = time.monotonic() + seconds
        self._aliases_left = MAX_ALIASES

    def find_answers(self, name: Name) -> Answers:
        """Return the answers for a name, starting at the highest zone that the resolver knows."""
        for depth in range(2, len(name) + 1):
            if servers := self._resolve(name.split(depth)[1], NS):
                return self._ask_zone(name, servers[0], [])
        return set()

    def _ask_zone(self, name: Name, servers: RRset, glue: list[RRset]) -> Answers:
        answers: Answers = set()
        aliases: set[Name] = set()
        for server in servers:
            for address in self._list_addresses(server.target, glue):
                if (reply := self._ask_server(address, name, A)) is None:
                    continue
                if not reply.flags & dns.flags.AA:
                    if delegation := _find_delegation(reply, name, servers.name):
                        return self._ask_zone(name, delegation, reply.additional)
                elif alias := _select_values(reply.answer, name, CNAME):
                    aliases.add(dns.name.from_text(alias[0]))
                elif (ipv6 := self._ask_server(address, name, AAAA)) is not None:
                    answers.add(_select_values([*reply.answer, *ipv6.answer], name, A, AAAA))
                break
        for target in aliases:
            self._aliases_left -= 1
            answers |= self.find_answers(target) if self._aliases_left >= 0 else {()}
        return answers

    def _list_addresses(self, server: Name, glue: list[RRset]) -> Iterator[str]:
        """Yield one address of each IP version."""
        for kind in (A, AAAA):
            found = _select_values(glue, server, kind) or _select_values(self._resolve(server, kind), server, kind)
            yield from found[:1]

    def _resolve(self, name: Name, kind: RdataType) -> list[RRset]:
        try:
            answer = self._resolver.resolve(name, kind, lifetime=self._deadline - time.monotonic())
        except dns.exception.DNSException:
            return []
        return [records for records in answer.response.answer if (records.name, records.rdtype) == (name, kind)]

    def _ask_server(self, address: str, name: Name, kind: RdataType) -> Message | None:
        if time.monotonic() < self._deadline:
            question = dns.message.make_query(name, kind, use_edns=0, flags=0)
            with contextlib.suppress(dns.exception.DNSException, OSError, EOFError):
                reply, _ = dns.query.udp_with_fallback(question, address, timeout=QUERY_TIMEOUT)
                if reply.rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
                    return reply
        return None


def _select_values(section: list[RRset], name: Name, *kinds: RdataType) -> tuple[str, ...]:
    matching = [records for records in section if records.name == name and records.rdtype in kinds]
    return tuple(sorted(record.to_text() for records in matching for record in records))


def _find_delegation(reply: Message, name: Name, zone: Name) -> RRset | None:
    """Return the servers of a zone between this zone and the name."""
    for records in reply.authority:
        if records.rdtype == NS and name.is_subdomain(records.name) and len(records.name) > len(zone):
            return records
    return None


def main() -> None:
    arguments = json.load(sys.stdin)

    def look_up(name: str) -> list[tuple[str, ...]]:
        walk = _DelegationWalk(arguments["resolvers"], arguments["seconds"])
        return sorted(walk.find_answers(dns.name.from_text(name)))

    names = arguments["names"]
    with ThreadPoolExecutor(len(names)) as pool:
        json.dump({"result": dict(zip(names, pool.map(look_up, names), strict=True))}, sys.stdout)


if __name__ == "__main__":
    main()
