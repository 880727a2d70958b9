"""Manages our chains in iptables and ip6tables, with one transaction per table.

iptables normalizes rules differently in each version. To detect external changes, we compare its current output with
its output right after our last write. A new `Firewall` has no saved output and rewrites all chains. It rereads the
rules only when the nftables generation changes. Blocking; runs in a worker thread.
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

FEW_CHAINS = 8  # up to this many changed chains are read back individually
FEW_RULES = 1000  # a table up to this size is read back whole: one process instead of one per chain
DAMAGED: Chain = ("(changed by someone else)",)  # marks an externally changed chain; equals no planned chain


class Firewall:
    """Reads and writes our chains, and remembers what it wrote.

    It uses ip6tables only if a network has IPv6 or an earlier process left IPv6 rules.
    """

    def __init__(self) -> None:
        self._written: dict[ChainKey, Chain] = {}  # as planned
        self._printed: Printed = {}  # the same chains as iptables printed them after the write
        self._current: Printed | None = None  # all chains as last read
        self._generation: int | None = None  # the nftables generation at that time
        self._compared = False  # `observe` has checked the last read for external changes
        self._foreign: Printed = {}  # the filter table's other chains then; they follow the engine's networks
        self._uses_six = True
        self._needs_six = False

    def undisturbed(self, known: KernelState) -> bool:
        """Whether our chains and jumps are still as `known`, and the engine still has the same networks."""
        if self._compared and self._is_current():
            return True
        foreign, expected = self._foreign, KernelState(chains=known.chains, jumps=known.jumps)
        try:
            return self.observe(known) == expected and self._foreign == foreign
        except OSError:
            return False  # the full check reports it

    def _is_current(self) -> bool:
        return (
            self._current is not None and self._generation is not None and self._generation == self._read_generation()
        )

    def observe(self, wanted: KernelState) -> KernelState:
        """Read our chains (`DAMAGED` if changed externally), the wanted jumps that are in place, and obsolete jumps."""
        self._needs_six = any(table.endswith(IPV6) for table, _ in wanted.chains)
        if self._needs_six:
            self._use_six()
        printed = self._read()
        self._compared = True
        self._foreign = {key: printed[key] for key in printed.keys() - ours(printed).keys() if key[0] == "filter"}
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
        """Run transactions and return the failures. A failed transaction changes nothing."""
        failures = []
        for operation in operations:
            if operation.table.endswith(IPV6):
                self._use_six()
            # Replacing chains does not depend on the other rules, so an old read is good enough.
            depends = operation.jumps or operation.removed_jumps or operation.removed
            printed = self._read() if depends or self._current is None else self._current
            before = self._generation
            text = restore_text(operation, printed)
            _, reason = _run(f"{_program(operation.table)}-restore", "-w", "5", "--noflush", text=text)
            if reason:
                failures.append(Failure(operation, reason))
                self._current = None
                continue
            small = len(operation.chains) <= FEW_CHAINS and not operation.jumps and not operation.removed_jumps
            self._generation = self._read_generation()
            if before is None or self._generation != before + 1 or not small or not _reread(operation, printed):
                self._current = None  # an external or large change: reread everything
            self._remember(operation, self._read())
        return failures

    def _use_six(self) -> None:
        if not self._uses_six:
            self._uses_six, self._current = True, None

    def _read_generation(self) -> int | None:
        """The nftables generation (change counter), or None with iptables-legacy, which has none."""
        nftables = _uses_nftables("iptables") and (not self._uses_six or _uses_nftables("ip6tables"))
        return firewall_generation() if nftables else None

    def _remember(self, operation: Restore, after: Printed) -> None:
        for chain, rules in operation.chains:
            printed = self._printed[operation.table, chain] = list(after.get((operation.table, chain), []))
            # Another program may have flushed the chain before we read it back.
            self._written[operation.table, chain] = rules if len(printed) == len(rules) else DAMAGED
        for chain in operation.removed:
            self._printed.pop((operation.table, chain), None)
            self._written.pop((operation.table, chain), None)

    def _read(self) -> Printed:
        """All current chains and rules. Raises OSError."""
        if self._current is None or not self._is_current():
            self._compared = False
            self._generation = self._read_generation()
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
def _uses_nftables(program: str) -> bool:
    """Whether the program writes to nftables."""
    return "nf_tables" in (_output(program, "--version") or "")


def _reread(operation: Restore, printed: Printed) -> bool:
    """Update `printed` by rereading only the changed table or chains. Returns False on failure."""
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
    """Dry-run the rules in iptables, or in ip6tables if `family` is IPV6. Returns the error, or ""."""
    return _run(f"{_program(family)}-restore", "--noflush", "--test", "-w", "5", text=rules)[1]


def _output(*command: str) -> str | None:
    """The command's output, or None if it fails."""
    output, reason = _run(*command)
    return None if reason else output


def _run(*command: str, text: str | None = None) -> tuple[str, str]:
    """Run a command with `text` as input. Returns (output, error); the error is "" on success."""
    try:
        result = subprocess.run(command, input=text, capture_output=True, text=True, timeout=30, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        return "", f"{' '.join(command)}: {error}"
    if result.returncode:
        return "", f"{' '.join(command)}: exit status {result.returncode}: {result.stderr.strip()}"
    return result.stdout, ""
