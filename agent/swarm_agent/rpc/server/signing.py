"""Node certificates, signed by the cluster itself or by an external authority.

As in Swarm, the manager uses an external authority for the current root if one is configured. Otherwise it signs with
the stored key. An external authority uses cfssl's protocol: the manager posts request, subject and names as JSON, and
authenticates with its own certificate. It uses the first answer with the correct root, subject and key.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
import ssl
from collections.abc import Callable, Iterable
from urllib.parse import urlsplit

import aiohttp
import msgspec

from swarm_agent.manager.control.roots import external_urls
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.model.objects import Cluster
from swarm_agent.pki import authority
from swarm_agent.pki.authority import ROLE_UNITS, Authority, Identity

log = logging.getLogger(__name__)

EXTERNAL_TIMEOUT = 10.0  # seconds for one URL
REACH_TIMEOUT = 5.0  # seconds for a reachability check, as in Swarm

ExternalContext = Callable[[str], ssl.SSLContext]
"""Creates the TLS context for connections to an external authority under the given root (PEM)."""


class SigningFailed(ClusterError):
    """No authority signed. The message says which, and why."""


async def sign(cluster: Cluster, csr: str, identity: Identity, context: ExternalContext) -> str:
    """Sign a request; returns the certificate (PEM). During a root rotation, the cross-signed root is appended.

    Raises InvalidArgument for an invalid request, SigningFailed when no authority signs.
    """
    root, key = cluster.wanted_root
    ca = cluster.spec.ca_config
    urls = external_urls(ca, root, cluster.ca_cert)
    if urls:
        cert = await _sign_externally(urls, root, csr, identity, context(root))
    elif key:
        now, life = datetime.datetime.now(datetime.UTC), datetime.timedelta(microseconds=ca.node_cert_expiry // 1000)
        cert = await asyncio.to_thread(Authority(root, key).issue, csr, identity, now, life)
    else:
        raise SigningFailed("the cluster has neither the key of its root certificate nor an external CA for it")
    return cert + cluster.cross_signed


async def reaches(urls: Iterable[str], context: ssl.SSLContext) -> bool:
    """Whether one of the external authorities accepts connections and has the right certificate."""
    return any(await asyncio.gather(*(_answers(url, context) for url in urls)))


async def _answers(url: str, context: ssl.SSLContext) -> bool:
    parts = urlsplit(url)
    secure = parts.scheme == "https"
    try:
        async with asyncio.timeout(REACH_TIMEOUT):
            port = parts.port or (443 if secure else 80)
            _, writer = await asyncio.open_connection(parts.hostname, port, ssl=context if secure else None)
    except (OSError, TimeoutError, ValueError) as error:
        log.warning("the external CA %s is unreachable or not valid: %s", url, reason_of(error))
        return False
    writer.close()
    return True


async def _sign_externally(urls: list[str], root: str, csr: str, identity: Identity, context: ssl.SSLContext) -> str:
    failures = []
    for url in urls:
        try:
            async with asyncio.timeout(EXTERNAL_TIMEOUT):
                return check_external(await _ask(url, csr, identity, context), root, csr, identity)
        except (aiohttp.ClientError, OSError, TimeoutError, ValueError, ClusterError) as error:
            failures.append(f"{url}: {reason_of(error)}")
            log.warning("the external CA did not sign for node %s: %s", identity.node_id, failures[-1])
    raise SigningFailed("no external CA signed the certificate: " + "; ".join(failures))


async def _ask(url: str, csr: str, identity: Identity, context: ssl.SSLContext) -> str:
    """Call cfssl's `sign`."""
    unit = ROLE_UNITS[identity.role]
    request = {
        "certificate_request": csr,
        "hosts": [unit, identity.node_id],
        "subject": {"CN": identity.node_id, "names": [{"O": identity.cluster_id, "OU": unit}]},
    }
    async with aiohttp.ClientSession() as http, http.post(url, json=request, ssl=context) as response:
        answer = msgspec.json.decode(await response.read())
        if not isinstance(answer, dict) or not answer.get("success"):
            errors = answer.get("errors") if isinstance(answer, dict) else None
            raise SigningFailed(f"status {response.status}, {errors or 'no reason given'}")
        return str(answer["result"].get("certificate", "")) if isinstance(answer.get("result"), dict) else ""


def check_external(cert: str, root: str, csr: str, identity: Identity) -> str:
    """Verify that an external authority's certificate matches the request, and return it. Raises SigningFailed."""
    try:
        leaf = authority.certificates_in(cert)[0]
        if authority.identity_of_pem(leaf) != identity:
            raise SigningFailed("it signed names that were not requested")
    except ClusterError as error:
        raise SigningFailed(f"its answer cannot be used: {error}") from None
    if not authority.is_request_of(csr, leaf):
        raise SigningFailed("it signed a key that was not requested")
    unit = ROLE_UNITS[identity.role]
    if not authority.has_name(leaf, unit):  # clients recognize a manager by it
        raise SigningFailed(f"it left out the requested host name {unit}")
    if not authority.trusted(cert, root):
        raise SigningFailed("its certificate is not signed by the cluster's root")
    return "".join(authority.certificates_in(cert))
