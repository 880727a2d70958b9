"""The operations that change a host's engine and kernel."""

from __future__ import annotations

from collections import Counter
from typing import Any

import msgspec

from .state import Chain, EngineNetwork, Jump

MAX_NAMES = 12  # most links and chains to name in one log line


class CreateNetwork(msgspec.Struct, frozen=True):
    network: EngineNetwork


class RemoveNetwork(msgspec.Struct, frozen=True):
    """With `force`, disconnect the network's containers. Otherwise the removal waits until they are gone."""

    network: EngineNetwork
    force: bool = False


class Set(msgspec.Struct, frozen=True):
    """Create or change a kernel entry. `table` names a field of KernelState; `key` and `value` are an entry of it.

    The value of `wireguard_peers` also has the other host's UDP port. `timeouts` has no key, and sets have no values.
    """

    table: str
    key: Any
    value: Any = None


class Remove(msgspec.Struct, frozen=True):
    """Remove an entry, as in `Set`."""

    table: str
    key: Any


class Restore(msgspec.Struct, frozen=True):
    """One transaction on one iptables table: chains to (re)write, chains to drop, jumps to put first or to remove."""

    table: str
    chains: tuple[tuple[str, Chain], ...] = ()
    removed: tuple[str, ...] = ()
    jumps: tuple[Jump, ...] = ()
    removed_jumps: tuple[Jump, ...] = ()


Change = Set | Remove
NetworkOperation = CreateNetwork | RemoveNetwork
Operation = Change | Restore


def summary(operations: list[Operation]) -> str:
    """Operations counted by kind, "Set vxlans 2, Set fdb 14", with the names of the first links and chains."""
    counts = Counter(f"{type(operation).__name__} {operation.table}" for operation in operations)
    names: list[str] = []
    for operation in operations:
        if isinstance(operation, Restore):
            chains = [*(name for name, _ in operation.chains), *(jump.parent for jump in operation.jumps)]
            names += [f"{operation.table} {chain}" for chain in chains]
        elif isinstance(operation, Set) and operation.table in ("bridges", "vxlans", "wireguards"):
            names.append(operation.key)
    if len(names) > MAX_NAMES:
        names[MAX_NAMES:] = [f"{len(names) - MAX_NAMES} more"]
    return ", ".join(f"{kind} {count}" for kind, count in counts.items()) + (f" ({', '.join(names)})" if names else "")
