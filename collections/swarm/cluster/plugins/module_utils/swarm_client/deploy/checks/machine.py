"""Stops a deployment that changes a service only because this machine differs from the last one. No I/O.

The history says where each input of the running deployment came from (resources/inputs.py), and the running specs
show what it gave. A change is intended if it comes from a tracked file, a stored variable, a value that is given
to this run, or an edit in a checkout that agreed with the stack before.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from ...api.answers import Json
from ...resources import inputs, repositories
from ...resources.inputs import CHECKOUT, ENVIRONMENT, NOWHERE, OPTION, PROJECT, STORED
from ...rules.findings import Finding, Kind, Severity
from ...rules.words import join_names
from ..changes import Plan, Remove
from ..data.gaps import MISSING
from ..data.merges import format_paths, list_volume_users
from ..data.project_folders import MOST_NAMED, format_folder
from ..desired import Desired
from ..state import State
from ..traffic import guards
from .differences import Comparison, Difference, find_entry, is_clean, is_same_commit, read_sources
from .emptied import EMPTIED
from .spec_parts import read_settings

LOCAL = Kind(
    "local",
    Severity.CONSENT,
    "the variable or file",
    "A value or file that only this checkout has would replace one that another machine has deployed.",
    flag="allow_local",
)
DELETE = Kind(
    "delete",
    Severity.CONSENT,
    "the folder",
    "A writable folder would lose files, such as uploads, that another machine has sent from outside of git.",
)
MOST_CHECKOUTS = 20
_REACH = ("label swarm.http.", "label swarm.publish.", "ports")
"""The parts that decide who reaches a service."""
_PLACES = {CHECKOUT: "outside of git", ENVIRONMENT: "its environment", OPTION: "--env-file"}
ReadKept = Callable[[Json], dict[str, Json]]
"""Returns the services of a kept deployment, by name."""


def check_machine(desired: Desired, state: State, plan: Plan, origin: Json, read_kept: ReadKept) -> Iterator[Finding]:
    """Yield what changes only because of this machine."""
    if "Inputs" not in origin:
        return
    yield from _find_deleted_files(desired, origin, state)
    if not repositories.is_same(origin, state.history):
        return
    yield from _compare_files(origin, state, plan)
    yield from _compare_values(desired, origin, state, plan, read_kept)
    yield from _compare_profiles(desired, origin, state, plan)
    yield from _find_uncommitted_changes(origin, state, plan)
    for path in origin.get("Converted", ())[:1] if plan.services else ():
        fact = f"this checkout has CRLF line ends in {join_names(origin['Converted'])}, but git has LF"
        remedy = "A script with CRLF does not start. Commit `* text=auto eol=lf` in .gitattributes, and clone again."
        yield Finding(LOCAL, path, fact, remedy, Severity.WARNING)


def _find_deleted_files(desired: Desired, origin: Json, state: State) -> Iterator[Finding]:
    """Yield each merged folder that loses files which may exist nowhere else. A failed deployment has merged too."""
    for folder in desired.folders:
        files, path = state.volume_files.get(folder["volume"]), folder["path"]
        if not files or not files.removed:
            continue
        first = min(find_entry(state, it).get("Number", 0) for it in list_volume_users(folder["volume"], desired))
        senders = [it for it in state.history if it["Number"] >= first and it["Result"] != "removed"]
        untracked = [
            it for it in senders if not is_clean(it) and read_sources(it).get(inputs.name_folder(path)) != PROJECT
        ]
        if senders and all(_has_deployed_last(origin, it) for it in untracked):
            continue
        fact = (
            f"{folder['place']}: another machine has sent files that git does not track to {format_folder(path)}, and "
            f"this deployment would delete {format_paths(path, files.removed, MOST_NAMED)}"
        )
        remedy = f"To keep the files, label the service `swarm.volumes.data: {format_folder(path)}`."
        yield Finding(DELETE, format_folder(path), fact, remedy)


def record_inputs(desired: Desired, state: State, origin: Json, plan: Plan) -> tuple[Json | None, bool]:
    """Return the inputs for the history, and whether it needs them even if nothing changes."""
    if desired.stack_file or "Inputs" not in origin or state.level < inputs.LEVEL:
        return None, False
    ours, theirs = origin["Inputs"], find_entry(state).get("Inputs") or {}
    others = [it for it in theirs.get("Checkouts", ()) if it not in ours["Checkouts"]]
    differences = [it for it in Comparison(desired, origin, state, plan).find_differences() if it.is_certain]
    if left_out := _list_inactive_services(desired, state):  # they keep what the earlier inputs gave
        waived = set(map(inputs.name_profile, left_out)) if plan.services else set()
        waived.update(filter(inputs.is_choice, theirs.get("Sources", ())))
        kept = {name: source for name, source in theirs.get("Sources", {}).items() if name not in waived}
        ours = {**ours, "Sources": kept | ours["Sources"]}
    if ours["Files"] != theirs.get("Files") or any(_outdates_checkouts(it) for it in differences):
        others = []
    is_news = not desired.named and any(ours[key] != theirs.get(key) for key in ("Files", "Sources"))
    return {**ours, "Checkouts": [*others, *ours["Checkouts"]][-MOST_CHECKOUTS:]}, is_news


def _outdates_checkouts(difference: Difference) -> bool:
    return CHECKOUT in (difference.before, difference.now) and difference.now != STORED


def _has_agreed(origin: Json, entry: Json) -> bool:
    """Return whether this checkout's files once matched the deployment. If they differ now, the user edited them."""
    return origin["Inputs"]["Checkouts"][0] in (entry.get("Inputs") or {}).get("Checkouts", ())


def _has_deployed_last(origin: Json, entry: Json) -> bool:
    if not entry.get("Inputs"):  # an older release has recorded only USER@MACHINE
        return bool(entry["User"] == origin["User"])
    return bool(entry["Inputs"]["Checkouts"][-1:] == origin["Inputs"]["Checkouts"])


def _describe_entry(entry: Json) -> str:
    return f"deployment {entry['Number']}" + (f" by {entry['User']}" if entry["User"] else "")


def _compare_files(origin: Json, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield each compose file that only one of two deployments reads."""
    removed = [state.to_short_name(it.name) for it in plan.changes if isinstance(it, Remove) and it.kind == "service"]
    for entry in (find_entry(state, short) for short in (*plan.services, *removed)):
        if entry.get("Inputs"):
            yield from _compare_files_with(entry, origin)
        elif is_same_commit(origin, entry):  # an older release has recorded no files
            for loss in guards.check_guards(plan):
                fact = f"{loss.fact}, although {_describe_entry(entry)} had the same commit"
                yield Finding(MISSING, loss.subject, fact, "Use the compose files and variables of that deployment.")


def _compare_files_with(entry: Json, origin: Json) -> Iterator[Finding]:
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
            yield Finding(MISSING, path, f"{last} used {path}, and the services would lose its settings", remedy)
    for path, source in ours["Files"].items():
        is_local = ours["ChosenBy"] == CHECKOUT or (ours["ChosenBy"], source) == (PROJECT, CHECKOUT)
        if path not in theirs["Files"] and is_local and not has_agreed:
            yield Finding(LOCAL, path, f"only this checkout adds {path}, which {last} did not use", naming)


def _list_inactive_services(desired: Desired, state: State) -> list[str]:
    """Return the deployed services that are in no active profile."""
    return [] if desired.named else [short for short in desired.inactive if state.find_service(short)]


def _compare_profiles(desired: Desired, origin: Json, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a reason for each service that would stay behind because this run lacks COMPOSE_PROFILES."""
    for short in _list_inactive_services(desired, state):
        entry = find_entry(state, short)
        before = read_sources(entry).get(inputs.name_profile(short), "")
        if before and _is_lacking(Difference("COMPOSE_PROFILES", short, "", before, NOWHERE, entry), origin):
            fact = (
                f"the profile of {short} came from COMPOSE_PROFILES, but this run lacks that profile and does not "
                f"update {short}"
            )
            remedy = "Name the profile in COMPOSE_PROFILES or with --profile (profiles in Ansible)."
            yield Finding(MISSING, short, fact, remedy, None if plan.services else Severity.WARNING)
        elif plan.services:
            yield Finding(
                MISSING, short, f"Service {short} is in no active profile, so it stays as it is.", "", Severity.NOTE
            )


def _find_uncommitted_changes(origin: Json, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a warning for another checkout's uncommitted changes. They may have been committed since."""
    for entry in (find_entry(state, short) for short, change in plan.services.items() if change.current):
        is_dirty = entry.get("Commit", "").split(" ")[0].endswith("-dirty")
        if is_dirty and entry.get("Inputs") and not _has_deployed_last(origin, entry):
            fact = f"{_describe_entry(entry)} had uncommitted changes; those that this checkout lacks are undone"
            yield Finding(MISSING, entry["Commit"], fact).to_warning()


def _is_lacking(difference: Difference, origin: Json) -> bool:
    """Return whether the last machine had a value that this machine was not given."""
    before, now, entry = difference.before, difference.now, difference.entry
    if not entry.get("Inputs"):
        return now == NOWHERE and difference.part.startswith(_REACH) and is_same_commit(origin, entry)
    if before == CHECKOUT:
        file = inputs.split_entry(difference.name)[1]
        is_deleted = file in origin["Files"] if file else not inputs.is_variable(difference.name)  # nothing asks for it
        return now == NOWHERE and not (is_deleted and _has_agreed(origin, entry))
    if now not in (NOWHERE, PROJECT, CHECKOUT):
        return False
    is_last = _has_deployed_last(origin, entry)
    is_pipeline = inputs.PIPELINE in origin["Inputs"]["Checkouts"]
    is_risky = now == NOWHERE and (is_pipeline or difference.part.startswith(_REACH))
    return before == OPTION or (before == ENVIRONMENT and (not is_last or is_risky))


def _is_foreign(difference: Difference, origin: Json) -> bool:
    """Return whether a value of this checkout replaces one that the checkout has never had."""
    if difference.part == "image" and not is_same_commit(origin, difference.entry):  # a release has a new tag
        return False
    return bool(difference.before) and difference.now == CHECKOUT and not _has_agreed(origin, difference.entry)


def _was_changed_by_hand(difference: Difference, state: State, plan: Plan, kept: dict[str, Json]) -> bool:
    """Return whether the plan only restores what the last deployment gave, as after `swarm scale`."""
    change = plan.services[difference.service]
    if change.name not in kept or not change.current or difference.entry["ID"] != state.history[-1]["ID"]:
        return False
    specs = (kept[change.name]["Spec"], change.current["Spec"], change.spec)
    given, running, planned = (read_settings(spec).get(difference.part) for spec in specs)
    return given == planned != running


def _compare_values(desired: Desired, origin: Json, state: State, plan: Plan, read_kept: ReadKept) -> Iterator[Finding]:
    """Yield each input that differs, with all the parts that it changes."""
    places: dict[Finding, list[str]] = {}
    emptied = {it.subject for it in plan.findings if it.kind is EMPTIED and it.stops}
    kept: dict[str, Json] = {}
    for difference in Comparison(desired, origin, state, plan).find_differences():
        is_told = inputs.name_subject(difference.name) in emptied
        if is_told or not (reason := _explain_difference(difference, origin)):
            continue
        if not kept and state.history[-1]["Kept"]:
            kept = read_kept(state.history[-1])
        if not _was_changed_by_hand(difference, state, plan, kept):
            places.setdefault(reason, []).append(f"the {difference.part} of {difference.service}")
    for finding, parts in places.items():
        yield replace(finding, fact=f"{finding.fact} {', '.join(dict.fromkeys(parts))}")


def _choose_remedy(difference: Difference, origin: Json) -> str:
    """Return the advice for a difference.

    `--for` keeps a stored variable out of the env files that have never had it."""
    name = difference.name
    variable, file = inputs.split_entry(name)
    if not inputs.is_variable(name):
        path = name.removeprefix(inputs.name_file(""))
        if inputs.is_env_name(path):
            return f"Run `swarm env import {path}` on a machine that has the correct file."
        return "Get the version of that file that was deployed."
    if any(inputs.is_choice(it, name) for it in read_sources(origin)):
        return f"Give {name} the deployed value in .env or the environment; a stored variable cannot choose a path."
    command = f"swarm env set {variable} --for {file or '/dev/null'}"
    if not file and difference.before != CHECKOUT:
        return f"Store the right value for everybody with `{command}`."
    return f"Run `swarm env import {file or '.env'}` on a machine that has the correct file, or `{command}`."


def _explain_difference(difference: Difference, origin: Json) -> Finding | None:
    name, subject, last = difference.name, inputs.name_subject(difference.name), _describe_entry(difference.entry)
    (variable, file), remedy = inputs.split_entry(name), _choose_remedy(difference, origin)
    if file and not inputs.is_variable(name):
        name = f"a setting in {file}"
    if _is_lacking(difference, origin):
        place = _PLACES.get(difference.before, "its machine")
        if difference.before == CHECKOUT and inputs.is_variable(difference.name):
            name, place = variable, f"its {file or '.env'}"
        return Finding(
            EMPTIED, subject, f"{last} got {name} from {place}, but this run lacks it, which changes", remedy
        )
    if difference.now == NOWHERE and difference.before in (ENVIRONMENT, STORED) and not file:
        return Finding(
            EMPTIED, subject, f"{name} is empty or not set, so its default replaces another value in"
        ).to_warning()
    if not _is_foreign(difference, origin):
        return None
    if not difference.is_certain:
        return Finding(
            LOCAL, subject, f"{name} comes from this checkout, and {last} may have had another value for"
        ).to_warning()
    return Finding(LOCAL, subject, f"{name} is not in git, and differs from what is deployed, which changes", remedy)
