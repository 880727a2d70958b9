"""Our chains in this host's iptables and ip6tables, changed in one transaction a table.

iptables prints rules in its own spelling, which differs between versions. So a print is compared with the one right
after our own write: a difference shows that someone changed something. A fresh `Firewall` knows no prints and rewrites
all. It prints again only when nftables' generation tells of a change. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterable
from functools import cache

from swarm_agent.network.plan.names import CHAIN_PREFIX
from swarm_agent.network.plan.operations import Restore
from swarm_agent.network.plan.state import IPV6, Chain, ChainKey, Jump, KernelState

from .netlink import Failure
from .watch import firewall_generation
from .xtables import Printed, is_first, ours, parse_save, restore_text

FEW_CHAINS = 8  # up to so many changed chains are read back one by one
FEW_RULES = 1000  # a table with no more rules is read back at once: one process instead of one a chain
DAMAGED: Chain = ("(changed by someone else)",)  # stands for content that is not ours; equal to no planned chain


class Firewall:
    """Reads and writes our part, and remembers what it wrote.

    ip6tables is used only where a network has IPv6, or an earlier process has left something.
    """

    def __init__(self) -> None:
        self._written: dict[ChainKey, Chain] = {}  # as planned
        self._printed: Printed = {}  # the same as iptables printed it afterwards
        self._current: Printed | None = None  # all that was printed last
        self._generation: int | None = None  # nftables' count of changes at that time
        self._compared = False  # `observe` has seen all that others did before the last print
        self._uses_six = True
        self._needs_six = False

    def undisturbed(self) -> bool:
        """Whether nobody else has changed anything since the last `observe`; False when that cannot be told."""
        return self._compared and self._is_current()

    def _is_current(self) -> bool:
        return self._current is not None and self._generation is not None and self._generation == self._count()

    def observe(self, wanted: KernelState) -> KernelState:
        """Our chains (as planned where untouched, else `DAMAGED`), the wanted jumps that are in place, and old ones."""
        self._needs_six = any(table.endswith(IPV6) for table, _ in wanted.chains)
        if self._needs_six:
            self._use_six()
        printed = self._look()
        self._compared = True
        chains = {
            key: self._written.get(key, DAMAGED) if self._printed.get(key) == rules else DAMAGED
            for key, rules in ours(printed).items()
        }
        targets = {(jump.table.endswith(IPV6), jump.target) for jump in wanted.jumps}
        jumps = {jump for jump in wanted.jumps if is_first(printed, jump)} | {
            Jump(table, chain, target)
            for (table, chain), rules in printed.items()
            if not chain.startswith(CHAIN_PREFIX)
            for rule in rules
            if (target := rule.rpartition("-j ")[2]).startswith(CHAIN_PREFIX)
            and (table.endswith(IPV6), target) not in targets
        }
        tables = {table for table, _ in chains} | {jump.table for jump in jumps}
        self._uses_six = self._needs_six or any(table.endswith(IPV6) for table in tables)
        return KernelState(chains=chains, jumps=frozenset(jumps))

    def execute(self, operations: Iterable[Restore]) -> list[Failure]:
        """Carry out transactions; returns those that failed, each of which changed nothing."""
        failures = []
        for operation in operations:
            if operation.table.endswith(IPV6):
                self._use_six()
            printed = self._look()
            known = [chain for table, chain in ours(printed) if table == operation.table]
            before = self._generation
            text = restore_text(operation, printed, known)
            _, reason = _run(f"{_program(operation.table)}-restore", "-w", "5", "--noflush", text=text)
            if reason:
                failures.append(Failure(operation, reason))
                self._current = None
                continue
            small = len(operation.chains) <= FEW_CHAINS and not operation.jumps and not operation.removed_jumps
            self._generation = self._count()
            if before is None or self._generation != before + 1 or not small or not _reprint(operation, printed):
                self._current = None  # something else changed too, or so much that all is printed anew
            self._remember(operation, self._look())
        return failures

    def _use_six(self) -> None:
        if not self._uses_six:
            self._uses_six, self._current = True, None

    def _count(self) -> int | None:
        """Nftables' count of changes, or None where iptables is the legacy one, which has no such thing."""
        counted = _is_counted("iptables") and (not self._uses_six or _is_counted("ip6tables"))
        return firewall_generation() if counted else None

    def _remember(self, operation: Restore, after: Printed) -> None:
        for chain, rules in operation.chains:
            printed = self._printed[operation.table, chain] = list(after.get((operation.table, chain), []))
            # Somebody may have flushed the chain between the write and the print.
            self._written[operation.table, chain] = rules if len(printed) == len(rules) else DAMAGED
        for chain in operation.removed:
            self._printed.pop((operation.table, chain), None)
            self._written.pop((operation.table, chain), None)

    def _look(self) -> Printed:
        """All chains and rules as they are. Raises OSError."""
        if self._current is None or not self._is_current():
            self._compared = False
            self._generation = self._count()
            output = _output("iptables-save")
            if output is None:
                raise OSError("iptables-save failed; is iptables installed?")
            current = parse_save(output)
            if self._uses_six:
                output = _output("ip6tables-save")
                if output is None and self._needs_six:
                    raise OSError("ip6tables-save failed; is iptables installed?")
                self._uses_six = output is not None
                current |= parse_save(output or "", IPV6)
            self._current = current
        return self._current


def _program(table: str) -> str:
    return "ip6tables" if table.endswith(IPV6) else "iptables"


@cache
def _is_counted(program: str) -> bool:
    """Whether the program writes to nftables."""
    return "nf_tables" in (_output(program, "--version") or "")


def _reprint(operation: Restore, printed: Printed) -> bool:
    """Bring what was printed up to date by asking for the changed table or chains alone. False when that failed."""
    program, name = _program(operation.table), operation.table.removesuffix(IPV6)
    if sum(len(rules) for (table, _), rules in printed.items() if table == operation.table) <= FEW_RULES:
        result = _output(f"{program}-save", "-t", name)
        if result is None:
            return False
        for key in [key for key in printed if key[0] == operation.table]:
            del printed[key]
        printed.update(parse_save(result, operation.table.removeprefix(name)))
        return True
    for chain, _ in operation.chains:
        result = _output(program, "-w", "5", "-t", name, "-S", chain)
        if result is None:
            return False
        start = f"-A {chain} "
        lines = [line.removeprefix(start) for line in result.splitlines() if line.startswith(start)]
        printed[operation.table, chain] = lines
    for chain in operation.removed:
        printed.pop((operation.table, chain), None)
    return True


def refusal(rules: str, family: str = "") -> str:
    """Why iptables, or ip6tables (`family` IPV6), does not take these rules, or "": tried without changing anything."""
    return _run(f"{_program(family)}-restore", "--noflush", "--test", "-w", "5", text=rules)[1]


def _output(*command: str) -> str | None:
    """What the command prints, or None when it fails."""
    output, reason = _run(*command)
    return None if reason else output


def _run(*command: str, text: str | None = None) -> tuple[str, str]:
    """Run with `text` as input; returns the output, and what went wrong or ""."""
    try:
        result = subprocess.run(command, input=text, capture_output=True, text=True, timeout=30, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        return "", f"{' '.join(command)}: {error}"
    if result.returncode:
        return "", f"{' '.join(command)}: exit status {result.returncode}: {result.stderr.strip()}"
    return result.stdout, ""
