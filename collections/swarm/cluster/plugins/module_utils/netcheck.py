# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Probe formats for the network check, and the evaluation of all hosts' reports. No I/O.

Each host opens TCP connections to every other host, and sends it UDP datagrams on the gossip port and real VXLAN frames
on the VXLAN port. It receives probes on a raw socket, which sees packets that passed the host's packet filter,
whichever process owns the port. So the check gives the same result with and without a running cluster.
"""

from __future__ import annotations

import json
import struct

from ansible_collections.swarm.cluster.plugins.module_utils.preflight import NEW_MACHINE_ID

MANAGER_PORT, GOSSIP_PORT, VXLAN_PORT = 2377, 7946, 4789
WIREGUARD_PORT = 4790  # only for encryption
PORTS = {"manager": MANAGER_PORT, "gossip": GOSSIP_PORT, "vxlan": VXLAN_PORT, "encrypted": WIREGUARD_PORT}
MAGIC = b"swarm-netcheck1 "
# A network identifier that no cluster allocates, so that a kernel with VXLAN devices drops the probe.
PROBE_VNI = 0xFFFFFE
# IEEE 802's local experimental type: nothing answers it.
PROBE_ETHERTYPE = 0x88B5
# IP packet sizes that probe the path MTU: Ethernet, PPPoE, clouds, tunnels and the IPv6 minimum.
MTU_SIZES = (9000, 8951, 8500, 1500, 1492, 1480, 1460, 1450, 1440, 1420, 1400, 1380, 1350, 1300, 1280)
# IP, UDP, VXLAN and the inner Ethernet header.
VXLAN_COST = 50
ALLOWED_SKEW = 1.0  # seconds


def ports_with(given):
    """All ports, given those that differ from the defaults. Raises ValueError."""
    ports = dict(PORTS)
    for kind, port in given.items():
        if kind not in ("manager", "gossip", "vxlan"):
            raise ValueError(f"ports has the keys manager, gossip and vxlan, but not {kind}")
        if not str(port).isdecimal() or not 1 < int(port) < 65535:
            raise ValueError(f"ports: {port!r} is not a port for {kind}")
        ports[kind] = int(port)
    return {**ports, "encrypted": ports["vxlan"] + 1}


def datagram(message, size=0):
    """Build a probe for the gossip or WireGuard port. `size` pads it so that the IP packet has that many bytes."""
    payload = MAGIC + json.dumps(message, separators=(",", ":")).encode() + b"\0"
    return payload.ljust(size - 28, b"\0") if size else payload


def vxlan_frame(message):
    """Build a probe for the VXLAN port: an Ethernet broadcast of an experimental type behind a VXLAN header."""
    header = struct.pack("!BxxxI", 0x08, PROBE_VNI << 8)
    ethernet = b"\xff" * 6 + b"\x02swarm"[:6] + struct.pack("!H", PROBE_ETHERTYPE)
    return header + ethernet + datagram(message)


def parse(packet):
    """(source address, destination port, size of the whole packet, message) of a probe; None for other packets."""
    if len(packet) < 28 or packet[0] >> 4 != 4:
        return None
    length = (packet[0] & 15) * 4
    port = int.from_bytes(packet[length + 2 : length + 4], "big")
    payload = packet[length + 8 :]
    if payload[:1] == b"\x08" and payload[4:7] == PROBE_VNI.to_bytes(3, "big"):
        payload = payload[22:]
    if not payload.startswith(MAGIC):
        return None
    try:
        message = json.loads(payload[len(MAGIC) :].split(b"\0", 1)[0])
        source = ".".join(str(byte) for byte in packet[12:16])
        return (source, port, len(packet), message) if isinstance(message, dict) else None
    except ValueError:
        return None


def tcp_ports(name, managers, ports=None):
    """The TCP ports of a host that other hosts must reach."""
    ports = ports or PORTS
    return [ports["manager"], ports["gossip"]] if name in managers else [ports["gossip"]]


def skew(one, other):
    """Return how many seconds the clock of `other` is ahead of the clock of `one`, or None if unknown.

    Each one-way time is the latency plus the clock offset. The latency cancels out if it is the same both ways.
    """
    there = other["heard"].get(one["name"], {}).get("one_way")
    back = one["heard"].get(other["name"], {}).get("one_way")
    return None if there is None or back is None else (there - back) / 2


def blocked_ports(source, target, managers):
    """List the ports on which the source's probes did not reach the target, as port/protocol."""
    heard = target["heard"].get(source["name"], {})
    tcp, ports = source["tcp"].get(target["name"], {}), target.get("ports", PORTS)
    lost = [f"{port}/tcp" for port in tcp_ports(target["name"], managers, ports) if tcp.get(str(port)) != "open"]
    return lost + [f"{ports[kind]}/udp" for kind in udp_kinds(target.get("encrypted")) if not heard.get(kind)]


def udp_kinds(encrypted):
    """The kinds of datagrams that must arrive. An encrypted cluster sends VXLAN only inside WireGuard."""
    return ("gossip", "encrypted" if encrypted else "vxlan")


def translated(source, target):
    """The addresses other than its own from which the source's probes reached the target."""
    seen = target["heard"].get(source["name"], {}).get("sources", [])
    return sorted(set(seen) - {source["address"], source.get("data_path")})


def usable_mtu(source, target):
    """The size of the largest probe that reached the target from the source unfragmented."""
    return target["heard"].get(source["name"], {}).get("mtu", 0)


def expected_mtu(source, target):
    """The largest probed packet that both interfaces could carry."""
    return max([size for size in MTU_SIZES if size <= min(source["mtu"], target["mtu"])], default=0)


def evaluate(reports, managers):
    """Find problems between hosts, given their reports by name. Each finding has check, hosts, found and fix."""
    findings = []

    def add(check, hosts, found, fix):
        findings.append({"check": check, "hosts": hosts, "found": found, "fix": fix})

    names = list(reports)
    for index, first in enumerate(names):
        for second in names[index + 1 :]:
            one, other = reports[first], reports[second]
            if one["machine_id"] and one["machine_id"] == other["machine_id"]:
                add("machine id", [first, second], f"both have {one['machine_id']}",
                    f"on one of them: {NEW_MACHINE_ID}")  # fmt: skip
            ahead = skew(one, other)
            if ahead is not None and abs(ahead) > ALLOWED_SKEW:
                word = "ahead of" if ahead > 0 else "behind"
                add("clock", [first, second], f"{second} is {abs(ahead):.1f} s {word} {first}",
                    "on both: systemctl enable --now systemd-timesyncd, or another time service")  # fmt: skip
    for source in names:
        for target in names:
            if target not in reports[source]["tcp"]:  # the host itself, or no peer of it
                continue
            sender, receiver = reports[source], reports[target]
            lost = blocked_ports(sender, receiver, managers)
            if lost:
                told = {f"{port}/tcp": text for port, text in sender["tcp"].get(target, {}).items()}
                found = ", ".join(f"{port} ({told.get(port, 'nothing arrives')})" for port in lost)
                ports, fro = ", ".join(lost), sender["address"]
                add("ports", [source, target], f"from {source} to {target}: {found}",
                    f"allow {ports} from {fro} on {target} and in every firewall on the path")  # fmt: skip
            seen = translated(sender, receiver)
            if seen:
                add("address", [source, target],
                    f"{target} sees {source} as {', '.join(seen)}, not as {sender['address']}",
                    "let hosts reach each other without address translation, or choose swarm_cluster_address on the "
                    "network they share")  # fmt: skip
            usable, expected = usable_mtu(sender, receiver), expected_mtu(sender, receiver)
            if usable and usable < expected:
                add("mtu", [source, target],
                    f"packets of {usable} bytes get from {source} to {target}, but larger ones do not, although both "
                    f"interfaces have an MTU of {min(sender['mtu'], receiver['mtu'])}",
                    f"repair the path, or create overlays with an MTU of at most {usable - VXLAN_COST} "
                    f"(--opt com.docker.network.driver.mtu={usable - VXLAN_COST})")  # fmt: skip
    return findings


def matrix(reports, managers):
    """Format a table of senders (rows) and receivers (columns). Each cell shows the path MTU or the blocked ports."""
    names = list(reports)
    rows = [["from \\ to", *names]]
    for source in names:
        cells = []
        for target in names:
            if source == target:
                cells.append("-")
                continue
            lost = blocked_ports(reports[source], reports[target], managers)
            mtu = usable_mtu(reports[source], reports[target])
            cells.append("no " + " ".join(lost) if lost else f"ok, mtu {mtu}")
        rows.append([source, *cells])
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    return ["  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip() for row in rows]


def notes(reports):
    """List the problems that affect only clusters with encrypted networks."""
    lost = [
        f"from {source} to {target}"
        for source in reports
        for target in reports
        if source != target
        and not reports[target].get("encrypted")
        # If the gossip probes are lost too, a finding already covers this pair.
        and reports[target]["heard"].get(source, {}).get("gossip")
        and not reports[target]["heard"][source].get("encrypted")
    ]
    needed = f"note: {WIREGUARD_PORT}/udp does not arrive {', '.join(lost)}: only encrypted networks need it"
    return [needed] if lost else []


def report_text(reports, managers):
    """Matrix, findings and notes as lines."""
    lines = matrix(reports, managers)
    for finding in evaluate(reports, managers):
        lines += ["", f"{finding['check']}: {finding['found']}", f"    fix: {finding['fix']}"]
    for note in notes(reports):
        lines += ["", note]
    return lines
