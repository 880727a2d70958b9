# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Looks for signs that the cluster of a state backup still runs.

Only a TLS handshake with one of that cluster's own keys counts, because an old address may have a new owner. Nothing
else is sent. Silence proves nothing: a firewall or a private network may lie in between.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor

from .swarm_client.api.schema import SavedContents, SavedHost, SavedName

HTTPS = 443
_TIMEOUT = 8.0  # seconds
_MOST_NAMES = 5  # one is enough, unless its certificate was renewed after the backup


def _served(context: ssl.SSLContext, address: str, port: int, name: str | None) -> bytes:
    """The certificate at an address; empty if the handshake fails."""
    with (
        contextlib.suppress(OSError, ValueError),
        socket.create_connection((address, port), _TIMEOUT) as plain,
        context.wrap_socket(plain, server_hostname=name) as secure,
    ):
        return secure.getpeercert(binary_form=True) or b""
    return b""


def _manager(host: SavedHost, root: str) -> str:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(cadata=root)
    address, _colon, port = host["Manager"].rpartition(":")
    answers = _served(context, address.strip("[]"), int(port), None)
    return f"its manager {host['Hostname']} answers at {host['Manager']}" if answers else ""


def _site(name: SavedName, address: str, port: int) -> str:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    is_same = _served(context, address, port, name["Name"]) == ssl.PEM_cert_to_DER_cert(name["Certificate"].strip())
    return f"{address} serves {name['Name']} with the certificate of the backup" if is_same else ""


def signs_of_life(contents: SavedContents, own: Collection[str], is_begun: bool, port: int = HTTPS) -> list[str]:
    """`own` are the new hosts' addresses. Once a restore has begun, a name in DNS may lead to them in other ways."""
    others = [host for host in contents["Hosts"] if host["Address"] not in own]
    names = [it for it in contents["Names"] if it["Certificate"] and "*" not in it["Name"]][:_MOST_NAMES]
    routers = [host["Address"] for host in others if host["Router"]]
    with ThreadPoolExecutor(32) as pool:
        asked = [pool.submit(_manager, host, contents["Root"]) for host in others if host["Manager"]]
        for name in names:
            places = routers if is_begun else [*routers, name["Name"]]
            asked += [pool.submit(_site, name, address, port) for address in places]
    return [sign for answer in asked if (sign := answer.result())][:3]


def addresses_of(name: str) -> list[str]:
    """What this host's resolver says."""
    try:
        return sorted({str(found[4][0]) for found in socket.getaddrinfo(name.removeprefix("*."), HTTPS)})
    except (OSError, UnicodeError):
        return []
