"""Placement constraints: "node.labels.disk == ssd".

A node must satisfy all constraints. Only label names are case-sensitive. A missing label equals the empty string. No
node satisfies a constraint with an unknown key, as in Swarm.
"""

from __future__ import annotations

import functools
import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass

_KEY = re.compile(r"[a-z_][a-z0-9\-_.]+", re.IGNORECASE | re.ASCII)
_VALUE = re.compile(r"[a-z0-9:\-_\s.*()?+\[\]\\^$|/]+", re.IGNORECASE | re.ASCII)

NODE_LABEL = "node.labels."
ENGINE_LABEL = "engine.labels."


class ConstraintError(ValueError):
    """The expression is not a valid constraint. The message is Swarm's and is shown to the user."""


@dataclass(frozen=True, slots=True)
class Constraint:
    """One condition on a node."""

    key: str
    equal: bool  # the operator is ==, not !=
    value: str

    def accepts(self, actual: str | None) -> bool:
        """Return whether a node with this value for the key satisfies the constraint. None means an unknown key."""
        if actual is None:
            return False
        if self.key.lower() == "node.ip":
            return self._accepts_address(actual)
        return (actual.casefold() == self.value.casefold()) is self.equal

    def _accepts_address(self, address: str) -> bool:
        """Match node.ip against an address or a subnet. A malformed value matches no node, with either operator."""
        try:
            network = ipaddress.ip_network(self.value, strict=False)
        except ValueError:
            return False
        try:
            inside = ipaddress.ip_address(address) in network
        except ValueError:  # the node's address is not known yet
            inside = False
        return inside is self.equal


def parse_constraints(expressions: Iterable[str]) -> tuple[Constraint, ...]:
    """Parse the constraints of a placement. Raises ConstraintError at the first that is malformed."""
    return tuple(_parse_constraint(expression) for expression in expressions)


@functools.lru_cache(maxsize=4096)
def parse_cached_constraints(expressions: tuple[str, ...]) -> tuple[Constraint, ...] | None:
    """Parse constraints, with a cache. Returns None if a constraint is malformed; no node satisfies such a list."""
    try:
        return parse_constraints(expressions)
    except ConstraintError:
        return None


def _parse_constraint(expression: str) -> Constraint:
    for operator in ("==", "!="):
        key, found, value = expression.partition(operator)
        if not found:
            continue
        key, value = key.strip(), value.strip()
        if not _KEY.fullmatch(key):
            raise ConstraintError(f"key '{key}' is invalid")
        if not _VALUE.fullmatch(value):
            raise ConstraintError(f"value '{value}' is invalid")
        return Constraint(key, operator == "==", value)
    raise ConstraintError("constraint expected one operator from ==, !=")
