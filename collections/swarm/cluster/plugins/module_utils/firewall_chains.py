# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Finds the default-deny chains of a plain iptables or nftables rule set.

A rule against one address or port does not count. The operator meant it, and the check of the paths reports it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from .hostfacts import run

_OF_OTHERS = ("SWARM-", "DOCKER", "ufw-", "INPUT_ZONES")  # chains of iptables: the agent, the engine, ufw, firewalld
_IPTABLES_NOISE = re.compile(
    r'-m comment --comment (?:"(?:\\.|[^"])*"|\S+)|-m \w+ --(?:ct)?state \S*NEW\S*|(?:! )?-i \S+|--reject-with \S+'
)
_NFT_NOISE = re.compile(
    r'counter(?: packets \d+ bytes \d+)?|log\b(?: prefix "[^"]*"| level \w+| flags \w+)*|comment "[^"]*"'
    r"|ct state \S*new\S*|(?<=reject) with \w+(?: type)?(?: [\w-]+)?"
)
_NFT_LINK = re.compile(r"iif(?:name)? (?:!= )?(?:\{[^}]*\}|\S+)")

# A rule with only these further matches does not close a host, but it keeps a router's visitors out.
_IPTABLES_VISITORS = r"-p tcp|-m tcp|-m pkttype --pkt-type unicast"
_NFT_VISITORS = r"(?:meta l4proto|ip protocol) tcp|meta pkttype host|limit rate \d\S*(?: burst \d+ packets)?"


class NftChain(NamedTuple):
    """A base chain of nftables."""

    family: str
    table: str
    name: str
    hook: str


def _turns_away(
    chain: str, chains: Mapping[str, Sequence[str]], verdict: Callable[[str], str], seen: tuple[str, ...] = ()
) -> bool:
    """`verdict` says what a rule does with all new connections: "-" for turning away, a chain, or ""."""
    for found in map(verdict, chains.get(chain, ())):
        if found == "-" or (found and found not in seen and _turns_away(found, chains, verdict, (*seen, chain))):
            return True
    return False


def _closing_chains(chains: Mapping[str, Sequence[str]], verdict: Callable[[str], str]) -> str:
    """A pattern for the names of the chains that turn everything away."""
    return "|".join(sorted(re.escape(name) for name in chains if _turns_away(name, chains, verdict))) or "(?!)"


def _iptables_chains(listing: str) -> dict[str, list[str]]:
    chains: dict[str, list[str]] = {}
    for chain, rule in re.findall(r"^-A (\S+) (.*)", listing, re.M):
        if not chain.startswith(_OF_OTHERS):
            chains.setdefault(chain, []).append(rule)
    return chains


def _iptables_verdict(rule: str) -> str:
    jump = re.fullmatch(r"-[jg] (\S+)", _IPTABLES_NOISE.sub("", rule).strip())
    if not jump:
        return ""
    return "-" if jump[1] in ("DROP", "REJECT") else jump[1]


def iptables_closing_rule(listing: str) -> str:
    """A pattern for `grep -P` that finds the rules of INPUT that turn everything away."""
    noise = f"(?: (?:{_IPTABLES_NOISE.pattern}|{_IPTABLES_VISITORS}))*"
    names = _closing_chains(_iptables_chains(listing), _iptables_verdict)
    return f"^-A INPUT{noise} -[jg] (?:DROP|REJECT|{names}){noise}$"


def iptables_turns_away(listing: str) -> bool:
    """Whether INPUT does so by itself, given the output of `iptables -S`."""
    if "-j INPUT_ZONES" in listing:  # firewalld with its iptables backend
        return False
    has_own_policy = "-P INPUT DROP" in listing and "-A ufw-before-input " not in listing
    return has_own_policy or _turns_away("INPUT", _iptables_chains(listing), _iptables_verdict)


def nft_chains(listing: str) -> list[NftChain]:
    """The input and forward chains that do so, given the output of `nft list table`."""
    table = re.search(r"^table (ip|inet) (\S+) \{", listing, re.M)
    if not table or table[2] == "firewalld" or re.search(r"^\tflags .*owner", listing, re.M):
        return []
    chains, found = _nft_rules(listing), []
    for name, rules in chains.items():
        base = re.search(r"type filter hook (input|forward) .*policy (\w+);", "\n".join(rules))
        if not base:
            continue
        if base[2] == "drop" or _turns_away(name, chains, partial(_nft_verdict, base[1])):
            found.append(NftChain(table[1], table[2], name, base[1]))
    return found


def nft_closing_rule(chain: NftChain) -> str:
    """A pattern for `grep -P` that finds the rules of a chain that turn everything away, in a list with handles."""
    chains = _nft_rules(_nft("table", chain.family, chain.table))
    noise = rf"(?:\s|{_nft_noise(chain.hook)}|{_NFT_VISITORS})*"
    jump = rf"(?:jump|goto) (?:{_closing_chains(chains, partial(_nft_verdict, chain.hook))})"
    by_link_or_protocol = rf"(?:iif(?:name)?|meta l4proto|meta protocol|ip protocol) vmap \{{.*: {jump}[, ].*"
    return f"^{noise}(?:drop|reject|{jump}|{by_link_or_protocol}){noise}# handle"


def _nft_rules(listing: str) -> dict[str, list[str]]:
    bodies = re.findall(r"^\tchain (\S+) \{\n(.*?)^\t\}", listing, re.M | re.S)
    return {name: body.splitlines() for name, body in bodies}


def _nft_noise(hook: str) -> str:
    """In a forward chain, a rule for one link guards that link's guests."""
    return _NFT_NOISE.pattern if hook == "forward" else f"{_NFT_NOISE.pattern}|{_NFT_LINK.pattern}"


def _nft_verdict(hook: str, rule: str) -> str:
    words = re.sub(_nft_noise(hook), "", rule).split()
    if words in (["drop"], ["reject"]):
        return "-"
    return words[1] if len(words) == 2 and words[0] in ("jump", "goto") else ""


def iptables_listing() -> str:
    """The filter table; "" if iptables is missing or cannot read it."""
    code, listing = run(["iptables", "-w", "5", "-S"])
    return "" if code or "is incompatible" in listing else listing


def find_nft_chains(has_iptables: bool) -> list[NftChain]:
    """This host's chains that turn packets away, but not those that iptables manages."""
    tables = set()
    for family, table, body in re.findall(r"^table (ip|inet) (\S+) \{\n(.*?)^\}", _nft("chains"), re.M | re.S):
        for chain in re.findall(r"chain (\S+) \{\n[^}]*?type filter hook (?:input|forward) ", body):
            if not (has_iptables and family == "ip" and chain in ("INPUT", "FORWARD")):
                tables.add((family, table))
    found = [chain for family, table in sorted(tables) for chain in nft_chains(_nft("table", family, table))]
    return [it for it in found if not (has_iptables and it.family == "ip" and it.name in ("INPUT", "FORWARD"))]


def _nft(*what: str) -> str:
    terse = [] if what[0] == "set" else ["--terse"]  # a list of banned addresses can have megabytes
    code, listing = run(["nft", *terse, "--stateless", "list", *what])
    return "" if code else listing


def iptables_ports(listing: str, own_chain: str) -> str:
    """The TCP ports that the operator's rules for incoming packets name, as a text for `lists_port`.

    Rules that drop do not count, because they come before ours.
    """
    skipped = (own_chain, "FORWARD", "OUTPUT", "f2b-", *_OF_OTHERS)
    rules = re.findall(r"^-A (\S+) .*-p tcp .*--dports? (\S+)(.*)", listing, re.M)
    bans = re.compile("-j (?:f2b-|DROP|REJECT)")
    return ",".join(ports for chain, ports, rest in rules if not chain.startswith(skipped) and not bans.search(rest))


def nft_ports(chain: NftChain, own_chain: str) -> str:
    """The same for the table of a chain."""
    listing = re.sub(rf"(?ms)^\tchain {own_chain} \{{.*?^\t\}}", "", _nft("table", chain.family, chain.table))
    listing = re.sub(r"(?ms)^\tchain \S+ \{\n[^\n]*hook (?:output|forward) .*?^\t\}", "", listing)
    listing = re.sub(r"(?m)^.* (?:drop|reject) *$", "", _NFT_NOISE.sub("", listing))
    named = re.findall(r"(?:tcp|th) dport (?:vmap )?(\{[^}]*\}|\S+)", listing)
    sets = (_nft("set", chain.family, chain.table, it[1:]) for it in named if it.startswith("@"))
    return ",".join([*named, *(text.partition("elements")[2] for text in sets)])
