"""The web server of the page.

| Request | Answer |
|---|---|
| GET / and files | the page; anyone may load it, but it has cluster data only after sign-in |
| GET /?token=… | sets the cookie and redirects to /; for the one-time token of a local page |
| GET /session | who is signed in, or 401 |
| POST /sign-in, /sign-out | exchange a token for the cookie; delete the cookie |
| /api/… | the agent's answer to the same request without /api, if the role allows it |
| GET /terminal/TASK | a shell, for `operate` (terminal.py) |
| GET, POST /rollbacks/STACK | the plan of a rollback, and its submission, for `operate` (rollback.py) |
| GET, POST /backups/STACK | a stack's backups; POST lets the hosts read them first, for `operate` (backups.py) |
| GET, POST /restores/STACK/BACKUP | the plan of a restore, and its submission, for `operate` |
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from aiohttp import web

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError

from . import terminal
from .backups import list_backups, restore_backup
from .rollback import roll_back
from .rules import LOOPBACK, Role, User, host_name, is_allowed, is_same_origin
from .sign_in import ClusterTokens, LocalSignIn
from .upstream import USER, Upstream, send

MAX_BODY = 8 << 20
MAX_LINE = 16 << 10  # has room for the longest pattern of a search; aiohttp logs the start of a longer line
MAX_SIGN_IN = 4096  # bytes that an unauthenticated client may send
STATE = "/swarm-agent/v1/ui/state"
STATE_TIMEOUT = 2.0  # seconds that the page waits for the state
RECHECK_INTERVAL = 10.0  # seconds between checks that a stream's user is still signed in
_TASK = re.compile(r"[A-Za-z0-9]{1,64}")
_STACK = r"{stack:[A-Za-z0-9][\w.-]*}"

STATIC = Path(__file__).parent / "static"  # the built page
_TYPES = {".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}

HEADERS = {
    # Scripts and styles come from this server's files only.
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; "
        "connect-src 'self'; frame-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
TERMINAL = "/terminal.html"
TERMINAL_HEADERS = HEADERS | {
    # The terminal library creates style elements. So it gets its own page, in a frame of the main page.
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; connect-src 'self'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'self'"
    ),
    "X-Frame-Options": "SAMEORIGIN",
}

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Gateway:
    """Serves the page. With a local sign-in, it accepts only loopback host names and uses no TLS."""

    def __init__(self, upstream: Upstream, sign_in: LocalSignIn | ClusterTokens) -> None:
        self.upstream = upstream
        self._sign_in = sign_in
        self._local = isinstance(sign_in, LocalSignIn)
        limits = {"max_line_size": MAX_LINE}
        self.app = web.Application(client_max_size=MAX_BODY, middlewares=[self._guard], handler_args=limits)
        self.app.on_response_prepare.append(self._add_headers)
        self.app.router.add_get("/", self._index)
        self.app.router.add_get("/session", self._signed_in(self._session))
        self.app.router.add_post("/sign-in", self._post_sign_in)
        self.app.router.add_post("/sign-out", self._post_sign_out)
        self.app.router.add_route("*", "/api/{path:.*}", self._signed_in(self._api))
        self.app.router.add_get("/terminal/{task}", self._signed_in(self._terminal))
        for method in ("GET", "POST"):
            self.app.router.add_route(method, f"/rollbacks/{_STACK}", self._signed_in(self._rollback))
            self.app.router.add_route(method, f"/backups/{_STACK}", self._signed_in(self._backups))
            self.app.router.add_route(method, f"/restores/{_STACK}/{{backup}}", self._signed_in(self._restore))
        self.app.router.add_get("/{name:.+}", serve_file)

    # --- middleware for all requests ---------------------------------------------------------------------------------

    @web.middleware
    async def _guard(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Reject DNS rebinding, and cross-site requests that can change state."""
        if self._local and host_name(request.host) not in LOOPBACK:
            raise web.HTTPMisdirectedRequest(text="open this page as http://127.0.0.1 or http://localhost\n")
        headers = request.headers
        changes = request.method not in ("GET", "HEAD") or "Upgrade" in headers
        if changes and not is_same_origin(request.host, headers.get("Origin", ""), headers.get("Sec-Fetch-Site", "")):
            raise web.HTTPForbidden(text="the request comes from another site\n")
        return await handler(request)

    async def _add_headers(self, request: web.Request, response: web.StreamResponse) -> None:
        # No Strict-Transport-Security: it would apply to all ports of this host, including those of services.
        response.headers.update(TERMINAL_HEADERS if request.path == TERMINAL else HEADERS)

    # --- signing in --------------------------------------------------------------------------------------------------

    def _cookie(self, request: web.Request) -> str:
        """The cookie's name. Browsers share cookies across ports, so it includes the port to keep tunnels apart."""
        port = request.host.rpartition(":")[2]
        return f"{'' if self._local else '__Host-'}swarm-{port if port.isdecimal() else 'page'}"

    async def _user(self, request: web.Request) -> User | None:
        cookie = request.cookies.get(self._cookie(request), "")
        return await self._sign_in.who(cookie) if cookie else None

    async def _start_session(self, request: web.Request, token: str, response: web.Response) -> bool:
        content = await self._sign_in.exchange(token)
        if content:
            response.set_cookie(
                self._cookie(request), content, httponly=True, samesite="Strict", secure=not self._local, path="/"
            )
        return bool(content)

    async def _index(self, request: web.Request) -> web.StreamResponse:
        if self._local and "token" in request.query:  # cluster tokens are reusable, so they must not be in URLs
            response = web.Response(status=303, headers={"Location": "/", "Cache-Control": "no-store"})
            # On failure, the page asks for a token.
            await self._start_session(request, request.query["token"], response)
            return response
        user = await self._user(request)
        if user is None:
            return await serve_file(request)
        headers = {"Content-Type": "text/html; charset=utf-8", "Cache-Control": "no-store"}
        return await send(request, web.StreamResponse(headers=headers), self._first_screen(user), compress=True)

    async def _first_screen(self, user: User) -> AsyncIterator[bytes]:
        """Yield the page with the cluster's state embedded, so that the first frame shows it. The browser loads the
        page's assets while the agent computes the state."""
        page, end, rest = (STATIC / "index.html").read_bytes().partition(b"</body>")
        yield page
        with contextlib.suppress(TimeoutError):  # the page then fetches the state itself
            async with asyncio.timeout(STATE_TIMEOUT):
                status, state = await self.upstream.call("GET", STATE, user)
            if status == 200:
                session = json.dumps(asdict(user)).encode()
                data = b'{"session":%s,"state":%s}' % (session, state)
                # Escape <, so that no text from the cluster can close the element.
                yield b'<script type="application/json" id="first">%s</script>' % data.replace(b"<", rb"\u003c")
        yield end + rest

    async def _session(self, request: web.Request, user: User) -> web.Response:
        return web.json_response(asdict(user), headers={"Cache-Control": "no-store"})

    async def _post_sign_in(self, request: web.Request) -> web.Response:
        try:
            token = json.loads(await request.content.read(MAX_SIGN_IN))["token"]
        except (ValueError, KeyError, TypeError):
            return refusal(400, 'the body must be {"token": "…"}')
        response = web.Response(status=204)
        if not isinstance(token, str) or not await self._start_session(request, token.strip(), response):
            error = self._sign_in.error
            return refusal(503, error) if error else refusal(401, "this token is wrong, was used, or has expired")
        return response

    async def _post_sign_out(self, request: web.Request) -> web.Response:
        response = web.Response(status=204)
        response.del_cookie(self._cookie(request), path="/", secure=not self._local, httponly=True, samesite="Strict")
        return response

    def _signed_in(self, handler: Callable[[web.Request, User], Awaitable[web.StreamResponse]]) -> Handler:
        """Restrict a handler to signed-in users."""

        async def handle(request: web.Request) -> web.StreamResponse:
            user = await self._user(request)
            if user is None:
                ended = self._sign_in.error or self._sign_in.ENDED
                return refusal(401, "sign in first", reason=ended if self._cookie(request) in request.cookies else "")
            watching = asyncio.create_task(self._watch_token(request), name="signed-in")
            try:
                return await handler(request, user)
            finally:
                watching.cancel()

        return handle

    async def _watch_token(self, request: web.Request) -> None:
        """Close a streaming response's connection when the user's token expires or is revoked."""
        while True:
            await asyncio.sleep(RECHECK_INTERVAL)
            if await self._user(request) is None and request.transport is not None:
                request.transport.close()

    # --- the cluster -------------------------------------------------------------------------------------------------

    async def _api(self, request: web.Request, user: User) -> web.StreamResponse:
        path = request.rel_url.raw_path.removeprefix("/api")
        if not is_allowed(user.role, request.method, path):
            if user.role is Role.VIEW and is_allowed(Role.OPERATE, request.method, path):
                return refusal(403, "this token is read-only; changes need the role operate")
            return refusal(403, "the web page does not allow this request")
        return await self.upstream.forward(request, path, user)

    async def _terminal(self, request: web.Request, user: User) -> web.StreamResponse:
        if user.role is not Role.OPERATE:
            return refusal(403, "a shell needs the role operate")
        task = request.match_info["task"]
        if not _TASK.fullmatch(task):
            return refusal(404, "there is no such task")
        return await terminal.serve(request, self.upstream, task, user)

    async def _rollback(self, request: web.Request, user: User) -> web.Response:
        if user.role is not Role.OPERATE:
            return refusal(403, "a rollback needs the role operate")
        try:
            number = int(request.query["number"]) if "number" in request.query else None
        except ValueError:
            return refusal(400, "the deployment must be a number")
        return await self._ask(user, roll_back, request.match_info["stack"], number, user.name, _read_digest(request))

    async def _backups(self, request: web.Request, user: User) -> web.Response:
        refresh = request.method == "POST"
        if refresh and user.role is not Role.OPERATE:
            return refusal(403, "reading the repositories needs the role operate")
        return await self._ask(user, list_backups, request.match_info["stack"], refresh)

    async def _restore(self, request: web.Request, user: User) -> web.Response:
        if user.role is not Role.OPERATE:
            return refusal(403, "a restore needs the role operate")
        stack, backup = request.match_info["stack"], request.match_info["backup"]
        return await self._ask(user, restore_backup, stack, backup, user.name, _read_digest(request))

    async def _ask(self, user: User, operation: Callable[..., Any], *arguments: object) -> web.Response:
        """Answer with the dataclass that a blocking operation of the client library returns."""
        client = Client(self.upstream.socket, name=self.upstream.name)
        client.headers = {USER: user.name}
        try:
            answer = await asyncio.to_thread(operation, client, *arguments)
        except ClientError as error:
            return refusal(409, error.text)
        return web.json_response(asdict(answer), headers={"Cache-Control": "no-store"})


def _read_digest(request: web.Request) -> str | None:
    """Return the plan that a POST confirms. A GET only asks for the plan."""
    return request.query.get("digest", "") if request.method == "POST" else None


async def serve_file(request: web.Request) -> web.Response:
    """Serve the requested file, or 404. Browsers cache it and revalidate it on every use."""
    name = request.match_info.get("name", "index.html")
    path = next((file for file in STATIC.iterdir() if file.name == name and file.suffix in _TYPES), None)
    if path is None:
        raise web.HTTPNotFound(text="there is no such page\n")
    data = path.read_bytes()
    tag = f'"{hashlib.sha256(data).hexdigest()[:16]}"'  # not the mtime: archives may override it
    headers = {"Cache-Control": "no-cache", "ETag": tag, "Vary": "Accept-Encoding"}
    if request.headers.get("If-None-Match") == tag:
        return web.Response(status=304, headers=headers)
    response = web.Response(body=data, headers=headers, content_type=_TYPES[path.suffix], charset="utf-8")
    if "gzip" in request.headers.get("Accept-Encoding", ""):
        response.enable_compression(web.ContentCoding.gzip)
    return response


def refusal(status: int, message: str, **more: str) -> web.Response:
    """An error response in the agent's format."""
    return web.json_response({"message": message, **more}, status=status, headers={"Cache-Control": "no-store"})
