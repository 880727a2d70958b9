"""Other programs on a host of the network bed: what Tailscale and wg-quick set up, and a real firewalld."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.network_bed import Host
from tests.support.waiting import PATIENCE, eventually

TAILSCALE_MARK, WG_QUICK_MARK = 0x80000, 51820
_TAILSCALE_BITS = "--nfmask 0xff0000 --ctmask 0xff0000"


def _link(host: Host, name: str, address: str) -> None:
    """A VPN's link that swallows all packets."""
    for command in (f"link add {name} type bridge", f"addr add {address}/32 dev {name}", f"link set {name} up"):
        host.run(f"ip {command}")


def tailscale(host: Host) -> None:
    """The rules, marks and sysctls of Tailscale 1.98 with its default settings."""
    _link(host, "tailscale0", "100.64.0.1")
    for command in (
        "sysctl -qw net.ipv4.conf.all.src_valid_mark=1",
        "ip route add 100.64.0.0/10 dev tailscale0 table 52",
        "ip rule add priority 5210 fwmark 0x80000/0xff0000 lookup main",
        "ip rule add priority 5230 fwmark 0x80000/0xff0000 lookup default",
        "ip rule add priority 5250 fwmark 0x80000/0xff0000 unreachable",
        "ip rule add priority 5270 lookup 52",
        "iptables -t mangle -I PREROUTING -m conntrack --ctstate ESTABLISHED,RELATED "
        f"-j CONNMARK --restore-mark {_TAILSCALE_BITS}",
        "iptables -t mangle -I OUTPUT -m conntrack --ctstate NEW -m mark ! --mark 0x0/0xff0000 "
        f"-j CONNMARK --save-mark {_TAILSCALE_BITS}",
        "iptables -t nat -I POSTROUTING -m mark --mark 0x40000/0xff0000 -j MASQUERADE",
    ):
        host.run(command)


def wg_quick(host: Host, *, nft: bool) -> None:
    """What `wg-quick up` sets for a default route. It uses nft if the host has it, and iptables otherwise.

    Its routing rules have no priority, so the kernel puts them before all existing ones.
    """
    _link(host, "wg0", "10.66.0.1")
    by_nft = (
        "nft add table ip wg-quick-wg0",
        "nft -- add chain ip wg-quick-wg0 premangle { type filter hook prerouting priority -150 ; }",
        "nft -- add chain ip wg-quick-wg0 postmangle { type filter hook postrouting priority -150 ; }",
        f"nft add rule ip wg-quick-wg0 postmangle meta l4proto udp mark {WG_QUICK_MARK} ct mark set mark",
        "nft add rule ip wg-quick-wg0 premangle meta l4proto udp meta mark set ct mark",
    )
    by_iptables = (
        f"iptables -t mangle -I POSTROUTING -m mark --mark {WG_QUICK_MARK} -p udp -j CONNMARK --save-mark",
        "iptables -t mangle -I PREROUTING -p udp -j CONNMARK --restore-mark",
    )
    for command in (
        f"ip rule add not fwmark {WG_QUICK_MARK} table {WG_QUICK_MARK}",
        "ip rule add table main suppress_prefixlength 0",
        f"ip route add 0.0.0.0/0 dev wg0 table {WG_QUICK_MARK}",
        "sysctl -qw net.ipv4.conf.all.src_valid_mark=1",
        *(by_nft if nft else by_iptables),
    ):
        host.run(command)


_BUS = """<busconfig><listen>unix:path={path}</listen><policy context="default">
<allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>"""


def firewall_cmd(host: Host, arguments: str, *, check: bool = True) -> str:
    return host.run(f"env DBUS_SYSTEM_BUS_ADDRESS=unix:path={host.bus} firewall-cmd {arguments}", check=check).strip()


@contextmanager
def firewalld(host: Host, trusted: str) -> Iterator[None]:
    """Run firewalld in the host's namespace, with a system bus of its own. `trusted`: the content of that zone.

    It takes a while to start, so the caller waits for its table.
    """
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:

        def start(*command: str) -> None:
            environment = {**os.environ, "DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={host.bus}"}
            process = subprocess.Popen(["ip", "netns", "exec", host.namespace, *command], env=environment)
            stack.callback(process.wait, 60 * PATIENCE)
            stack.callback(process.terminate)

        Path(folder, "bus.conf").write_text(_BUS.format(path=host.bus))
        Path(folder, "firewalld.conf").write_text("DefaultZone=public\nFirewallBackend=nftables\n")
        Path(folder, "zones").mkdir()
        Path(folder, "zones/trusted.xml").write_text(f'<zone target="ACCEPT">{trusted}</zone>')
        start("dbus-daemon", "--nofork", "--nopidfile", f"--config-file={folder}/bus.conf")
        eventually(host.bus.exists)
        start("firewalld", "--nofork", "--nopid", f"--system-config={folder}", f"--log-file={folder}/log")
        yield
