"""HTTP client of the management plane: single requests, and requests that must reach the leader."""

from __future__ import annotations

import asyncio
import errno
import os
import ssl
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass

import aiohttp
import msgspec

from swarm_agent.model.errors import ClusterError, NoLeader, Unavailable, message_of, reason_of
from swarm_agent.model.management import CertificateAnswer, RenewalRequest
from swarm_agent.pki import authority, tls
from swarm_agent.pki.files import NodeCertificate

from .certificates import CertificateHolder

REQUEST_TIMEOUT = 20.0  # seconds, Swarm's limit for a control request
LEADER_TIMEOUT = 10.0  # seconds to find a leader: enough for several elections
LEADER_CONNECT_TIMEOUT = 1.0  # seconds; managers are near, and a dead one must not hold up the search
RETRY = 0.1  # seconds between rounds over all managers
NOT_LEADING = (421, 500, 503)  # statuses after which another manager is tried
_SILENCE = (errno.EHOSTUNREACH, errno.ETIMEDOUT)


class RemoteError(ClusterError):
    """An error response from a manager, with its message and status."""

    def __init__(self, status: int, message: str) -> None:
        self.status = status
        super().__init__(message)


class Unreachable(Unavailable):
    """The connection failed before the request was sent, so it is safe to try another manager."""


class ConnectTimeout(Unreachable):
    """Nothing answers at the address: the host is down or busy, or a firewall drops the packets."""


@dataclass(frozen=True, slots=True)
class LeaderClient:
    """A member's requests to the leader, with its certificate. `managers` and `reach`: see `ask_leader`."""

    certificates: CertificateHolder
    managers: Callable[[], Iterable[str]]
    reach: Callable[[str], str] = str

    async def post(self, path: str, body: bytes, patience: float = LEADER_TIMEOUT) -> bytes:
        """POST to the leader; returns the answer's body. Raises what `ask_leader` raises."""
        _, answer = await ask_leader(self.managers, path, self.certificates.client_context, body, patience, self.reach)
        return answer

    async def renew(self) -> NodeCertificate:
        """Request a certificate for a new key, with this node's current role."""
        key = await asyncio.to_thread(authority.new_key)
        request = RenewalRequest(csr=authority.new_signing_request(key))
        answer = msgspec.json.decode(await self.post("/v1/renew", msgspec.json.encode(request)), type=CertificateAnswer)
        root = self.certificates.current.root
        if not authority.trusted(answer.certificate, root):
            raise ClusterError("the manager sent a certificate that is not signed by a trusted root")
        return NodeCertificate(root, answer.certificate, key)


async def ask_leader(
    managers: Callable[[], Iterable[str]],
    path: str,
    context: Callable[[], ssl.SSLContext],
    body: bytes,
    patience: float,
    reach: Callable[[str], str] = str,
) -> tuple[str, bytes]:
    """POST to the leader; returns its address and the answer's body. Waits up to `patience` seconds for a leader.

    `managers()`: the addresses (host:port) to ask, the likeliest leader first. A follower redirects to the leader.
    `reach(address)`: maps an address to the one to connect to.

    Raises RemoteError when the leader refuses, NoLeader or the last failure when there is no leader, Unavailable when
    the connection breaks. In the last case, the leader may have executed the request."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + patience
    while True:
        failure: ClusterError = NoLeader()
        seen: set[str] = set()
        addresses = deque(managers())
        while addresses:
            address = addresses.popleft()
            if address in seen:
                continue
            seen.add(address)
            try:
                status, answer = await call(
                    "POST", reach(address), path, context(), body, connect_timeout=LEADER_CONNECT_TIMEOUT
                )
            except Unreachable as error:
                # A manager's error is more informative than a failed connection.
                if not isinstance(failure, RemoteError):
                    failure = error
                continue
            if status == 200:
                return address, answer
            refusal = RemoteError(status, message_of(answer))
            if status not in NOT_LEADING:
                raise refusal
            if status == 421:
                addresses.appendleft(str(refusal))
            else:
                failure = refusal
        if loop.time() > deadline:
            raise failure
        await asyncio.sleep(RETRY)


async def call(
    method: str,
    remote: str,
    path: str,
    context: ssl.SSLContext,
    body: bytes | None = None,
    *,
    connect_timeout: float,
) -> tuple[int, bytes]:
    """Send one request to a manager; returns status and body. Raises Unreachable or Unavailable with gRPC's text."""
    url, name = f"https://{remote}{path}", tls.MANAGER_NAME if context.check_hostname else None
    timeout = aiohttp.ClientTimeout(total=REQUEST_TIMEOUT, sock_connect=connect_timeout)
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout) as session,
            session.request(method, url, data=body, ssl=context, server_hostname=name) as response,
        ):
            return response.status, await response.read()
    except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
        silent = isinstance(error, TimeoutError) or getattr(error, "errno", 0) in _SILENCE
        raise (ConnectTimeout if silent else Unreachable)(_dialing(remote, error)) from None
    except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as error:
        raise Unavailable(_dialing(remote, error)) from None


def _dialing(remote: str, error: BaseException) -> str:
    return (
        "rpc error: code = Unavailable desc = connection error: desc = "
        f'"transport: Error while dialing: dial tcp {remote}: {_reason(error)}"'
    )


def _reason(error: BaseException) -> str:
    """The system's text for a failed connection, as Go prints it."""
    if isinstance(error, TimeoutError):
        return "i/o timeout"
    cause = getattr(error, "certificate_error", None) or getattr(error, "os_error", None) or error
    if isinstance(cause, ssl.SSLError):  # an OSError whose number is OpenSSL's
        return f"authentication handshake failed: {getattr(cause, 'verify_message', '') or cause.reason or cause}"
    if isinstance(cause, OSError) and cause.errno and cause.errno > 0:
        return f"connect: {os.strerror(cause.errno).lower()}"
    return reason_of(error)
