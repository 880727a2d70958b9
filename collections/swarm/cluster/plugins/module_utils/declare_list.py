# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Runs a declaration for each item of a list, as a loop of its own module would, but in one process."""

from __future__ import annotations

import select
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ansible.module_utils.common.arg_spec import ArgumentSpecValidator
from ansible.module_utils.errors import UnsupportedError

from .declare import perform
from .swarm_client.api.client import CONNECTION_SPEC
from .swarm_module import SwarmModule

REFUSAL_OPTION = "_swarm_refusal"
"""The key of an item in which the action plugin says why it has refused the item."""
_STDOUT = 1


@dataclass(frozen=True)
class Item:
    """What a declaration reads from its module."""

    params: dict[str, Any]
    check_mode: bool


def declare_list_and_exit(
    module: SwarmModule, option: str, make: Callable[[Item], Any], spec: dict[str, Any], **rules: Any
) -> None:
    """Declare the items of `option`, and return their results under that name. `make` returns a declaration with the
    method `work`. `spec` and `rules` describe an item, as they would describe a module's options."""
    validator = ArgumentSpecValidator(spec, **rules)
    connection = {name: module.params[name] for name in CONNECTION_SPEC}
    results, diffs = [], []
    for number, given in enumerate(module.params[option], 1):
        if _has_controller_left():
            module.fail_json(msg=f"interrupted before item {number}")
        name = str(given.get("name") or f"item {number}")
        result = _declare_item(module, validator, {**connection, **given}, make)
        diff = result.pop("diff", {})
        if result.get("changed"):
            diffs.append({**diff, "before_header": name, "after_header": name})
        if result.get("failed"):
            result["msg"] = module.mask_text(result["msg"])
        results.append({"name": name, "changed": False, "failed": False, "actions": [], **result})
    actions = [action for result in results for action in result["actions"]]
    whole = {option: results, "changed": bool(actions), "actions": actions, "diff": diffs}
    if failures := [f"{result['name']}: {result['msg']}" for result in results if result["failed"]]:
        module.fail_json(msg="\n".join(failures), **whole)
    module.exit_json(**whole)


def _declare_item(module: SwarmModule, validator: Any, given: dict[str, Any], make: Callable[[Item], Any]) -> Any:
    if REFUSAL_OPTION in given:
        return {"failed": True, "msg": given[REFUSAL_OPTION]}
    checked = validator.validate(given)
    module.no_log_values.update(checked._no_log_values)
    if checked.error_messages:
        subject = "Unsupported parameters: " if isinstance(checked.errors[0], UnsupportedError) else ""
        return {"failed": True, "msg": subject + module.mask_options(checked.errors.msg)}
    if not module.no_log:
        module.log_options(checked.validated_parameters)
    declaration = make(Item(checked.validated_parameters, module.check_mode))
    return perform(module, declaration, declaration.work)


def _has_controller_left() -> bool:
    """Return whether nobody reads the result any more. Without a terminal, an interrupted ssh sends no signal."""
    output = select.poll()
    output.register(_STDOUT, select.POLLERR | select.POLLHUP)
    return bool(output.poll(0))
