"""Runs the web server until it receives SIGINT or SIGTERM."""

from __future__ import annotations

import asyncio
import contextlib
import getpass
import os
import signal
import socket as sockets
import ssl
import threading
import webbrowser
from collections.abc import Callable
from pathlib import Path

from aiohttp import web

from . import certificate
from .rules import Role, User
from .server import Gateway
from .sign_in import ClusterTokens, LocalSignIn
from .upstream import Upstream

Say = Callable[[str], None]

ITSELF = User("the web page", Role.VIEW)
RELOAD = 3600.0  # seconds between reloads of the certificate file, which other programs renew


async def serve_one_person(
    socket: Path, port: int, *, view: bool, say: Say, browse: bool = False, manager: str = ""
) -> None:
    """Serve the page on 127.0.0.1 for the current user, until Ctrl-C. `manager`: the host to which the socket leads, if
    it is another one. Raises OSError when the port is taken."""
    name = os.environ.get("SUDO_USER") or getpass.getuser()
    listener = sockets.create_server(("127.0.0.1", port))
    address = f"http://127.0.0.1:{listener.getsockname()[1]}/?token="

    def invite(token: str) -> None:
        say(address + token)

    sign_in = LocalSignIn(User(name, Role.VIEW if view else Role.OPERATE), invite)
    say("Open this address. It works once; a new one then appears here. Ctrl-C stops the server.")
    invite(sign_in.invitation)
    if browse:
        threading.Thread(target=webbrowser.open, args=(address + sign_in.invitation,), daemon=True).start()
    await _serve(Gateway(Upstream(socket, manager), sign_in), listener, None)


async def serve_all(socket: Path, listen: str, files: tuple[Path, Path] | None, *, say: Say, manager: str = "") -> None:
    """Serve the page with TLS for everybody with a token, until stopped. `listen`: [ADDRESS]:PORT; `files`: certificate
    and key, or None to use this host's. Raises OSError and ValueError."""
    address, _, port = listen.rpartition(":")
    if not port.isdecimal():
        raise ValueError("use the form [ADDRESS]:PORT, such as :8443 or 10.0.0.5:8443")
    cert, key = files or certificate.files()
    context = certificate.context(cert, key)
    address = address.strip("[]")
    dual = not address and sockets.has_dualstack_ipv6()
    family = sockets.AF_INET6 if dual or ":" in address else sockets.AF_INET
    listener = sockets.create_server((address, int(port)), family=family, dualstack_ipv6=dual)
    say(f"The page is at https://{address or sockets.gethostname()}:{port}/ (tokens: swarm ui token create)")
    if (cert, key) not in (files, certificate.OPERATORS):
        say(f"Its certificate is self-signed: SHA-256 {certificate.fingerprint(cert)}")
    upstream = Upstream(socket, manager)
    sign_in = ClusterTokens(lambda: upstream.call("GET", "/swarm-agent/v1/page-tokens", ITSELF))
    renewing = asyncio.create_task(_follow_renewals(context, cert, key), name="certificate")
    try:
        await _serve(Gateway(upstream, sign_in), listener, context)
    finally:
        renewing.cancel()


async def _follow_renewals(context: ssl.SSLContext, cert: Path, key: Path) -> None:
    while True:
        await asyncio.sleep(RELOAD)
        with contextlib.suppress(OSError):  # half-written files: the next reload tries again
            context.load_cert_chain(cert, key)


async def _serve(gateway: Gateway, listener: sockets.socket, context: ssl.SSLContext | None) -> None:
    stop = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    runner = web.AppRunner(gateway.app, access_log=None, handler_cancellation=True, shutdown_timeout=1)
    await runner.setup()
    try:
        await web.SockSite(runner, listener, ssl_context=context).start()
        await stop.wait()
    finally:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(3):
                await runner.cleanup()
        await gateway.upstream.close()
