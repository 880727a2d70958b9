# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The cluster's rules in a plain iptables or nftables rule set.

Each chain that turns packets away gets two jumps to chains of ours, which only accept. The first is for the cluster's
own traffic. The second is for the public, and comes as late as it can, so that the operator's bans hold.

The operator's files stay as they are, so each boot and each reload of them loses our rules. A small service puts them
back. It is a shell script, because it must work while the agent or the host's Python does not.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from typing import Any

from . import firewall_chains
from .files import write_atomically
from .firewall_chains import NftChain
from .firewall_wishes import Wishes
from .hostfacts import DNS_PORT, contents
from .router_firewall import lists_port
from .systemd import Unit

SERVICE = "swarm-firewall.service"
UNIT_FILE = f"/etc/systemd/system/{SERVICE}"
SCRIPT_FILE = "/etc/swarm-agent/firewall.sh"
IPTABLES_CHAIN = "swarm-hosts"  # the agent removes all chains SWARM-* that it does not know
IPTABLES_PUBLIC_CHAIN = "swarm-public"
_SAVED = ("/etc/iptables/rules.v4", "/etc/sysconfig/iptables", "/etc/nftables.conf", "/etc/sysconfig/nftables.conf")
_VRRP = 112

_UNIT = f"""\
# Managed by the Ansible module swarm_firewall.
[Unit]
Description=Rules of the cluster in this host's packet filter
After=nftables.service netfilter-persistent.service iptables.service
StartLimitIntervalSec=0

[Service]
ExecStart=/bin/sh {SCRIPT_FILE} keep
Restart=always
RestartSec=5s

[Install]
WantedBy=multi-user.target
"""

_SCRIPT = r"""# Managed by the Ansible module swarm_firewall. Usage: sh firewall.sh add|remove|keep
PATH=$PATH:/usr/sbin:/sbin

# With a pattern, the jump goes before the first rule that matches, or else last. Without one, it goes first.
# Arguments: our chain, its rules, the pattern.
show_iptables() { iptables -w 5 -S INPUT; iptables -w 5 -S "$1"; }
add_iptables() {
    printf '*filter\n:%s - [0:0]\n%s\nCOMMIT\n' "$1" "$2" | iptables-restore -w 5 --noflush || return
    if [ "$3" ]; then
        listed=$(iptables -w 5 -S INPUT) || return
        theirs=$(printf '%s\n' "$listed" | sed "1d; /^-A INPUT -j $1\$/d")
        number=$(printf '%s\n' "$theirs" | grep -nP -m 1 -e "$3" | cut -d : -f 1)
        jump="-A INPUT -j $1"
        [ "$number" ] && jump="-I INPUT $number -j $1"
        old=$(printf '%s\n' "$listed" | sed -n "s/^-A INPUT -j $1\$/-D INPUT -j $1/p")
        printf '*filter\n%s\n%s\nCOMMIT\n' "$old" "$jump" | iptables-restore -w 5 --noflush
        return
    fi
    iptables -w 5 -C INPUT -j "$1" 2>/dev/null && return
    # The agent keeps its own jumps first.
    iptables -w 5 -I INPUT "$(iptables -w 5 -S INPUT | sed '1!{/-j SWARM-/!Q}' | wc -l)" -j "$1"
}
remove_iptables() {
    while iptables -w 5 -D INPUT -j "$1" 2>/dev/null; do :; done
    iptables -w 5 -F "$1" 2>/dev/null || return 0
    iptables -w 5 -X "$1"
}

# Arguments: family, table, the operator's chain, our chain, its rules, the pattern.
show_nft() { nft -s list chain "$1" "$2" "$3"; nft -s list chain "$1" "$2" "$4"; }
add_nft() {
    theirs=$(nft -a list chain "$1" "$2" "$3" 2>/dev/null) || return 0
    old=$(printf '%s\n' "$theirs" | sed -n "s/.*jump $4 # handle /delete rule $1 $2 $3 handle /p")
    if [ "$6" ]; then
        handle=$(printf '%s\n' "$theirs" | grep -P -m 1 -e "$6" | sed 's/.* //')
        jump="add rule $1 $2 $3 jump $4"
        [ "$handle" ] && jump="insert rule $1 $2 $3 position $handle jump $4"
    elif [ "$old" ]; then
        old= jump=
    else
        jump="insert rule $1 $2 $3 jump $4"
    fi
    printf '%s\n' "add chain $1 $2 $4" "flush chain $1 $2 $4" "$5" "$old" "$jump" | nft -f -
}
remove_nft() {
    for handle in $(nft -a list chain "$1" "$2" "$3" 2>/dev/null | sed -n "s/.*jump $4 # handle //p"); do
        nft delete rule "$1" "$2" "$3" handle "$handle" || return
    done
    # This fails while another of the operator's chains jumps there. The last one removes it.
    nft delete chain "$1" "$2" "$4" 2>/dev/null || true
}

each() {
    status=0
@PLACES@
    return $status
}

case $1 in
    add | remove) each "$1" ;;
    keep)
        settled=
        while :; do
            found=$(each show 2>&1)
            if [ "$found" != "$settled" ]; then
                settled=
                each add && [ "$found" = "$(each show 2>&1)" ] && settled=$found
            fi
            sleep 5
        done
        ;;
    *) exit 2 ;;
esac
"""


def _unnamed(ports: Sequence[int], named: str) -> list[int]:
    """A port that has a rule is the operator's: that rule may admit only a load balancer."""
    return [port for port in ports if not lists_port(port, named)]


def _listed(values: Sequence[object]) -> str:
    return ",".join(map(str, values))


def _iptables_places(wishes: Wishes) -> list[list[str]]:
    """The script's calls for iptables. The agent's own chains admit the traffic of containers."""
    own = [
        f"-s {source} -p {protocol} -m multiport --dports {_listed(ports)}"
        for source in wishes.sources
        for protocol, ports in wishes.ports.items()
    ]
    own += [f"-d {wishes.vrrp} -p {_VRRP}"] if wishes.vrrp else []
    listing = firewall_chains.iptables_listing()
    unnamed = _unnamed(wishes.public, firewall_chains.iptables_ports(listing, "swarm-"))
    public = [f"-p tcp --dport {it}" for it in unnamed]

    def place(name: str, matches: Sequence[str], before: str) -> list[str]:
        return ["iptables", name, "\n".join(f"-A {name} {match} -j ACCEPT" for match in matches), before]

    closing = firewall_chains.iptables_closing_rule(listing)
    return [place(IPTABLES_CHAIN, own, ""), place(IPTABLES_PUBLIC_CHAIN, public, closing)]


def _nft_places(chain: NftChain, wishes: Wishes) -> list[list[str]]:
    """The script's calls for a chain of nftables. The agent's chains are in other tables, and still filter."""
    if chain.hook == "forward":
        own, public = ([f'{way} "{link}"' for link in ("swb-*", "swmesh")] for way in ("iifname", "oifname"))
    else:
        own = [
            f"ip saddr {{ {_listed(wishes.sources)} }} {protocol} dport {{ {_listed(ports)} }}"
            for protocol, ports in wishes.ports.items()
            if wishes.sources
        ]
        own += ['iifname "swseal"', 'iifname "swmesh"']
        own += [f'iifname "swb-*" {protocol} dport {DNS_PORT}' for protocol in ("tcp", "udp")]
        balanced = "ct mark & 0xff00c000 == { 0x4000, 0x8000 }"  # IPVS takes VIPs and published ports here
        own.append(f'iifname "swb-*" {balanced}')
        own += [f"ip daddr {wishes.vrrp} ip protocol {_VRRP}"] if wishes.vrrp else []
        named = firewall_chains.nft_ports(chain, "swarm_public_input")
        public = [balanced, *(f"tcp dport {port}" for port in _unnamed(wishes.public, named))]

    def place(name: str, matches: Sequence[str], before: str) -> list[str]:
        rules = "\n".join(f"add rule {chain.family} {chain.table} {name} {match} accept" for match in matches)
        return ["nft", chain.family, chain.table, chain.name, name, rules, before]

    closing = firewall_chains.nft_closing_rule(chain)
    return [place(f"swarm_{chain.hook}", own, ""), place(f"swarm_public_{chain.hook}", public, closing)]


def script(wishes: Wishes, in_iptables: bool, chains: Sequence[NftChain]) -> str:
    """The script for this host. It reads the operator's rules."""
    places = [place for chain in chains for place in _nft_places(chain, wishes)]
    places += _iptables_places(wishes) if in_iptables else []
    calls = [f'    "$1_{kind}" {shlex.join(arguments)} || status=1' for kind, *arguments in places]
    return _SCRIPT.replace("@PLACES@", "\n".join(calls))


def withdrawn_ports(ports: Sequence[int], before: str, after: str) -> list[int]:
    """Those of the ports that fewer of our rules admit in the new script than in the old one."""
    return [port for port in ports if before.count(f"dport {port} ") > after.count(f"dport {port} ")]


def present(module: Any, text: str) -> list[str]:
    """Install the script and its service, and add the rules. Returns the actions, which check mode only plans."""
    unit = Unit(module, SERVICE)
    state, files = unit.state(), {SCRIPT_FILE: text, UNIT_FILE: _UNIT}
    stale = [path for path, content in files.items() if contents(path) != content.strip()]
    if not stale and state["active"] and state["enabled"]:
        return []
    if not module.check_mode:
        if state["exists"]:
            unit.do("stop")
        for path in stale:
            write_atomically(path, files[path], 0o644)
        _run_script(module, "add")
        unit.reload_units()
        unit.do("enable", "--now")
    return [*(f"wrote {path}" for path in stale), f"started {SERVICE}"]


def absent(module: Any) -> list[str]:
    """Remove the rules, the script and its service. Returns the actions."""
    gone = [path for path in (UNIT_FILE, SCRIPT_FILE) if os.path.exists(path)]
    for path in _SAVED if gone else ():
        if re.search("swarm[-_](hosts|input|forward|public)", contents(path)):
            module.warn(f"{path} has a copy of the cluster's rules, which is loaded at boot. Save your rules again.")
    if gone and not module.check_mode:
        unit = Unit(module, SERVICE)
        if UNIT_FILE in gone:
            unit.do("disable", "--now")
        if SCRIPT_FILE in gone:
            _run_script(module, "remove")
        for path in gone:
            os.unlink(path)
        unit.reload_units()
    return [f"removed {path}" for path in gone]


def _run_script(module: Any, verb: str) -> None:
    code, output, errors = module.run_command(["/bin/sh", SCRIPT_FILE, verb])
    if code:
        module.fail_json(
            msg=f"Cannot {verb} the cluster's firewall rules: {(errors or output).strip()}\n"
            "To write the rules yourself, set swarm_firewall to false."
        )
