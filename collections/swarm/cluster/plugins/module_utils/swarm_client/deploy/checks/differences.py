"""Finds the inputs (resources/inputs.py) whose value in a service differs from the deployed value. No I/O.

The history has no values, so the deployed specs are the evidence. An input is compared at the parts that stay. If it
has none, as after a rename, its value is looked for in the removed parts. machine.py judges the differences.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace

from ...resources import blobs, inputs
from ...resources.inputs import CHECKOUT, NOWHERE, PROJECT
from ...resources.origins import Entry, Origin
from ..changes import CreateBlob, Plan
from ..desired import Desired, Use
from ..state import State
from .ancestry import COMPLETE
from .spec_parts import BLOBS, REST, WHOLE, has_same_value, read_both_versions, read_other_services


@dataclass(frozen=True)
class Difference:
    """An input that changes a part of a service. `before` and `now` are its sources; `before` is "" if unknown."""

    name: str
    service: str
    part: str
    before: str
    now: str
    entry: Entry  # the deployment that the service runs
    is_certain: bool = True  # otherwise the specs cannot show whether the input has another value


def find_entry(state: State, service: str = "") -> Entry:
    """Return the last complete deployment, or the last one of a service; empty if there is none. The services of a
    first deployment stay even if it has failed, so that one counts too."""
    complete = [entry for entry in state.history if entry.result in COMPLETE]
    complete = complete or [entry for entry in state.history if entry.inputs and state.services]
    entry = next((it for it in reversed(complete) if not service or it.has_deployed(service)), Entry())
    return _add_failures(entry, state) if entry.inputs else entry


def _add_failures(entry: Entry, state: State) -> Entry:
    """Return the entry with the inputs of later failed deployments.

    A later deployment that has failed may have left its checkout's values in some services."""
    checkouts, sources = entry.inputs.checkouts, dict(entry.inputs.sources)
    for later in state.history:
        if later.number > entry.number and later.result not in COMPLETE and later.inputs:
            checkouts = tuple(it for it in checkouts if it in later.inputs.checkouts)
            local = [name for name, source in later.inputs.sources.items() if source == CHECKOUT]
            sources |= {name: CHECKOUT for name in local if sources.get(name, NOWHERE) == NOWHERE}
    return replace(entry, inputs=replace(entry.inputs, checkouts=checkouts, sources=sources))


def is_same_commit(origin: Origin, entry: Entry) -> bool:
    """Return whether both are one commit without changes."""
    return origin.is_clean and entry.is_clean and origin.commit_id == entry.commit_id


class Comparison:
    """Compares a plan with the deployed services."""

    def __init__(self, desired: Desired, origin: Origin, state: State, plan: Plan) -> None:
        self._desired, self._origin, self._state, self._plan = desired, origin, state, plan
        self._ours, self._uses = origin.inputs.sources, desired.variables.get("uses", [])
        self._versions = {short: read_both_versions(change, state, plan) for short, change in plan.services.items()}
        others = read_other_services(state, set(map(desired.to_full_name, desired.services)))
        self._leaving = [pair for parts in others for pair in parts.items() if pair[1]]
        for deployed, planned in self._versions.values():
            self._leaving += [(part, text) for part, text in deployed.items() if text and text != planned.get(part)]
        self._blobs = {part for parts in read_other_services(state, set()) for part in parts if part.startswith(BLOBS)}
        self._staying = {use["name"] for use in self._uses if self._has_deployed_part(use)}

    def find_differences(self) -> Iterator[Difference]:
        """Yield the differences of each service that changes."""
        for short in self._versions:
            if (entry := find_entry(self._state, short)).number:
                yield from self._find_changed_inputs(short, entry)
                yield from self._find_dropped_inputs(short, entry)

    def _has_deployed_part(self, use: Use) -> bool:
        if use["service"] in self._versions:
            return use["part"] in self._versions[use["service"]][0]
        if use["service"]:
            return use["service"] in self._desired.services
        return use["part"] in self._blobs and all(part != use["part"] for part, _text in self._leaving)

    def _find_changed_inputs(self, short: str, entry: Entry) -> Iterator[Difference]:
        (deployed, planned), theirs = self._versions[short], entry.inputs.sources
        for use in self._uses:
            name, part = use["name"], use["part"]
            is_used = use["service"] == short or (not use["service"] and part in planned)
            if not is_used or use.get("choice") in theirs:
                continue
            file = inputs.split_entry(name)[1]
            before = theirs.get(name, NOWHERE if file and inputs.name_file(file) in theirs else "")
            old, new = deployed.get(part, ""), planned.get(part, "")
            is_certain = part != "build" and (part != REST or is_same_commit(self._origin, entry))
            if part.startswith(BLOBS) and part in deployed and not self._plan.services[short].current:
                differs, is_certain = True, "choice" in use  # `down` has removed the content
            elif part in deployed or "choice" in use or (deployed and before == NOWHERE):
                differs = old != new and not has_same_value(use["value"], old, new)
            else:
                differs = before not in ("", NOWHERE) and name not in self._staying and not self._has_moved(use, new)
                is_certain &= bool(self._leaving) and (bool(self._blobs) or not part.startswith("secret "))
            if differs:
                yield Difference(name, short, part, before, self._ours.get(name, NOWHERE), entry, is_certain)

    def _has_moved(self, use: Use, planned: str) -> bool:
        """Return whether a new part gets the value of a removed part. A removed part of the same name decides."""
        if use["part"].startswith(("file ", "mount ")) and not planned:
            return True  # another part carries it
        for new in self._plan.changes:
            if isinstance(new, CreateBlob) and (new.kind, new.name) == ("secret", planned):
                deployed = self._state.blobs["secret"].values()
                return any(blobs.compare("secret", it, new.wanted.data) == blobs.SAME for it in deployed)
        texts = [text for part, text in self._leaving if part == use["part"] and " " in part]
        if not texts:
            kept = {pair for _deployed, parts in self._versions.values() for pair in parts.items() if " " in pair[0]}
            texts = [text for part, text in self._leaving if (part, text) not in kept and part != WHOLE]
        word = re.compile(rf"(?<![\w.-]){re.escape(use['value'])}(?![\w.-])")
        return planned in texts or bool(use["value"] and any(map(word.search, texts)))

    def _find_dropped_inputs(self, short: str, entry: Entry) -> Iterator[Difference]:
        """Yield what an env file, an override file or a folder no longer has."""
        (deployed, planned), theirs = self._versions[short], entry.inputs.sources
        for part, text in deployed.items() or self._leaving:
            if not text or text == planned.get(part):
                continue
            names = [*self._name_env_entries(short, part), *self._name_folder_files(short, part)]
            names += [inputs.name_setting(part, short, file) for file in self._origin.inputs.files]
            for name in (it for it in names if it in theirs and it not in self._ours):
                yield Difference(name, short, part, theirs[name], NOWHERE, entry)

    def _name_env_entries(self, short: str, part: str) -> list[str]:
        """Return the inputs that may have given a variable, unless a compose file or the cluster gives it now."""
        kind, _space, variable = part.partition(" ")
        files = self._desired.variables["env_files"][short] if kind == "variable" else []
        names = [inputs.name_entry(variable, file) for file in files]
        is_from_file = any(self._ours.get(name) in (PROJECT, CHECKOUT) for name in names)
        return names if is_from_file or part not in self._versions[short][1] else []

    def _name_folder_files(self, short: str, part: str) -> Iterator[str]:
        """Yield the input that has given a file, if its folder is still sent as configs."""
        planned = self._versions[short][1]
        for target, folder in self._desired.variables.get("mounted_folders", {}).get(short, {}).items():
            inner = part.removeprefix(f"file {target.rstrip('/')}/")
            if inner != part and part not in planned and not planned.get(f"mount at {target}"):
                yield inputs.name_file(posixpath.normpath(posixpath.join(folder, inner)))
