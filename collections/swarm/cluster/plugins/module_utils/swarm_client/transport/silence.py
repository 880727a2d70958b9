"""Finds the managers whose ssh port is dead, all at once. ssh itself would wait for each of them in turn.

It only opens TCP connections, so it never prompts. The aggressive mode of fail2ban counts such a connection as a
failed login, so none is opened while the first manager works.
"""

from __future__ import annotations

import errno
import os
import socket
import subprocess
import threading
from collections.abc import Sequence

from ..api.errors import ClientError
from ..rules.ssh_settings import has_ssh_proxy, read_ssh_settings
from .endpoint import Endpoint
from .tunnel import parse_ssh_login

PATIENCE = 3.0  # seconds for a connection


class Silence:
    """Probes the endpoints in the background, starting at the first lookup of one of them."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self._reasons: dict[Endpoint, str] = {}
        self._threads = {it: threading.Thread(target=self._probe_endpoint, args=(it,), daemon=True) for it in endpoints}

    def find_reason(self, endpoint: Endpoint) -> str:
        """Return why the endpoint does not answer; "" if it does, or if only ssh can find out."""
        if thread := self._threads.get(endpoint):
            for unstarted in (it for it in self._threads.values() if it.ident is None):
                unstarted.start()
            thread.join(2 * PATIENCE)
        return self._reasons.get(endpoint, "")

    def _probe_endpoint(self, endpoint: Endpoint) -> None:
        address = resolve_ssh_address(endpoint)
        if address is None:
            return
        try:
            socket.create_connection(address, PATIENCE).close()
        except TimeoutError:
            self._reasons[endpoint] = f"no answer within {PATIENCE:.0f} s"
        except OSError as error:  # after any other error, ssh fails at once and says why
            if error.errno == errno.EHOSTUNREACH:
                self._reasons[endpoint] = os.strerror(errno.EHOSTUNREACH)


def resolve_ssh_address(endpoint: Endpoint) -> tuple[str, int] | None:
    """Return the host and port that ssh would connect to; None if it uses a proxy."""
    try:
        command = ["ssh", "-G", *parse_ssh_login(endpoint.url)]
        told = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False).stdout
        settings = read_ssh_settings(told)
        return None if has_ssh_proxy(settings) else (settings["hostname"][0], int(settings["port"][0]))
    except (ClientError, OSError, KeyError, ValueError):
        return None
