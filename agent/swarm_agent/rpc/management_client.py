"""Client of the management plane: single requests, WebSockets, requests that must reach the leader, and joining.

A joining host has only a token and a manager's address. The token's digest verifies the root, and the root verifies the
manager. Only then does the host send the secret. This module writes nothing, so a failed join leaves no state.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import ssl
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, cast

import aiohttp
import msgspec

from swarm_agent.model import levels
from swarm_agent.model.errors import BadRequest, ClusterError, NoLeader, StatusError, Unavailable, message_of, reason_of
from swarm_agent.model.host.management import CertificateAnswer, CertificateRequest, ReadmissionRequest, RenewalRequest
from swarm_agent.model.report.host_use import HostUse
from swarm_agent.pki import authority, tls
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.pki.tokens import parse_token, root_digest

log = logging.getLogger(__name__)

REQUEST_TIMEOUT = 20.0  # seconds, Swarm's limit for a control request
LEADER_TIMEOUT = 10.0  # seconds to find a leader: enough for several elections
LEADER_CONNECT_TIMEOUT = 1.0  # seconds; managers are near, and a dead one must not hold up the search
RETRY = 0.1  # seconds between rounds over all managers
JOIN_CONNECT_TIMEOUT = 10.0  # seconds; a firewall that drops packets must not keep the user waiting for minutes
JOIN_LEADER_TIMEOUT = 60.0  # seconds for the managers to elect a leader: one that has just joined may be slow
JOIN_RETRY = 1.0  # seconds between requests to a manager that does not answer
REDIRECT = 421  # a follower's status; the message is the leader's address
NOT_LEADING = (500, 503)  # statuses after which another manager is tried
WEBSOCKET_ERRORS = (aiohttp.ClientError, OSError, TimeoutError)
_SILENCE = (errno.EHOSTUNREACH, errno.ETIMEDOUT)


class RemoteError(StatusError):
    """An error response from a manager, with its message and status."""


class Unreachable(Unavailable):
    """The connection failed before the request was sent, so it is safe to try another manager."""


class ConnectTimeout(Unreachable):
    """Nothing answers at the address: the host is down or busy, or a firewall drops the packets."""


@dataclass(frozen=True, slots=True)
class LeaderClient:
    """Sends requests to the leader. A follower redirects to it."""

    context: Callable[[], ssl.SSLContext]
    managers: Callable[[], Iterable[str]]  # the addresses (host:port) to ask, the likeliest leader first
    reach: Callable[[str], str] = str  # maps an address to the one to connect to

    async def post(self, path: str, body: bytes, patience: float = LEADER_TIMEOUT) -> bytes:
        """Like `ask`, but returns only the answer's body."""
        _, answer = await self.ask(path, body, patience)
        return answer

    async def ask(self, path: str, body: bytes, patience: float) -> tuple[str, bytes]:
        """POST to the leader; returns its address and the answer's body. Waits up to `patience` seconds for a leader.

        Raises RemoteError when the leader refuses, NoLeader or the last failure when there is no leader, Unavailable
        when the connection breaks. In the last case, the leader may have executed the request."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + patience
        while True:
            failure: ClusterError = NoLeader()
            seen: set[str] = set()
            addresses = list(self.managers())
            while address := next((one for one in addresses if one and one not in seen), ""):
                seen.add(address)
                try:
                    return address, await call("POST", self.reach(address), path, self.context(), body)
                except Unreachable as error:
                    # A manager's error is more informative than a failed connection.
                    if not isinstance(failure, RemoteError):
                        failure = error
                except RemoteError as refusal:
                    if refusal.status == REDIRECT:
                        addresses.insert(0, str(refusal))
                    elif refusal.status in NOT_LEADING:
                        failure = refusal
                    else:
                        raise
            if loop.time() > deadline:
                raise failure
            await asyncio.sleep(RETRY)

    async def certify(
        self, path: str, request: Callable[..., msgspec.Struct], root: str, patience: float
    ) -> tuple[str, NodeCertificate]:
        """Get a certificate under `root` for a new key. `request(csr=…)` builds the body. Also returns the leader's
        address."""
        key = await asyncio.to_thread(authority.new_key)
        body = msgspec.json.encode(request(csr=authority.new_signing_request(key)))
        leader, answer = await self.ask(path, body, patience)
        cert = msgspec.json.decode(answer, type=CertificateAnswer).certificate
        if not authority.trusted(cert, root):
            raise BadRequest(f"the manager at {leader} sent a certificate that no trusted root has signed")
        return leader, NodeCertificate(root, cert, key)

    async def renew(self, root: str) -> NodeCertificate:
        """Get a member's next certificate, with its current role."""
        _, certificate = await self.certify("/v1/renew", RenewalRequest, root, LEADER_TIMEOUT)
        return certificate


async def request_admission(
    remote: str,
    token: str,
    availability: str,
    hostname: str,
    uses: Iterable[HostUse] = (),
    cannot_encrypt: str = "",
    data_path: str = "",
) -> tuple[str, NodeCertificate]:
    """Join the cluster of `token` through the manager at `remote` (host:port). Retries forever while nothing answers.
    Returns the leader's address and the new member's certificate, which names its id, role and cluster.

    Raises Unavailable when the connection is refused or breaks, BadRequest when the root does not match the token,
    RemoteError when the manager refuses, or when the managers have no leader for JOIN_LEADER_TIMEOUT seconds.
    """
    digest = parse_token(token)
    root = (await _fetch_root(remote)).decode("ascii", "replace")
    if root_digest(root) != digest:
        raise BadRequest(f"remote CA does not match fingerprint. Expected: {digest.hex()}")
    context = tls.of_managers(tls.root_only_context(root))
    # This call fails at once if the host has no manager's certificate. `certify` would retry for a minute.
    await call("GET", remote, "/v1/root", context, connect_timeout=JOIN_CONNECT_TIMEOUT)
    request = partial(
        CertificateRequest,
        token=token.strip(),
        availability=availability,
        hostname=hostname,
        level=levels.CURRENT,
        host_uses=list(uses),
        cannot_encrypt=cannot_encrypt,
        data_path=data_path,
    )
    leader = LeaderClient(lambda: context, lambda: [remote])
    return await leader.certify("/v1/certificate", request, root, JOIN_LEADER_TIMEOUT)


async def request_readmission(remotes: list[str], token: str, expired: NodeCertificate) -> tuple[str, NodeCertificate]:
    """Get a new certificate for the node of an expired one. Returns the leader's address and the certificate. The roots
    that the node already trusts verify the manager. Raises ClusterError."""
    parse_token(token)
    context = tls.of_managers(tls.root_only_context(expired.root))

    def request(csr: str) -> ReadmissionRequest:
        proof = authority.signature(expired.key, csr.encode())
        return ReadmissionRequest(token=token.strip(), csr=csr, certificate=expired.cert, proof=proof)

    leader = LeaderClient(lambda: context, lambda: remotes)
    try:
        return await leader.certify("/v1/readmit", request, expired.root, LEADER_TIMEOUT)
    except Unreachable as error:
        raise Unavailable(
            f"no manager of this node's cluster accepts a connection: {error}. Check that the managers are active, "
            "and that this host's clock is right"
        ) from None


async def _fetch_root(remote: str) -> bytes:
    """Fetch the root, retrying while the manager does not answer. It may be starting, so a refused connection after
    that is retried too."""
    context, was_silent = tls.first_contact_context(), False
    while True:
        try:
            return await call("GET", remote, "/v1/root", context, connect_timeout=JOIN_CONNECT_TIMEOUT)
        except Unreachable as error:
            if not was_silent and not isinstance(error, ConnectTimeout):
                raise
            if not was_silent:
                log.info("the manager at %s does not answer; retrying: %s", remote, error)
            was_silent = True
        await asyncio.sleep(JOIN_RETRY)


async def open_websocket(
    remote: str, path: str, context: ssl.SSLContext, seconds: float, **options: Any
) -> aiohttp.ClientWebSocketResponse:
    """Open a WebSocket to a manager within `seconds`. `options` are aiohttp's. Raises one of WEBSOCKET_ERRORS."""
    http, url = aiohttp.ClientSession(), f"wss://{remote}{path}"
    try:
        async with asyncio.timeout(seconds):
            socket = await http.ws_connect(url, ssl=context, server_hostname=tls.MANAGER_NAME, **options)
    except BaseException:
        await http.close()
        raise
    http.detach()  # its only connection now belongs to the WebSocket
    return cast(aiohttp.ClientWebSocketResponse, socket)


async def call(
    method: str,
    remote: str,
    path: str,
    context: ssl.SSLContext,
    body: bytes | None = None,
    *,
    connect_timeout: float = LEADER_CONNECT_TIMEOUT,
) -> bytes:
    """Send one request to a manager; returns the answer's body. Raises RemoteError for an error response, and
    Unreachable or Unavailable with gRPC's text."""
    url, name = f"https://{remote}{path}", tls.MANAGER_NAME if context.check_hostname else None
    timeout = aiohttp.ClientTimeout(total=REQUEST_TIMEOUT, sock_connect=connect_timeout)
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout) as session,
            session.request(method, url, data=body, ssl=context, server_hostname=name) as response,
        ):
            answer = await response.read()
            if response.status != 200:
                raise RemoteError(response.status, message_of(answer))
            return answer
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
