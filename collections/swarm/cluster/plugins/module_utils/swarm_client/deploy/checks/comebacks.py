"""Stops a rollback that would bring back what somebody has replaced or closed on purpose. No I/O.

A rollback undoes what the project's files have changed. A rotated password is not such a change, and a guard or a
closed database port must not go unnoticed with a bad release.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from ...api.schema import Variable
from ...resources import inputs
from ...resources.origins import Entry
from ...resources.stack_variables import Variables
from ...rules.findings import Finding
from ..changes import Plan
from ..desired import STAND_IN_HEADER
from ..state import State
from ..traffic import guards, loopback
from .differences import find_entry
from .emptied import list_set_variables
from .spec_parts import Parts, read_both_versions
from .variables import OLD_VALUE, SHORTEST

_WITH_VALUES = ("variable ", "label ", "command", "entrypoint", "healthcheck")


def check_comebacks(
    state: State, plan: Plan, variables: Variables, listed: list[Variable], restored: Entry
) -> Iterator[Finding]:
    """Yield what comes back. `listed` has the times of the stored variables, and `restored` is the entry
    of the history that the plan restores."""
    rotated_names = _find_rotated_variables(listed, restored) & variables.keys()
    rotated = {name: variables[name].value for name in sorted(rotated_names)}
    for opening in (*guards.check_guards(plan), *loopback.check_reopened_ports(plan)):
        yield replace(opening, remedy="To keep the access restriction, revert the commit's other changes and deploy.")
    for short, change in plan.services.items():
        present, former = read_both_versions(change, state, plan)
        names = [*_find_values(present, former, variables, restored), *_find_config_values(present, former, rotated)]
        names += _find_secrets(present, former, find_entry(state, short))
        fact = f"service {change.name} would get back the replaced value of {', '.join(dict.fromkeys(names))}"
        for name in names:
            yield Finding(OLD_VALUE, name, fact, "To keep the present value, check out the old commit and deploy it.")


def _find_values(present: Parts, former: Parts, variables: Variables, restored: Entry) -> Iterator[str]:
    """Yield the stored variables that the service has now, and that had another value then."""
    changed = {part: text for part, text in former.items() if text and text != present.get(part)}
    sources = restored.inputs.sources if restored.inputs else variables
    used = {inputs.split_entry(name)[0] for name in sources}
    for name, stored in variables.items():
        value, own = stored.value, f"variable {name}"
        if _is_tag(value, present):
            continue
        if own in changed and present.get(own, value) == value != changed[own]:
            yield name
        for part, text in changed.items() if len(value) >= SHORTEST and name in used else ():
            if part.startswith(_WITH_VALUES) and value in present.get(part, "") and value not in text:
                yield name


def _find_secrets(present: Parts, former: Parts, running: Entry) -> Iterator[str]:
    """Yield the secrets and env files that go back although no commit has changed them."""
    sources = running.inputs.sources
    outside = (inputs.CHECKOUT, inputs.ENVIRONMENT, inputs.OPTION) if running.commit_id else ()
    for part, text in present.items():
        is_secret = part.startswith("secret ") and sources.get(part) in (inputs.STORED, *outside)
        is_env_file = sources.get(inputs.name_env_part(part)) in outside
        if (is_secret or is_env_file) and former.get(part, text) != text:
            yield part.partition(" ")[2]


def _find_rotated_variables(listed: list[Variable], restored: Entry) -> set[str]:
    """Return the stored variables that were changed, and not only added, after a deployment."""
    since = datetime.fromisoformat(restored.created_at)
    changed = [it for it in listed if it["UpdatedAt"] != it["CreatedAt"]]
    return {it["Name"] for it in changed if datetime.fromisoformat(it["UpdatedAt"]) > since}


def _find_config_values(present: Parts, former: Parts, rotated: dict[str, str]) -> Iterator[str]:
    """Yield the changed variables in the configs that go back. The history does not show a config's old content."""
    for part, text in present.items():
        if not part.startswith("file ") or former.get(part, text) == text:
            continue
        entries = list_set_variables(text) if text.startswith(STAND_IN_HEADER) else set()
        for name, value in rotated.items():
            if (name in entries or (len(value) >= SHORTEST and value in text)) and not _is_tag(value, present):
                yield name


def _is_tag(value: str, present: Parts) -> bool:
    """Return whether a value is the tag of the service's image, and so belongs to its release."""
    return present.get("image", "").endswith(f":{value}")
