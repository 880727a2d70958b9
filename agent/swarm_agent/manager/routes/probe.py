"""Checks that a name leads to this cluster's routers, in the way that a CA will.

The leader asks each address of the name for a random challenge. Only our routers know the answer. So the check also
passes through NAT, floating addresses and load balancers, which a comparison of addresses would not.
"""

from __future__ import annotations

import asyncio
import enum
import secrets
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import aiohttp

from swarm_agent.model import host_use
from swarm_agent.model.objects import Node
from swarm_agent.model.routes import CHALLENGE_PATH, is_router
from swarm_agent.transfers.threads import in_thread

TIMEOUT = 10.0  # seconds for one address
MAX_ADDRESSES = 32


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

    async def check(self, name: str, thumbprint: str, nodes: Sequence[Node]) -> NameVerdict:
        """Resolve the name and ask its addresses."""
        try:
            addresses = sorted(set(await asyncio.wrap_future(in_thread(lambda: self.resolve(name)))))[:MAX_ADDRESSES]
        except OSError as error:
            if error.errno not in (socket.EAI_NONAME, socket.EAI_NODATA):
                return NameVerdict(f"the leader cannot resolve {name}: {error.strerror or error}")
            addresses = []
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=TIMEOUT)) as session:
            answers = await asyncio.gather(*(self._ask(session, name, one, thumbprint) for one in addresses))
        return judge(name, dict(zip(addresses, answers, strict=True)), nodes)

    async def _ask(self, session: aiohttp.ClientSession, name: str, address: str, thumbprint: str) -> PortAnswer:
        token = secrets.token_urlsafe(32)
        url = f"http://{f'[{address}]' if ':' in address else address}:{self.port}{CHALLENGE_PATH}{token}"
        try:
            async with session.get(url, headers={"Host": name}, allow_redirects=False) as response:
                body = b""
                while len(body) < 1024 and (piece := await response.content.read(1024)):
                    body += piece
        except aiohttp.ClientResponseError:  # not HTTP
            return PortAnswer.OTHER
        except (aiohttp.ClientError, OSError):
            return PortAnswer.NONE
        is_ours = response.status == 200 and body.rstrip() == f"{token}.{thumbprint}".encode()
        return PortAnswer.OURS if is_ours else PortAnswer.OTHER


def judge(name: str, answers: Mapping[str, PortAnswer], nodes: Sequence[Node]) -> NameVerdict:
    """Decide from each address's answer. A silent address beside a good one does not stop an order: a host that is
    down, or a leader without IPv6, must not let the certificate expire."""
    if not answers:
        return NameVerdict(f"{name} has no address in DNS: add an A or AAAA record that points to a router")
    wrong = [address for address, answer in answers.items() if answer is PortAnswer.OTHER]
    silent = [address for address, answer in answers.items() if answer is PortAnswer.NONE]
    if not wrong and not silent:
        return NameVerdict()
    address = (wrong or silent)[0]
    reason = f"{name} points to {address}, {_about(address, answers[address], nodes)}"
    return NameVerdict(misdirected=reason) if wrong or len(silent) == len(answers) else NameVerdict(doubt=reason)


def _about(address: str, answer: PortAnswer, nodes: Sequence[Node]) -> str:
    owners = sorted((node for node in nodes if address in _addresses(node)), key=is_router)
    symptom = (
        "another web server answers on its port 80" if answer is PortAnswer.OTHER else "its port 80 does not answer"
    )
    if not owners:
        return f"which is no host of this cluster, and {symptom}"
    host = owners[-1].description.hostname or owners[-1].id
    if not is_router(owners[-1]):
        return f"which is {host}, but that host is no router"
    return f"which is the router {host}, but {symptom}"


def _addresses(node: Node) -> set[str]:
    own = (use.subnet for use in node.host_uses if use.kind in (host_use.MEMBER, host_use.ADDRESS))
    return {node.status.addr, *own}
