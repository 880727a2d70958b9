"""Checks that a name leads to this cluster's routers, in the way that a CA will.

The leader asks each address of the name for a random challenge. Only our routers know the answer. So the check also
passes through NAT, floating addresses and load balancers, which a comparison of addresses would not.

The host's resolver comes first, because it may have an internal view of the zone. But its cache keeps a wrong answer,
which the CA does not see. So the zone's own servers can overturn a bad verdict.

Like Boulder, it follows redirects to ports 80 and 443, and verifies no certificate. It follows them only to the
cluster's own names, so that no stranger's server can direct the leader's requests.
"""

from __future__ import annotations

import asyncio
import enum
import secrets
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import aiohttp
from yarl import URL

from swarm_agent.model.objects import Node
from swarm_agent.model.report import host_use
from swarm_agent.model.routing.routes import CHALLENGE_PATH, is_router
from swarm_agent.transfers.threads import run_blocking

from .zone_lookups import ZoneLookups

TIMEOUT = 10.0  # seconds for one address
MAX_ADDRESSES = 32
REDIRECTS, MAX_REDIRECTS = (301, 302, 307, 308), 10  # as in Boulder
_ADD_RECORD = ": add an A or AAAA record that points to a router"


class PortAnswer(enum.Enum):
    """What came from port 80 of an address."""

    OURS = enum.auto()
    OTHER = enum.auto()
    NONE = enum.auto()


class NameVerdict(NamedTuple):
    """See the fields of the same names in `Certificate`."""

    misdirected: str = ""
    doubt: str = ""


def resolve(name: str) -> list[str]:
    """A name's addresses, from the host's resolver. It blocks, and raises OSError."""
    return [str(found[4][0]) for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)]


@dataclass(frozen=True, slots=True)
class NameCheck:
    """Performs the check."""

    resolve: Callable[[str], list[str]] = resolve
    port: int = 80
    tls_port: int = 443
    ask_zone: Callable[[str], Awaitable[list[list[str]]]] = field(default_factory=lambda: ZoneLookups().find_addresses)

    async def check(
        self, name: str, thumbprint: str, nodes: Sequence[Node], is_routed: Callable[[str], bool]
    ) -> NameVerdict:
        """Resolve the name and ask its addresses."""
        try:
            addresses = await self._addresses(name)
        except OSError as error:
            if error.errno not in (socket.EAI_NONAME, socket.EAI_NODATA):
                return NameVerdict(f"the leader cannot resolve {name}: {error.strerror or error}")
            addresses = []
        return judge(name, await self._ask_all(name, thumbprint, is_routed, addresses), nodes)

    async def check_zone(
        self, name: str, thumbprint: str, nodes: Sequence[Node], is_routed: Callable[[str], bool]
    ) -> list[NameVerdict]:
        """Return a verdict for each different answer of the zone's servers, or none if they give no address."""
        lists = await self.ask_zone(name)
        answers = await self._ask_all(name, thumbprint, is_routed, [address for one in lists for address in one])
        by_server = ({address: answers[address] for address in one if address in answers} for one in lists)
        return [judge(name, its_answers, nodes) for its_answers in by_server] if answers else []

    async def _ask_all(
        self, name: str, thumbprint: str, is_routed: Callable[[str], bool], addresses: list[str]
    ) -> dict[str, PortAnswer]:
        addresses = sorted(set(addresses))[:MAX_ADDRESSES]
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False, force_close=True)) as session:
            answers = await asyncio.gather(*map(partial(self._ask, session, name, thumbprint, is_routed), addresses))
        return dict(zip(addresses, answers, strict=True))

    async def _addresses(self, name: str) -> list[str]:
        return await run_blocking(lambda: self.resolve(name))

    async def _ask(
        self, session: aiohttp.ClientSession, name: str, thumbprint: str, is_routed: Callable[[str], bool], address: str
    ) -> PortAnswer:
        token = secrets.token_urlsafe(32)
        url = first = URL(f"http://{name}{CHALLENGE_PATH}{token}")
        try:
            async with asyncio.timeout(TIMEOUT):
                for _ in range(MAX_REDIRECTS + 1):
                    at = address if url.raw_host == name else (await self._addresses(url.raw_host or ""))[0]
                    answer = await self._get(session, url, at)
                    if isinstance(answer, bytes):
                        return PortAnswer.OURS if answer == f"{token}.{thumbprint}".encode() else PortAnswer.OTHER
                    url = answer
                    is_standard_port = (url.scheme, url.port) in (("http", 80), ("https", 443))
                    if not is_standard_port or not is_routed(url.raw_host or ""):
                        break
        except (aiohttp.ClientResponseError, ValueError):  # not HTTP, or no address in the redirect
            pass
        except (aiohttp.ClientError, OSError):
            if url is first:
                return PortAnswer.NONE
        return PortAnswer.OTHER

    async def _get(self, session: aiohttp.ClientSession, url: URL, address: str) -> bytes | URL:
        """The beginning of a good answer, or where it redirects."""
        name, is_tls = url.raw_host or "", url.scheme == "https"
        target = url.with_host(address).with_port(self.tls_port if is_tls else self.port)
        async with session.get(
            target, headers={"Host": name}, server_hostname=name if is_tls else None, allow_redirects=False
        ) as response:
            if response.status in REDIRECTS and "Location" in response.headers:
                return url.join(URL(response.headers["Location"]))
            body = b""
            while response.status == 200 and len(body) < 1024 and (piece := await response.content.read(1024)):
                body += piece
        return body.rstrip()


def judge(name: str, answers: Mapping[str, PortAnswer], nodes: Sequence[Node]) -> NameVerdict:
    """Decide from each address's answer. A silent address beside a good one does not stop an order: a host that is
    down, or a leader without IPv6, must not let the certificate expire."""
    if not answers:
        return NameVerdict(f"{name} has no address in DNS{_ADD_RECORD}")
    wrong = [address for address, answer in answers.items() if answer is PortAnswer.OTHER]
    silent = [address for address, answer in answers.items() if answer is PortAnswer.NONE]
    if not wrong and not silent:
        return NameVerdict()
    address = (wrong or silent)[0]
    reason = f"{name} points to {address}, {_about(address, answers[address], nodes)}"
    return NameVerdict(misdirected=reason) if wrong or len(silent) == len(answers) else NameVerdict(doubt=reason)


def revise_verdict(cached: NameVerdict, of_zone: Sequence[NameVerdict], overruled: str) -> NameVerdict:
    """Return the verdict for a name that the resolver misdirects. The CA may ask any of the zone's servers.

    A finding that the CA has `overruled` keeps its words, by which schedule.py knows it."""
    faults = [verdict for verdict in of_zone if verdict.misdirected]
    if not of_zone or (faults and cached.misdirected == overruled):
        return cached
    if faults:
        return faults[0]
    stale = (
        "the name's DNS servers point to the routers, but the leader's resolver does not. Wait until its cache "
        f"expires, or correct your internal DNS. The resolver finds that {cached.misdirected.removesuffix(_ADD_RECORD)}"
    )
    return NameVerdict(doubt=max(verdict.doubt for verdict in of_zone) or stale)


def _about(address: str, answer: PortAnswer, nodes: Sequence[Node]) -> str:
    owners = sorted((node for node in nodes if address in collect_addresses(node)), key=is_router)
    symptom = (
        "another web server answers on its port 80" if answer is PortAnswer.OTHER else "its port 80 does not answer"
    )
    if not owners:
        return f"which is not a host of this cluster, and {symptom}"
    host = owners[-1].display_name
    if not is_router(owners[-1]):
        return f"which is {host}, but that host is not a router"
    return f"which is the router {host}, but {symptom}"


def collect_addresses(node: Node) -> set[str]:
    own = (use.subnet for use in node.host_uses if use.kind in (host_use.MEMBER, host_use.ADDRESS))
    return {node.status.addr, *own}
