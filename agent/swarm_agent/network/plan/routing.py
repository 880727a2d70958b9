"""Our routing rules (pure). The kernel walks all rules for each route lookup, so other packets skip ours at once.

    first + 0   packets without one of our marks, and packets from the mesh tunnel: go to first + 4
    first + 1   published ports and, with IPVS, VIPs: tables with routes to single tasks and VIPs only
    first + 2   locally generated packets: go to first + 4
    first + 3   one rule for each other host: replies of mesh connections go back to their entry host
    first + 4   does nothing; and the rules that lead into WireGuard

A packet from the tunnel has a mark if another program copies the connection's mark to it, as wg-quick does for UDP. An
outer VXLAN packet inherits the mark of its content. Neither may go back into the tunnel.
"""

from __future__ import annotations

from collections.abc import Iterable

from . import names
from .state import Rule
from .tables import HostFacts


def first_priority(catch_alls: Iterable[int]) -> int:
    """The priority of our first rule. `catch_alls`: the priorities of other programs' rules that take all packets.

    wg-quick gives its rules no priority, so the kernel puts them before all others. Ours then move before them.
    """
    places = (priority - names.RULE_PRIORITIES for priority in catch_alls)
    return min((names.RULE_PRIORITY, *(place for place in places if place > 0)))


def mark_rules(facts: HostFacts, hosts: Iterable[int]) -> set[Rule]:
    """The rules for the mesh and the balancer. `hosts`: the numbers of the other hosts."""
    skip, balanced, skip_own, replies, end = range(facts.priority, facts.priority + names.RULE_PRIORITIES)
    rules = {
        Rule(skip, names.SKIP_TABLE, 0, names.KIND_MASK, skip_to=end),
        Rule(skip, names.SKIP_TABLE, link=names.MESH_LINK, skip_to=end),
        Rule(balanced, names.PUBLISH_TABLE, names.PUBLISHED_BIT, names.KIND_MASK),
        Rule(skip_own, names.SKIP_TABLE, link="lo", skip_to=end),
        *(Rule(replies, names.TABLE_BASE + number, names.HOST_TAG | number, names.HOST_MASK) for number in hosts),
        Rule(end, names.SKIP_TABLE),
        # For hosts with no default route that are not on the task's network. Without this rule, rp_filter (which
        # ignores the mark) would drop the task's replies, and IPVS would find no route to the task.
        Rule(names.LAST_PRIORITY, names.PUBLISH_TABLE),
    }
    if facts.balancer == "ipvs":
        rules.add(Rule(balanced, names.VIP_TABLE, names.VIP_BIT, names.KIND_MASK))
    return rules


def encrypted_rule(facts: HostFacts, port: int) -> Rule:
    """The rule that sends the VXLAN packets to this port through WireGuard."""
    end = facts.priority + names.RULE_PRIORITIES - 1
    return Rule(end, names.WIREGUARD_TABLE, link="lo", port=port)


def decrypted_rule(facts: HostFacts) -> Rule:
    """The rule that lets a host behind NAT accept packets from WireGuard for its public address."""
    end = facts.priority + names.RULE_PRIORITIES - 1
    return Rule(end, names.WIREGUARD_TABLE, link=names.WIREGUARD_LINK)
