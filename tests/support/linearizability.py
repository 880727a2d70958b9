"""A linearizability checker: did a set of concurrent operations happen as if each took effect at one moment?

The algorithm is Wing and Gong's search (1993) with Lowe's memoisation (2017). Walk the calls and returns in time order.
Take any call that the model allows next, apply it, and continue with the rest. On reaching the return of an operation
that was not taken yet, backtrack. Skip any pair (operations taken, state) that was visited before. Each key is checked
separately, because short histories are cheap: a history is linearizable if and only if the history of each key is
(Herlihy and Wing 1990, locality).

An operation with an unknown outcome (a timeout) may have taken effect at any time after its call, or never. It has no
return, and the search ends when all other operations are placed. The search takes such an operation only where it
changes the state. Elsewhere it has no visible effect, and trying it would double the work for each such operation.

    check(history, Register())       None, or a Violation with the longest valid order found
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol


@dataclass(frozen=True, slots=True)
class Operation:
    """One call by one client. All times use the same clock. `returned` is None if the outcome is unknown.

    `action` is the model's representation of the request and, if known, the response.
    """

    client: str
    key: str
    action: Hashable
    called: float
    returned: float | None


class Model(Protocol):
    """The sequential specification of the system: its behaviour with one operation at a time."""

    def initial(self, key: str) -> Hashable:
        """State of a key before all operations."""

    def step(self, state: Any, action: Any) -> Hashable | None:
        """The state after the action, or None if the action's result is impossible in this state."""


@dataclass(frozen=True, slots=True)
class Violation:
    """No order explains this key's history. `placed` is the longest valid order; `stuck` cannot be placed."""

    key: str
    placed: tuple[Operation, ...]
    state: Hashable
    stuck: Operation

    def __str__(self) -> str:
        last = "\n".join(f"    {_line(operation)}" for operation in self.placed[-8:])
        return (
            f"{self.key} is not linearizable: {len(self.placed)} operations fit, the last of them\n{last}\n"
            f"  then the state is {self.state!r}, and this fits nowhere:\n    {_line(self.stuck)}"
        )


# --- models -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Read:
    """A read that returned `value`."""

    value: str


@dataclass(frozen=True, slots=True)
class Write:
    """An unconditional write."""

    value: str


@dataclass(frozen=True, slots=True)
class Swap:
    """A compare-and-swap from `expected` to `value` (an update with the version that was read)."""

    expected: str
    value: str


@dataclass(frozen=True, slots=True)
class Register:
    """One value per key. Omit a rejected `Swap` from the history: it changed nothing and reveals little."""

    start: str = ""

    def initial(self, key: str) -> str:
        return self.start

    def step(self, state: str, action: Read | Write | Swap) -> str | None:
        match action:
            case Read(value):
                return state if state == value else None
            case Write(value):
                return value
            case Swap(expected, value):
                return value if state == expected else None


# --- the search -------------------------------------------------------------------------------------------------------


class _Entry:
    """A call or a return in a doubly linked list ordered by time. A call knows its return (None: never)."""

    __slots__ = ("match", "next", "number", "previous")

    def __init__(self, number: int) -> None:
        self.number = number
        self.match: _Entry | None = None
        self.previous: _Entry | None = None
        self.next: _Entry | None = None


def check(history: Iterable[Operation], model: Model) -> Violation | None:
    """The first violation found, or None when every key's history is linearizable."""
    by_key: dict[str, list[Operation]] = defaultdict(list)
    for operation in history:
        by_key[operation.key].append(operation)
    for key in sorted(by_key):
        violation = _check_key(key, by_key[key], model)
        if violation is not None:
            return violation
    return None


def _check_key(key: str, operations: Sequence[Operation], model: Model) -> Violation | None:
    head, calls = _linked(operations)
    state: Hashable = model.initial(key)
    taken = 0
    missing = sum(operation.returned is not None for operation in operations)
    seen: set[tuple[int, Hashable]] = {(0, state)}
    stack: list[tuple[_Entry, Hashable]] = []
    best: tuple[int, tuple[int, ...], Hashable, int] | None = None
    entry = head.next
    while missing:
        assert entry is not None, "an operation that returned stays in the list until it is taken"
        call = calls.get(entry)
        if call is not None:
            after = model.step(state, call.action)
            bits = taken | 1 << entry.number
            useless = call.returned is None and after == state
            if after is not None and not useless and (bits, after) not in seen:
                seen.add((bits, after))
                stack.append((entry, state))
                state, taken = after, bits
                missing -= call.returned is not None
                _lift(entry)
                entry = head.next
            else:
                entry = entry.next
            continue
        # This operation returned before it was placed, so backtrack.
        if best is None or len(stack) > best[0]:
            best = (len(stack), tuple(call.number for call, _ in stack), state, entry.number)
        if not stack:
            _, placed, reached, stuck = best
            return Violation(key, tuple(operations[number] for number in placed), reached, operations[stuck])
        wrong, state = stack.pop()
        taken &= ~(1 << wrong.number)
        missing += operations[wrong.number].returned is not None
        _put_back(wrong)
        entry = wrong.next
    return None


def _linked(operations: Sequence[Operation]) -> tuple[_Entry, dict[_Entry, Operation]]:
    """Head of the list, and the operation of each entry that is a call.

    At equal times, calls come first. Operations that touch then count as concurrent, which avoids false violations.
    """
    events: list[tuple[float, int, _Entry]] = []
    calls: dict[_Entry, Operation] = {}
    for number, operation in enumerate(operations):
        call = _Entry(number)
        calls[call] = operation
        events.append((operation.called, 0, call))
        if operation.returned is not None:
            call.match = _Entry(number)
            events.append((operation.returned, 1, call.match))
    head = last = _Entry(-1)
    for _, _, entry in sorted(events, key=lambda event: event[:2]):
        last.next, entry.previous = entry, last
        last = entry
    return head, calls


def _lift(call: _Entry) -> None:
    """Take a call and its return out of the list. They keep their neighbours, so that they can be put back."""
    for entry in (call, call.match):
        if entry is not None:
            assert entry.previous is not None
            entry.previous.next = entry.next
            if entry.next is not None:
                entry.next.previous = entry.previous


def _put_back(call: _Entry) -> None:
    """Undo the last `_lift`: in the reverse order, so that the neighbours are right again."""
    for entry in (call.match, call):
        if entry is not None:
            assert entry.previous is not None
            entry.previous.next = entry
            if entry.next is not None:
                entry.next.previous = entry


def _line(operation: Operation) -> str:
    end = "?" if operation.returned is None else f"{operation.returned:.3f}"
    return f"{operation.called:.3f} to {end}  {operation.client}: {operation.action!r}"
