# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Finds out between which addresses of the hosts packets arrive. The hosts' own packet filters need not be open yet."""

from __future__ import annotations

import contextlib
import select
import socket
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

from . import wire
from .hostfacts import source_for
from .netcheck import datagram, parse

_EVERY = 0.25  # seconds between two rounds of probes


class Survey:
    """One host's part. `candidates` has the addresses of each host, and `links` the link of each local address.

    Hosts at the addresses `absent` take no part, so only the kernel's routes tell which address leads to them.
    """

    def __init__(
        self,
        name: str,
        candidates: Mapping[str, Sequence[str]],
        absent: Sequence[str],
        links: Mapping[str, str],
        run: str,
        port: int,
    ) -> None:
        self._own, self._links, self._absent, self._run, self._port = candidates[name], links, absent, run, port
        self._others = [address for peer, addresses in candidates.items() if peer != name for address in addresses]
        self._arrived: set[tuple[str, str]] = set()
        self.over = threading.Event()

    def _sources(self, destination: str) -> list[str]:
        """The candidates on the link that leads to the destination. The agent refuses VXLAN that takes another way."""
        chosen = source_for(destination)
        if not chosen or destination in self._links:
            return []
        return [address for address in self._own if self._links.get(address) == self._links.get(chosen)]

    def check(self, seconds: float) -> dict[str, Any]:
        """Send and receive probes until `over` is set, for at most `seconds`. Returns the report."""
        paths = [(source, destination) for destination in self._others for source in self._sources(destination)]
        deadline, next_round = time.monotonic() + seconds, 0.0
        with wire.open_wire() as receiver:
            while not self.over.is_set() and time.monotonic() < deadline:
                if time.monotonic() >= next_round:
                    next_round = time.monotonic() + _EVERY
                    for source, destination in paths:
                        self._send(source, destination)
                select.select([receiver], [], [], _EVERY)
                for packet in wire.waiting(receiver):
                    self._take(packet)
        for destination in self._absent:
            for source in self._sources(destination):
                self._arrived |= {(source, destination), (destination, source)}
        return {"arrived": sorted(self._arrived)}

    def _send(self, source: str, destination: str) -> None:
        with contextlib.suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.bind((source, 0))
            sender.sendto(datagram({"run": self._run, "path": [source, destination]}), (destination, self._port))

    def _take(self, packet: bytes) -> None:
        if probe := parse(packet):
            source, destination, _port = wire.ends(packet)
            # NAT changes one of the ends, and a cluster cannot use such a path.
            if probe[3] == {"run": self._run, "path": [source, destination]} and destination in self._own:
                self._arrived.add((source, destination))
