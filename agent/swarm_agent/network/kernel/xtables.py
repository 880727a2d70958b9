"""Parses iptables-save output and generates iptables-restore input (pure).

The names of ip6tables tables have the suffix IPV6 ("6").
"""

from __future__ import annotations

from collections import defaultdict

from swarm_agent.network.plan.diff import Restore
from swarm_agent.network.plan.names import CHAIN_PREFIX
from swarm_agent.network.plan.state import IPV6, ChainKey, Jump

Printed = dict[ChainKey, list[str]]  # parsed iptables-save output: each chain with its rules, in order


def ours(printed: Printed) -> Printed:
    """Only our chains."""
    return {key: rules for key, rules in printed.items() if key[1].startswith(CHAIN_PREFIX)}


def parse_save(text: str, family: str = "") -> Printed:
    """Parse iptables-save output for one table or all. `family` is appended to the table names."""
    printed: Printed = {}
    table = ""
    for line in text.splitlines():
        if line.startswith("*"):
            table = line[1:].strip() + family
        elif line.startswith(":"):
            printed[table, line[1:].split(" ", 1)[0]] = []
        elif line.startswith("-A "):
            _, chain, rule = line.split(" ", 2)
            printed.setdefault((table, chain), []).append(rule)
    return printed


def parent_of(jump: Jump, printed: Printed) -> str:
    """The chain that should hold the jump: the parent if the fallback jumps to it, otherwise the fallback.

    If another program flushes FORWARD, DOCKER-USER still exists but no packet reaches it.
    """
    leading = printed.get((jump.table, jump.fallback), [])
    if not jump.fallback or any(rule.endswith(f"-j {jump.parent}") for rule in leading):
        return jump.parent
    return jump.fallback


def jump_positions(printed: Printed, jump: Jump) -> dict[str, list[int]]:
    """Foreign chain → positions (from 0) of its rules that jump to the target."""
    found: dict[str, list[int]] = defaultdict(list)
    for (table, chain), rules in printed.items():
        if table == jump.table and not chain.startswith(CHAIN_PREFIX):
            for position, rule in enumerate(rules):
                if rule.endswith(f"-j {jump.target}"):
                    found[chain].append(position)
    return found


def is_first(printed: Printed, jump: Jump) -> bool:
    """Whether the jump exists exactly once, in the right chain, with only our other jumps before it.

    A jump with `is_last` may have any rule before it."""
    parent = parent_of(jump, printed)
    positions = jump_positions(printed, jump)
    # Other chains than these two may jump to the same target and are ignored.
    if positions.keys() & {jump.parent, jump.fallback} != {parent} or len(positions[parent]) != 1:
        return False
    *before, own = printed[jump.table, parent][: positions[parent][0] + 1]
    return own == jump.rule and (jump.is_last or all(f"-j {CHAIN_PREFIX}" in rule for rule in before))


def restore_text(operation: Restore, printed: Printed) -> str:
    """The input of `iptables-restore --noflush` for one table.

    All chains are declared first, which also empties them, so that rules can jump to any of them.
    """
    present = {chain for table, chain in ours(printed) if table == operation.table}
    lines = [f"*{operation.table.removesuffix(IPV6)}"]
    lines += [f":{chain} - [0:0]" for chain, _ in operation.chains]
    missing = {jump.target for jump in operation.jumps} - {chain for chain, _ in operation.chains} - present
    lines += [f":{chain} - [0:0]" for chain in sorted(missing)]
    for chain, rules in operation.chains:
        lines += [f"-A {chain} {rule}" for rule in rules]
    doomed: set[tuple[str, int]] = set()
    for jump in (*operation.jumps, *operation.removed_jumps):
        for chain, positions in jump_positions(printed, jump).items():
            if jump in operation.removed_jumps or chain in (jump.parent, jump.fallback):
                doomed.update((chain, position) for position in positions)
    # Delete from last to first, because a deletion renumbers the rules after it.
    lines += [f"-D {chain} {position + 1}" for chain, position in sorted(doomed, reverse=True)]
    for jump in operation.jumps:
        parent = parent_of(jump, printed)
        lines.append(f"-A {parent} {jump.rule}" if jump.is_last else f"-I {parent} 1 {jump.rule}")
    gone = [chain for chain in operation.removed if chain in present]
    lines += [f"-F {chain}" for chain in gone]
    lines += [f"-X {chain}" for chain in gone]
    lines.append("COMMIT")
    return "\n".join(lines) + "\n"
