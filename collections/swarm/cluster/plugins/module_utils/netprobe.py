# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Sends and receives netcheck probes on one host, until all have arrived in both directions or the time is up.

All hosts run this at the same time (background.py). Each probe reports what its sender has received, so a host knows
when its peers are done. On a healthy network the check takes a second or two. Only lost probes make it wait longer.
"""

from __future__ import annotations

import contextlib
import errno
import selectors
import socket
import threading
import time

from ansible_collections.swarm.cluster.plugins.module_utils import hostfacts, wire
from ansible_collections.swarm.cluster.plugins.module_utils.netcheck import (
    MTU_SIZES,
    PORTS,
    datagram,
    parse,
    tcp_ports,
    udp_kinds,
    vxlan_frame,
)

_EVERY = 0.25  # seconds between two rounds of probes
_ROUNDS_OF_SIZES = 3  # rounds of MTU probes to a listening peer, since a packet may get lost
_IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE = 10, 3


class Prober:
    """One host's part in the check. `peers` maps host names to addresses, including this host.

    `data_paths` has the addresses for VXLAN and WireGuard where they differ. The hosts in `absent` take no part, so
    only their TCP ports are tried. A running agent drops the VXLAN frames of its `strangers`, so these count when they
    come in on a link.
    """

    def __init__(
        self, name, peers, managers, run, mtu, *,
        ports=None, data_paths=None, absent=None, encrypted=False, strangers=()
    ):  # fmt: skip
        self.name, self.address = name, peers[name]
        self.peers = {peer: address for peer, address in peers.items() if peer != name}
        self.managers, self.run, self.mtu = managers, run, mtu
        self.ports, self.encrypted, self.strangers = ports or PORTS, encrypted, strangers
        self.data_paths = {**peers, **(data_paths or {})}
        self.targets = {**(absent or {}), **self.peers}
        self.heard = {
            peer: {"gossip": False, "vxlan": False, "encrypted": False, "mtu": 0, "sources": []} for peer in self.peers
        }
        self.on_link = {peer: [] for peer in self.peers}  # the ports whose probes came as far as the packet filter
        self.held = {peer: set() for peer in self.targets}  # the ports whose probes this host's own filter drops
        self.tcp = {
            peer: dict.fromkeys(map(str, tcp_ports(peer, managers, ports)), "no answer") for peer in self.targets
        }
        self.sizes_sent = dict.fromkeys(self.peers, 0)  # MTU probe rounds since the peer's first probe arrived
        self.sizes_got = set()  # peers that have sent all their MTU probes
        self.content = set()  # peers that have received all probes from this host
        self.over = threading.Event()

    def complete(self, peer):
        """Whether all of the peer's probes arrived and all TCP connections to it succeeded."""
        has_datagrams = all(self.heard[peer][kind] for kind in udp_kinds(self.encrypted))
        return peer in self.sizes_got and has_datagrams and self.connected(peer)

    def connected(self, peer):
        """Whether all TCP connections to the peer succeeded."""
        return all(told == "open" for told in self.tcp[peer].values())

    def notice(self, packet, now):
        """Record a packet that has not passed the packet filter yet."""
        source, _destination, port = wire.ends(packet)
        if port.endswith("/tcp"):
            peer = next((peer for peer, address in self.peers.items() if address == source), None)
        else:
            probe = parse(packet)
            peer = probe[3].get("from") if probe and probe[3].get("run") == self.run else None
        if peer not in self.peers:
            return
        if port not in self.on_link[peer]:
            self.on_link[peer].append(port)
        if source not in self.heard[peer]["sources"] and source not in (self.peers[peer], self.data_paths[peer]):
            self.heard[peer]["sources"].append(source)  # NAT; the filter admits only the peer's own address
        if peer in self.strangers and port == f"{self.ports['vxlan']}/udp":
            self.take(packet, now)

    def take(self, packet, now):
        """Record a received packet."""
        probe = parse(packet)
        if probe is None:
            return
        source, port, size, message = probe
        peer = message.get("from")
        if peer not in self.heard or message.get("run") != self.run:
            return
        heard = self.heard[peer]
        if source not in heard["sources"]:
            heard["sources"].append(source)
        if port == self.ports["vxlan"]:
            heard["vxlan"] = True
        elif port == self.ports["encrypted"]:
            heard["encrypted"] = True
        elif port == self.ports["gossip"]:
            heard["gossip"] = True
            if message.get("size"):
                heard["mtu"] = max(heard["mtu"], size)
            else:
                # Keep the minimum: that probe spent the least time in queues.
                one_way = now - message["sent"]
                heard["one_way"] = min(heard.get("one_way", one_way), one_way)
        if self.name in message.get("sized", ()):
            self.sizes_got.add(peer)
        if self.name in message.get("complete", ()):
            self.content.add(peer)

    def message(self, **more):
        """Build the message that every probe carries."""
        done = [peer for peer in self.peers if self.complete(peer)]
        sized = [peer for peer, rounds in self.sizes_sent.items() if rounds >= _ROUNDS_OF_SIZES]
        return {"run": self.run, "from": self.name, "complete": done, "sized": sized, "sent": time.time(), **more}

    def probes_for(self, peer):
        """Return the peer's next round as (port, payload) pairs. MTU probes stop after _ROUNDS_OF_SIZES rounds."""
        probes = []
        if self.sizes_sent[peer] < _ROUNDS_OF_SIZES:
            fitting = [size for size in MTU_SIZES if size <= self.mtu]
            probes = [(self.ports["gossip"], datagram(self.message(size=size), size)) for size in fitting]
            self.sizes_sent[peer] += bool(self.heard[peer]["sources"])
        message = self.message()
        plain, frame = datagram(message), vxlan_frame(message)
        return [*probes, (self.ports["encrypted"], plain), (self.ports["gossip"], plain), (self.ports["vxlan"], frame)]

    def finished(self):
        """Whether this host and all its peers have received everything."""
        has_all = all(map(self.complete, self.peers)) and all(map(self.connected, self.targets))
        return has_all and self.content == set(self.peers)

    def check(self, seconds):
        """Send and receive probes until finished, for at most `seconds`. Returns the report."""
        with contextlib.ExitStack() as stack:
            raw = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP))
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
            raw.setblocking(False)
            senders = [stack.enter_context(_sender(it)) for it in (self.address, self.data_paths[self.name])]
            selector = stack.enter_context(selectors.DefaultSelector())
            selector.register(raw, selectors.EVENT_READ, self.take)
            own_ports = tcp_ports(self.name, self.managers, self.ports)
            selector.register(stack.enter_context(wire.open_wire(own_ports)), selectors.EVENT_READ, self.notice)
            for port in own_ports:
                listener = self._listener(port)
                if listener is not None:
                    selector.register(stack.enter_context(listener), selectors.EVENT_READ)
            threads = [threading.Thread(target=self._connect, args=(peer,), daemon=True) for peer in self.targets]
            for thread in threads:
                thread.start()
            self._loop(selector, senders, time.monotonic() + seconds)
            self.over.set()
        return {
            "name": self.name, "address": self.address, "data_path": self.data_paths[self.name], "mtu": self.mtu,
            "ports": self.ports, "encrypted": self.encrypted, "heard": self.heard, "on_link": self.on_link,
            "tcp": self.tcp, "held": {peer: sorted(ports) for peer, ports in self.held.items()},
        }  # fmt: skip

    def _listener(self, port):
        """Listen on the TCP port. Returns None if the port is in use, normally by the agent."""
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((self.address, port))
        except OSError as error:
            listener.close()
            if error.errno == errno.EADDRINUSE:
                return None
            raise
        listener.listen(64)
        listener.setblocking(False)
        return listener

    def _loop(self, selector, senders, deadline):
        next_round, farewell = 0.0, 2
        while time.monotonic() < deadline and not self.over.is_set():
            now = time.monotonic()
            if now >= next_round:
                # Send two extra rounds at the end, in case a peer missed the final message.
                farewell -= self.finished()
                self._send(*senders)
                if farewell < 0:
                    return
                next_round = now + _EVERY
            for key, _events in selector.select(max(0.0, min(next_round, deadline) - time.monotonic())):
                if key.data:
                    for packet in wire.waiting(key.fileobj):
                        key.data(packet, time.time())
                else:
                    with contextlib.suppress(OSError):
                        key.fileobj.accept()[0].close()

    def _send(self, sender, data_sender):
        for peer, address in self.peers.items():
            for port, payload in self.probes_for(peer):
                with self._sending(peer, f"{port}/udp"):
                    if port == self.ports["gossip"]:
                        sender.sendto(payload, (address, port))
                    else:
                        data_sender.sendto(payload, (self.data_paths[peer], port))

    @contextlib.contextmanager
    def _sending(self, peer, port):
        """A packet that cannot be sent counts as lost. The kernel says EPERM if the packet filter has dropped it."""
        try:
            yield
        except OSError as error:
            if error.errno == errno.EPERM:
                self.held[peer] |= {port}
        else:
            self.held[peer] -= {port}

    def _connect(self, peer):
        """Try the peer's ports until each answers, or the check is over."""
        left = list(self.tcp[peer])
        for port in left:
            with self._sending(peer, f"{port}/tcp"):
                wire.knock(self.address, self.targets[peer], int(port))
        while left and not self.over.is_set():
            for port in list(left):
                told = self._try(self.targets[peer], int(port))
                self.tcp[peer][port] = told
                if told == "open":
                    left.remove(port)
            self.over.wait(_EVERY)

    def _try(self, address, port):
        try:
            with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as connection:
                connection.settimeout(2)
                connection.bind((self.address, 0))
                connection.connect((address, port))
            return "open"
        except ConnectionRefusedError:
            return "refused"
        except TimeoutError:
            return "no answer"
        except OSError as error:
            return error.strerror or str(error)


def _sender(address):
    sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    sender.bind((address, 0))
    sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE)
    sender.setblocking(False)  # packets that wait for a dead neighbour fill the buffer
    return sender


def links_by_address():
    """The link of each of this host's IPv4 addresses, as `ip` describes it."""
    return {entry["local"]: link for link in hostfacts.ip_list("address") for entry in link.get("addr_info", [])}


def interface_mtu(address):
    """The MTU of the interface that has the address. Raises LookupError when none has it."""
    link = links_by_address().get(address)
    if link is None:
        raise LookupError(f"no interface of this host has the address {address}")
    return link["mtu"]


def strangers_among(data_paths):
    """The hosts whose VXLAN frames the agent's rules drop, because they are not in its cluster."""
    code, rules = hostfacts.run(["iptables", "-w", "5", "-t", "raw", "-S", "SWARM-PATH"])
    return [] if code else [name for name, address in data_paths.items() if f"-s {address}/32 " not in rules]
