"""Stores and removes the variables of stacks (model/stack/variables.py). No error quotes a value, or a name that is
invalid, because that may be a value in the wrong place."""

from __future__ import annotations

import re

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.model import limits
from swarm_agent.model.base import encode_stored
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.stack.variables import Variable, VariableChanges, VariableRecord, VariableValue
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.words import to_one_line

from . import variable_history

_STACK = re.compile(r"[a-zA-Z0-9][\w-]{0,62}", re.ASCII)
_LONGEST = 200  # characters of a name or a user
_NAME = re.compile(rf"[\w.\[\]-]{{1,{_LONGEST}}}")


def of_stack(view: Reader, stack: str) -> list[Variable]:
    """By name."""
    return sorted(view.find(Variable, stack=stack), key=lambda it: it.name)


def change(tx: Tx, stack: str, request: VariableChanges) -> list[VariableRecord]:
    """Change the variables, and return the records for their history. Raises BadRequest, FailedPrecondition."""
    if not _STACK.fullmatch(stack):
        raise BadRequest("a stack's name may have only up to 63 letters, digits, hyphens and underscores")
    if (shared := previews.locate_variables(tx, stack)) != stack:
        remedy = f"use `swarm -p {shared} env set NAME`"
        raise BadRequest("all previews of a project share their variables", remedy=remedy)
    for name, value in request.set.items():
        _check(name, value)
    removed = set(request.remove)
    if both := sorted(removed & request.set.keys()):
        raise BadRequest(f"one request cannot set and remove {', '.join(both)}")
    present = {it.name: it for it in of_stack(tx, stack)}
    kept = {name: VariableValue(data=it.data or "", files=it.files) for name, it in present.items()}
    future = {name: value for name, value in kept.items() if name not in removed} | request.set
    _require(limits.STACK_VARIABLES, len(future), f"stack {stack}")
    _require(limits.VARIABLES_SIZE, len(encode_stored(future)), f"stack {stack}")
    if len(future) > len(present):
        _require(limits.VARIABLES, len(tx.all(Variable)) + len(future) - len(present), "the cluster")
    user = to_one_line(request.user, _LONGEST)
    records = variable_history.plan_records(tx, stack, present, future, user)
    if request.dry_run:
        return records
    for name in present.keys() & removed:
        tx.delete(Variable, present[name].id)
    for name, value in request.set.items():
        if name not in present:
            blank = Variable(id=f"{stack}/{name}", stack=stack, name=name)
            tx.create(replace(blank, data=value.data, files=value.files, user=user))
        elif value != kept[name]:
            tx.update(replace(present[name], data=value.data, files=value.files, user=user))
    return records


def _check(name: str, value: VariableValue) -> None:
    if not _NAME.fullmatch(name):
        raise BadRequest(f"a variable's name must consist of 1 to {_LONGEST} letters, digits and _ . - [ ]")
    if name.startswith("COMPOSE_"):
        raise BadRequest(f"{name} cannot be stored: it is a setting of the machine that deploys")
    if "\0" in value.data:
        raise BadRequest(f"the value of {name} has a NUL character, which no variable can hold; encode it with base64")
    _require(limits.VARIABLE_VALUE, len(value.data.encode()), f"variable {name}")


def _require(limit: limits.Limit, amount: int, subject: str) -> None:
    if amount > limit.most:
        raise BadRequest(f"{subject} is over a limit: {limits.refusal(limit, amount)}")
