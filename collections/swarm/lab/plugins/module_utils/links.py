"""Cuts the links between hosts.

A cut blocks one direction between two hosts. A rule in the receiver's network namespace drops every frame from the
sender's MAC address, at the ingress hook of the interface. That hook runs before ARP, VXLAN and all rules of the engine
and the agent, and changes to those rules do not affect it.

A host's rules form one table that is replaced in one transaction, so applying them is idempotent. They disappear with
the host's namespace, and the lab applies them again when the host starts.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from .command import attempt, run
from .state import Link

_TABLE = "netdev swarmlab"


def between(left: str, right: str, *, one_way: bool = False) -> frozenset[Link]:
    """The directions of a cut between two hosts: both, or only from left to right."""
    return frozenset({(left, right)} if one_way else {(left, right), (right, left)})


def around(name: str, everyone: Iterable[str], *, one_way: bool = False) -> frozenset[Link]:
    """The directions of a cut between one host and all others: both, or only outgoing."""
    others = [other for other in everyone if other != name]
    return frozenset().union(*(between(name, other, one_way=one_way) for other in others))


def ruleset(receiver: str, cuts: Iterable[Link], macs: Mapping[str, str]) -> str:
    """Return the nft script that makes `receiver` drop frames from exactly the senders that are cut off from it.

    `macs` lists the running hosts. A stopped host sends nothing, and the rules for it are added when it starts.
    """
    senders = sorted(macs[sender] for sender, target in cuts if target == receiver and sender in macs)
    # Adding an existing table is not an error, so these two commands remove the table whether or not it exists.
    script = [f"add table {_TABLE}", f"delete table {_TABLE}"]
    if senders:
        script += [
            f"add table {_TABLE}",
            f'add chain {_TABLE} cut {{ type filter hook ingress device "eth0" priority -500; }}',
            f"add rule {_TABLE} cut ether saddr {{ {', '.join(senders)} }} counter drop",
        ]
    return "\n".join(script) + "\n"


def apply(pid: int, script: str) -> None:
    """Run a host's ruleset in the network namespace of its first process."""
    # The host's own nft does it, because an older one crashes on the tables of Docker's backend nftables.
    run(["nsenter", "--target", str(pid), "--net", "--mount", "/usr/sbin/nft", "--file", "-"], stdin=script)


def pass_vrrp(network_id: str, *, wanted: bool) -> None:
    """Add or remove the rule that lets VRRP pass from one port of a lab's bridge to another.

    If the machine filters bridged packets, its engine drops all multicast on an internal network.
    """
    bridge = f"br-{network_id[:12]}"
    rule = ["DOCKER-USER", "-i", bridge, "-o", bridge, "-p", "112", "-d", "224.0.0.0/24", "-j", "ACCEPT"]
    if wanted != (attempt(["iptables", "-w", "-C", *rule]).returncode == 0):
        attempt(["iptables", "-w", "-I" if wanted else "-D", *rule])  # an engine without the chain has no such drop
