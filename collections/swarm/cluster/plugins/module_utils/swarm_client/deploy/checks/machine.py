"""Stops a deployment that changes a service only because this machine differs from the last one. No I/O.

The history says where each input of the running deployment came from (resources/inputs.py), and the running specs
show what it gave. A change is the user's wish if it comes from a tracked file, a stored variable, a value that is given
to this run, or an edit in a checkout that agreed with the stack before.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from ...api.answers import Json
from ...resources import inputs, repositories
from ...resources.inputs import CHECKOUT, ENVIRONMENT, NOWHERE, OPTION, PROJECT, STORED
from ..changes import Plan, Remove
from ..desired import ALLOW_EMPTY, ALLOW_LOCAL, Desired, Options, Use
from ..state import State
from ..traffic import guards
from .ancestry import COMPLETE
from .spec_parts import Parts, has_same_value, read_both_versions

MOST_CHECKOUTS = 20
_REACH = ("label swarm.http.", "label swarm.publish.", "ports")
"""The parts that decide who reaches a service."""
_PLACES = {CHECKOUT: "a file that is not in git", ENVIRONMENT: "its environment", OPTION: "--env-file"}


@dataclass(frozen=True)
class _Difference:
    """An input that changes a part of a service. `before` and `now` are its sources; `before` is "" if unknown."""

    name: str
    service: str
    part: str
    before: str
    now: str
    entry: Json  # the deployment that the service runs


def find_entry(state: State, service: str = "") -> Json:
    """Return the last complete deployment, or the last one of a service; {} if there is none. The services of a
    first deployment stay even if it has failed, so that one counts too."""
    complete = [entry for entry in state.history if entry["Result"] in COMPLETE]
    complete = complete or [entry for entry in state.history if entry.get("Inputs") and state.services]
    return next((it for it in reversed(complete) if not service or repositories.has_deployed(it, service)), {})


def find_refusals(desired: Desired, state: State, options: Options, plan: Plan) -> list[str]:
    """Return each reason with its remedy. A reason that the user has allowed becomes a warning."""
    origin = options.origin
    if desired.stack_file or "Inputs" not in origin or not repositories.is_same(origin, state.history):
        return []
    allowed = {ALLOW_EMPTY: options.allow_empty, ALLOW_LOCAL: options.allow_local, "": True}
    refusals = []
    reasons = [*_compare_files(origin, state, plan), *_compare_values(desired, origin, state, plan)]
    for fact, remedy, flag in dict.fromkeys(reasons):
        if allowed[flag]:
            plan.warnings.append(fact)
        else:
            refusals.append(f"{fact}. {remedy} If you mean the change, deploy with {flag}.")
    return refusals


def record_inputs(desired: Desired, state: State, origin: Json, plan: Plan) -> tuple[Json | None, bool]:
    """Return the inputs for the history, and whether it needs them even if nothing changes."""
    if desired.stack_file or "Inputs" not in origin or state.level < inputs.LEVEL:
        return None, False
    ours, theirs = origin["Inputs"], find_entry(state).get("Inputs") or {}
    others = [it for it in theirs.get("Checkouts", ()) if it not in ours["Checkouts"]]
    differences = [it for it in _find_differences(desired, origin, state, plan) if it.part != "build"]
    if ours["Files"] != theirs.get("Files") or any(_outdates_checkouts(it) for it in differences):
        others = []
    is_news = not desired.named and any(ours[key] != theirs.get(key) for key in ("Files", "Sources"))
    return {**ours, "Checkouts": [*others, *ours["Checkouts"]][-MOST_CHECKOUTS:]}, is_news


def _outdates_checkouts(difference: _Difference) -> bool:
    return CHECKOUT in (difference.before, difference.now) and difference.now != STORED


def _has_agreed(origin: Json, entry: Json) -> bool:
    """Whether this checkout's own files once gave what runs. If they differ now, the user has edited them."""
    return origin["Inputs"]["Checkouts"][0] in (entry.get("Inputs") or {}).get("Checkouts", ())


def _is_same_commit(origin: Json, entry: Json) -> bool:
    """Whether both are one commit without changes."""
    commit = repositories.commit_of(origin)
    return bool(commit) and all(it.get("Commit", "").split(" ")[0] == commit for it in (origin, entry))


def _describe_entry(entry: Json) -> str:
    return f"deployment {entry['Number']}" + (f" by {entry['User']}" if entry["User"] else "")


def _compare_files(origin: Json, state: State, plan: Plan) -> Iterator[tuple[str, str, str]]:
    """Yield the fact, the remedy and the flag for each compose file that only one of two deployments reads."""
    removed = [state.short(it.name) for it in plan.changes if isinstance(it, Remove) and it.kind == "service"]
    for entry in (find_entry(state, short) for short in (*plan.services, *removed)):
        if entry.get("Inputs"):
            yield from _compare_files_with(entry, origin)
        elif _is_same_commit(origin, entry):  # an older release has recorded no files
            for loss in guards.losses(plan):
                fact = f"{loss}, although {_describe_entry(entry)} had the same commit"
                yield fact, "Use the compose files and variables of that deployment.", ALLOW_EMPTY


def _compare_files_with(entry: Json, origin: Json) -> Iterator[tuple[str, str, str]]:
    ours, theirs, last = origin["Inputs"], entry["Inputs"], _describe_entry(entry)
    has_agreed, is_same_way = _has_agreed(origin, entry), ours["ChosenBy"] == theirs["ChosenBy"]
    if has_agreed and (is_same_way or theirs["ChosenBy"] == PROJECT):  # the user has chosen, and not forgotten
        return
    naming = f"Name the files with -f or COMPOSE_FILE={':'.join(theirs['Files'])} (file in Ansible)."
    for path, source in theirs["Files"].items():
        is_here = path in origin["Nearby"]
        is_dropped = not is_here or (is_same_way and ours["ChosenBy"] == PROJECT)
        if path not in origin["Files"] and not (source == PROJECT and is_dropped):
            remedy = naming if is_here else "Commit that file, or copy it to this machine."
            yield f"{last} used {path}, and the services would lose its settings", remedy, ALLOW_EMPTY
    for path, source in ours["Files"].items():
        is_local = ours["ChosenBy"] == CHECKOUT or (ours["ChosenBy"], source) == (PROJECT, CHECKOUT)
        if path not in theirs["Files"] and is_local and not has_agreed:
            yield f"only this checkout adds {path}, which {last} did not use", naming, ALLOW_LOCAL


def _find_differences(desired: Desired, origin: Json, state: State, plan: Plan) -> Iterator[_Difference]:
    ours = origin["Inputs"]["Sources"]
    for short, change in plan.services.items():
        entry = find_entry(state, short)
        deployed, planned = read_both_versions(change, state, plan)
        if not entry or not deployed:
            continue
        theirs = (entry.get("Inputs") or {}).get("Sources", {})
        uses = [it for it in desired.variables.get("uses", ()) if it["service"] in ("", short)]
        for use in (it for it in uses if _changes_part(it, deployed, planned)):
            name, part = use["name"], use["part"]
            file = inputs.split_entry(name)[1]
            before = theirs.get(name, NOWHERE if file and inputs.name_file(file) in theirs else "")
            if part in deployed or before == NOWHERE:  # otherwise the project has a new line
                yield _Difference(name, short, part, before, ours.get(name, NOWHERE), entry)
        for part in (part for part, text in deployed.items() if text and text != planned.get(part)):
            names = _name_env_entries(part, desired.variables["env_files"][short], planned, ours)
            names += [inputs.name_setting(part, short, file) for file in origin["Inputs"]["Files"]]
            for name in (it for it in names if it in theirs and it not in ours):
                yield _Difference(name, short, part, theirs[name], NOWHERE, entry)


def _name_env_entries(part: str, files: list[str], planned: Parts, sources: dict[str, str]) -> list[str]:
    """Return the inputs that may have given a variable, unless a compose file or the cluster gives it now."""
    kind, _space, variable = part.partition(" ")
    names = [inputs.name_entry(variable, file) for file in files if kind == "variable"]
    return names if part not in planned or any(sources.get(name) in (PROJECT, CHECKOUT) for name in names) else []


def _changes_part(use: Use, deployed: Parts, planned: Parts) -> bool:
    if not use["service"] and use["part"] not in planned:
        return False
    before, after = deployed.get(use["part"], ""), planned.get(use["part"], "")
    return before != after and not has_same_value(use["value"], before, after)


def _is_lacking(difference: _Difference, origin: Json) -> bool:
    """Whether the last machine had a value that this machine was not given."""
    before, now, entry = difference.before, difference.now, difference.entry
    if not entry.get("Inputs"):
        return now == NOWHERE and difference.part.startswith(_REACH) and _is_same_commit(origin, entry)
    if before == CHECKOUT:
        file = inputs.split_entry(difference.name)[1] or ".env"
        return now == NOWHERE and not (_has_agreed(origin, entry) and file in origin["Files"])
    if now not in (NOWHERE, PROJECT, CHECKOUT):
        return False
    is_last = entry["Inputs"]["Checkouts"][-1:] == origin["Inputs"]["Checkouts"]
    loses_reach = now == NOWHERE and difference.part.startswith(_REACH)
    return before == OPTION or (before == ENVIRONMENT and (not is_last or loses_reach))


def _is_foreign(difference: _Difference, origin: Json) -> bool:
    """Whether a value of this checkout replaces one that the checkout has never had."""
    if difference.part == "image" and not _is_same_commit(origin, difference.entry):  # a release has a new tag
        return False
    return bool(difference.before) and difference.now == CHECKOUT and not _has_agreed(origin, difference.entry)


def _compare_values(desired: Desired, origin: Json, state: State, plan: Plan) -> Iterator[tuple[str, str, str]]:
    """Yield the fact, the remedy and the flag for each input. A fact without a flag is only a warning."""
    told = set(re.findall(r"\w+", " ".join(text for text in plan.refusals if ALLOW_EMPTY in text)))
    places: dict[tuple[str, str, str], list[str]] = {}
    for difference in _find_differences(desired, origin, state, plan):
        is_told = difference.now == NOWHERE and inputs.split_entry(difference.name)[0] in told
        if not is_told and (reason := _explain_difference(difference, origin)):
            places.setdefault(reason, []).append(f"the {difference.part} of {difference.service}")
    for (fact, remedy, flag), parts in places.items():
        yield f"{fact} {', '.join(dict.fromkeys(parts))}", remedy, flag


def _explain_difference(difference: _Difference, origin: Json) -> tuple[str, str, str] | None:
    name, last = difference.name, _describe_entry(difference.entry)
    variable, file = inputs.split_entry(name)
    command = f"swarm env set {variable}" + (f" --for {file}" if file not in ("", ".env") else "")
    remedy = f"Store the right value for everybody with `{command}`."
    if not inputs.is_variable(name):
        remedy = "Get the version of that file that was deployed."
    if _is_lacking(difference, origin):
        place = _PLACES.get(difference.before, "its machine")
        return f"{last} got {name} from {place}, but this run lacks that value, which changes", remedy, ALLOW_EMPTY
    if not _is_foreign(difference, origin):
        return None
    if difference.part == "build":  # a spec does not show the arguments of its build
        return f"{name} comes from this checkout, and {last} may have had another value for", "", ""
    return f"{name} is not in git, and differs from what {last} had, which changes", remedy, ALLOW_LOCAL
