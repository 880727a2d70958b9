"""Asks a registry which digest a tag means, with the settings of this host's engine.

The engine's own lookup downloads the manifest, and Docker Hub counts that as a pull. A HEAD request is free. So this
client downloads a manifest only when the digest is new. It follows the OCI distribution specification.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import ipaddress
import json
import re
import socket
import ssl
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp
from yarl import URL

from .references import full_name

HUB, HUB_SERVER = "docker.io", "https://registry-1.docker.io"
CERTIFICATES = Path("/etc/docker/certs.d")
TIMEOUT = aiohttp.ClientTimeout(total=8)
LONGEST = 4 << 20  # bytes of an answer
ACCEPT = ", ".join(
    (
        "application/vnd.oci.image.index.v1+json",
        "application/vnd.docker.distribution.manifest.list.v2+json",
        "application/vnd.oci.image.manifest.v1+json",
        "application/vnd.docker.distribution.manifest.v2+json",
    )
)
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
_REFUSALS = {
    401: "the registry wants a login, or refuses the stored one",
    403: "the registry denies access",
    404: "the registry does not have this tag",
    429: "the registry limits the requests",
}


class RegistryError(Exception):
    """The message is ours. It quotes nothing that a server has sent."""


class ResolvedTag(NamedTuple):
    """`parts`: the digests in an index; None if the digest was known."""

    digest: str
    parts: list[str] | None


class RegistryReply(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes


async def resolve_tag(tag: str, known: str, login: str, engine_info: Mapping[str, Any]) -> ResolvedTag:
    """`login` is an X-Registry-Auth, or "". `engine_info` is the engine's /info. Raises RegistryError."""
    host, _, path = full_name(tag).partition("/")
    repository, _, name = path.rpartition(":")
    settings = engine_info.get("RegistryConfig") or {}
    mirrors = [it.rstrip("/") for it in settings.get("Mirrors") or ()] if host == HUB else []
    is_insecure = host != HUB and await _is_insecure(host, settings)
    own = [HUB_SERVER] if host == HUB else [f"https://{host}", *([f"http://{host}"] if is_insecure else [])]
    errors = []
    async with aiohttp.ClientSession(timeout=TIMEOUT, cookie_jar=aiohttp.DummyCookieJar()) as session:
        for server in (*own, *mirrors):  # a mirror may be behind
            registry = Registry(session, engine_info, server, repository, is_insecure)
            try:
                return await registry.resolve(name, known, _read_login(login) if server in own else {})
            except RegistryError as error:
                errors.append(str(error))
            except (aiohttp.ClientError, OSError, ValueError) as error:
                errors.append(f"cannot reach {URL(server).authority}: {_describe_failure(error)}")
    raise RegistryError(errors[len(own) - 1] if errors[0].startswith("cannot reach") else errors[0])


class Registry:
    """One repository on one server. The methods raise RegistryError, and the errors of aiohttp."""

    def __init__(
        self,
        session: aiohttp.ClientSession,
        engine_info: Mapping[str, Any],
        server: str,
        repository: str,
        is_insecure: bool,
    ) -> None:
        self._session, self._engine_info, self._server = session, engine_info, server
        self._repository, self._is_insecure = repository, is_insecure

    async def resolve(self, name: str, known: str, login: Mapping[str, str]) -> ResolvedTag:
        url, headers = f"{self._server}/v2/{self._repository}/manifests/{name}", {"Accept": ACCEPT}
        reply = await self._send("HEAD", url, headers)
        challenge = reply.headers.get("WWW-Authenticate", "")
        for attempt in (login, {}) if login else ({},):  # an expired login is refused for public images too
            if reply.status in (401, 403) and (authorization := await self._authorize(challenge, attempt)):
                headers["Authorization"] = authorization
                reply = await self._send("HEAD", url, headers)
        if reply.status == 200 and known and reply.headers.get("Docker-Content-Digest") == known:
            return ResolvedTag(known, None)
        if reply.status in (200, 405):
            reply = await self._send("GET", url, headers)
        if reply.status != 200:
            raise RegistryError(_REFUSALS.get(reply.status, f"the registry answers with status {reply.status}"))
        manifest = _read_json(reply.body)
        if "manifests" not in manifest and "layers" not in manifest:
            raise RegistryError("the registry's answer is no manifest")
        parts = [str(it.get("digest")) for it in manifest.get("manifests") or () if isinstance(it, dict)]
        return ResolvedTag(f"sha256:{hashlib.sha256(reply.body).hexdigest()}", list(filter(_DIGEST.fullmatch, parts)))

    async def _authorize(self, challenge: str, login: Mapping[str, str]) -> str:
        """Return the header that answers a challenge, or ""."""
        credentials = f"{login.get('username', '')}:{login.get('password', '')}"
        basic = f"Basic {base64.b64encode(credentials.encode()).decode()}" if login.get("password") else ""
        if not challenge.lower().startswith("bearer"):
            return basic
        fields = {name.lower(): value for name, value in re.findall(r'(\w+)="([^"]*)"', challenge)}
        realm = URL(fields.get("realm", ""))
        if realm.scheme != "https" and not self._server.startswith("http://") and not self._is_insecure:
            raise RegistryError("the registry names a token service without HTTPS")
        query = {"service": fields.get("service", ""), "scope": f"repository:{self._repository}:pull"}
        if refresh := login.get("identitytoken"):
            form = query | {"grant_type": "refresh_token", "refresh_token": refresh, "client_id": "docker"}
            reply = await self._send("POST", realm, {}, form)
        else:
            reply = await self._send("GET", realm.update_query(query), {"Authorization": basic} if basic else {})
        answer = _read_json(reply.body) if reply.status == 200 else {}
        token = answer.get("token") or answer.get("access_token")
        return f"Bearer {token}" if token else ""

    async def _send(
        self, method: str, url: str | URL, headers: Mapping[str, str], form: Mapping[str, str] | None = None
    ) -> RegistryReply:
        tls = False if self._is_insecure else _make_context(URL(self._server).authority)
        proxy = _choose_proxy(URL(url), self._engine_info)
        async with self._session.request(method, url, headers=headers, data=form, ssl=tls, proxy=proxy) as reply:
            body = b""
            async for chunk in reply.content.iter_any():
                if len(body := body + chunk) > LONGEST:
                    raise RegistryError("the registry's answer is too long")
            return RegistryReply(reply.status, reply.headers, body)


def _read_json(data: bytes) -> dict[str, Any]:
    """Return {} for anything but an object."""
    try:
        found = json.loads(data)
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _read_login(header: str) -> dict[str, str]:
    try:
        fields = _read_json(base64.urlsafe_b64decode(header + "=="))
    except ValueError:
        return {}
    return {name.lower(): value for name, value in fields.items() if isinstance(value, str)}


async def _is_insecure(host: str, settings: Mapping[str, Any]) -> bool:
    """Return whether the engine's `insecure-registries` has the registry, by its name or by its address."""
    if index := (settings.get("IndexConfigs") or {}).get(host):
        return not index.get("Secure", True)
    ranges = [ipaddress.ip_network(it, strict=False) for it in settings.get("InsecureRegistryCIDRs") or ()]
    try:
        found = await asyncio.get_running_loop().getaddrinfo(URL(f"//{host}").host, None, type=socket.SOCK_STREAM)
    except (OSError, ValueError):
        return False
    return any(ipaddress.ip_address(entry[4][0]) in network for entry in found for network in ranges)


def _make_context(host: str) -> ssl.SSLContext:
    """Return a context with the system's CAs, and the engine's CAs and client certificates for a registry."""
    context = ssl.create_default_context()
    for file in sorted((CERTIFICATES / host).glob("*.crt")):
        context.load_verify_locations(file)
    for file in sorted((CERTIFICATES / host).glob("*.cert")):
        context.load_cert_chain(file, file.with_suffix(".key"))
    return context


def _choose_proxy(url: URL, engine_info: Mapping[str, Any]) -> str | None:
    proxy = engine_info.get("HttpsProxy" if url.scheme == "https" else "HttpProxy")
    exceptions = {"no": f"localhost,127.0.0.1,{engine_info.get('NoProxy') or ''}"}
    if not proxy or urllib.request.proxy_bypass_environment(url.authority, exceptions):  # type: ignore[attr-defined]
        return None
    if "@" in proxy:
        raise RegistryError("the engine's proxy needs a login, which the engine does not reveal")
    return str(proxy if "://" in proxy else f"http://{proxy}")


def _describe_failure(error: Exception) -> str:
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return "its certificate is not trusted"
    if isinstance(error, TimeoutError):
        return "it does not answer"
    cause = getattr(error, "os_error", error)
    return getattr(cause, "strerror", None) or "its answer is invalid"
