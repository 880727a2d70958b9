"""Stops a deployment that would empty a variable, and keeps stored values out of what a plan shows. No I/O.

The cluster need not store a variable for this: the running specs show what has a value.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from ...api.answers import Json
from ...resources import blobs
from ...resources.patch import labels_of, read
from ...resources.stack_variables import Variables
from ..changes import CreateBlob, DeclareService, Plan
from ..desired import ALLOW_EMPTY, BRACES, STAND_IN_HEADER, VALUE_EDGE, Blank, Desired, Options
from ..state import State, list_mounts

HIDDEN, HIDDEN_NEW = "(hidden)", "(hidden, new)"
SHORTEST = 4
"""A shorter value would be found in any text."""
_CONTEXT = 6  # characters on each side of a blank
_EDGE = "\0"
_CONTAINER = "TaskTemplate.ContainerSpec"
_WORDS = {"command": "Args", "entrypoint": "Command", "healthcheck": "Healthcheck.Test"}
_COMMANDS = ("command", "args", "healthcheck.test")
_NAMING = ("image", "mode", "publish", "mounts", "networks", "secrets", "configs", "placement.constraints")
"""The options that name things of the cluster. Nobody can judge a plan without them."""


def review_variables(desired: Desired, state: State, options: Options, plan: Plan) -> list[str]:
    """Add the notes about variables, hide stored values, and return the refusals."""
    facts = desired.variables
    plan.notes += facts.get("notes", ())
    if not any("taken" in recipe for recipe in desired.builds.values()):
        plan.notes += facts.get("build_notes", ())
    if facts.get("has_stored"):
        hide_values(plan, facts["confidential"])
    if desired.stack_file:
        return []
    blanks = facts.get("blanks", [])
    plan.warnings += [  # the file may have got another default, so this is no refusal
        f"{_describe_blank(blank)}, so its default replaces another value in {subject}"
        for blank, subject in _find_replacing_blanks([it for it in blanks if it["default"]], state, plan, {})
    ]
    if options.allow_empty:
        return []
    emptied = {short: _find_emptied_variables(short, desired, state, plan) for short in plan.services}
    plan.lost_variables.update(*emptied.values())
    losses = list(facts.get("emptied", ()))
    losses += [
        desired.prefix_place(short, "Env", f"the deployment would empty {', '.join(it)}")
        for short, it in emptied.items()
        if it
    ]
    losses += [
        f"{_describe_blank(blank)}, but {subject} has a value in its place"
        for blank, subject in _find_replacing_blanks([it for it in blanks if not it["default"]], state, plan, emptied)
    ]
    advice = f"Set each variable, or store it for everybody with `swarm env set`. Or deploy with {ALLOW_EMPTY}."
    return [*losses, advice] if losses else []


def _describe_blank(blank: Blank) -> str:
    return f"{blank['place']}: {blank['name']} is empty or not set"


def _read_deployed_spec(change: DeclareService, state: State) -> Json:
    return read(change.current or state.departed.get(change.name), "Spec") or {}


def _find_emptied_variables(short: str, desired: Desired, state: State, plan: Plan) -> list[str]:
    """Return the variables of a service that would lose their values."""
    change = plan.services[short]
    old, new = _read_environment(_read_deployed_spec(change, state)), _read_environment(change.spec)
    unset = desired.variables.get("unset", {}).get(short, ())
    due = [name for name, value in old.items() if value.strip() and (name in new or name in unset)]
    return [name for name in due if not new.get(name, "").strip()]


def _find_replacing_blanks(
    blanks: list[Blank], state: State, plan: Plan, told: Mapping[str, list[str]]
) -> Iterator[tuple[Blank, str]]:
    """Yield each blank that replaces deployed text, with its place. `told` has the variables to skip, by service."""
    for short, change in plan.services.items():
        texts, skipped = _list_texts(change.spec), {f"variable {name}" for name in told.get(short, ())}
        own = sorted(blanks, key=lambda blank: f" services.{short}." not in blank["place"])  # the likeliest first
        for part, before in _list_texts(_read_deployed_spec(change, state)).items():
            fitting = (it for it in own if not it["default"] or _mentions_part(it, part))
            if part not in skipped and (blank := _find_new_blank(before, texts.get(part, before), fitting)):
                yield blank, f"the {part} of {change.name}"
    for config in (it for it in plan.changes if isinstance(it, CreateBlob) and it.kind == "config"):
        for _number, newest in blobs.versions(config.wanted.name, state.blobs["config"].values(), state.stack)[-1:]:
            old, new = blobs.shown_stored("config", newest), blobs.shown_content("config", config.wanted.data)
            fitting = (it for it in blanks if not it["default"] or " services." not in it["place"])
            if blank := _find_new_blank([old], [new], fitting):
                yield blank, f"config {newest['Spec']['Name']}"


def _mentions_part(blank: Blank, part: str) -> bool:
    """Return whether a blank's line names this part of a spec. Many lines have the same default, such as "true"."""
    line = f"{blank['place']} {blank['before']} {blank['after']}"
    return bool(re.search(rf"(?<!\w){re.escape(part.rpartition(' ')[2])}(?!\w)", line))


def _read_environment(spec: Json) -> dict[str, str]:
    return _parse_environment(read(spec, f"{_CONTAINER}.Env"))


def _parse_environment(entries: list[str] | None) -> dict[str, str]:
    return dict(entry.replace(BRACES, "{{").partition("=")[::2] for entry in entries or [])


def _list_texts(spec: Json) -> dict[str, list[str]]:
    """Return the parts of a spec that a variable may be in, each in the ways that a compose file can write it."""
    labels = {**labels_of(spec), **(read(spec, f"{_CONTAINER}.Labels") or {})}
    found = {f"variable {name}": [value, f"{name}={value}"] for name, value in _read_environment(spec).items()}
    found |= {f"label {name}": [value, f"{name}={value}"] for name, value in labels.items()}
    for key, field in _WORDS.items():
        words = read(spec, f"{_CONTAINER}.{field}") or []
        found[key] = [*words, " ".join(words)]
    for mount in list_mounts(spec):
        source, mode = mount.get("Source", ""), "ro" if mount.get("ReadOnly") else "rw"
        short_form = f"{source}:{mount['Target']}"
        found[f"mount at {mount['Target']}"] = [source, short_form, f"{short_form}:{mode}"]
    return {**found, "user": [read(spec, f"{_CONTAINER}.User") or ""]}


def _find_new_blank(before: list[str], after: list[str], blanks: Iterable[Blank]) -> Blank | None:
    """Return the first blank whose variable had a value in the deployed texts.

    Where a variable is empty, the texts on its two sides meet, around its default if it has one. If they did not meet
    before, it had a value."""
    if before == after or not any(before):
        return None
    old, new = (_strip_separators(_EDGE.join(["", *texts, ""])) for texts in (before, after))
    for blank in blanks:
        reach = len(_strip_separators(blank["default"])) + _CONTEXT
        left, right = _EDGE + blank["before"], blank["after"] + _EDGE
        if blank["default"]:  # a neighbour's value may have changed; a refusal needs the longer seam
            left, right = left.rpartition(VALUE_EDGE)[2], right.partition(VALUE_EDGE)[0]
        seam = _strip_separators(left)[-_CONTEXT:] + _strip_separators(right)[:reach]
        if seam in new and seam not in old:
            return blank
    return None


def _strip_separators(text: str) -> str:
    """Remove spaces, quotes and slashes for a comparison.

    A command loses its spaces and quotes when it is split into words, and a path its double slashes."""
    return re.sub(r"""[\s'"\\/]""", "", text.replace(VALUE_EDGE, ""))


def hide_values(plan: Plan, values: Mapping[str, str]) -> None:
    """Take the values out of the services' differences, for a stack that has stored variables.

    Former values are not known. So variables and commands are always hidden, and other texts on both sides."""
    plan.confidential.update(values)
    for change in plan.services.values():
        for option in change.after.keys() - set(_NAMING):
            old, new = change.before.get(option), change.after[option]
            if option == "env":
                sides = _hide_entries(_parse_environment(old), _parse_environment(new), None)
                old, new = ([f"{name}={text}" for name, text in side.items()] for side in sides)
            else:
                old, new = _hide_entries(old, new, None if option in _COMMANDS else values)
            change.after[option] = new
            if option in change.before:
                change.before[option] = old


def _hide_entries(old: Any, new: Any, values: Mapping[str, str] | None) -> tuple[Any, Any]:
    """Hide the entries that hold one of the values on either side. None hides all."""
    if isinstance(new, dict) or (isinstance(old, dict) and new is None):
        old, new = old if isinstance(old, dict) else {}, new or {}
        pairs = {name: _hide_entries(old.get(name), new.get(name), values) for name in (*old, *new)}
        return {name: pairs[name][0] for name in old}, {name: pairs[name][1] for name in new}
    if values is not None and all(mask_values(str(side), values) == str(side) for side in (old, new)):
        return old, new
    return old and HIDDEN, new and (HIDDEN_NEW if old and old != new else HIDDEN)


def hide_diff_values(before: Json, after: Json, desired: Desired) -> tuple[Json, Json]:
    """Hide stored values in the difference of an object other than a service, such as a config with a variable."""
    if STAND_IN_HEADER in str(after):  # its values may be short, quoted or this machine's
        return _hide_entries(before, after, {**desired.variables["confidential"], "": STAND_IN_HEADER})
    values = desired.variables.get("confidential")
    return _hide_entries(before, after, values) if values else (before, after)


def mask_values(text: str, values: Mapping[str, str]) -> str:
    """Return a message with ${NAME} in place of each value, also where Python has quoted it."""
    names = {form: name for name, value in values.items() for form in (value, repr(value)[1:-1]) if form in text}
    pattern = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    return re.sub(pattern, lambda found: f"${{{names[found[0]]}}}", text) if names else text


def review_rollback(plan: Plan, variables: Variables) -> None:
    """Name the values that go back, and hide them. One of them may be a password that was revoked since."""
    stored = {name: it.value for name, it in variables.items()}
    long_ones = {name: value for name, value in stored.items() if len(value) >= SHORTEST}
    outdated: set[str] = set()
    for short, change in plan.services.items():
        present = read(change.current, "Spec") or {}
        now, then = _read_environment(present), _read_environment(change.spec)
        names = [name for name, value in then.items() if now.get(name) != value]
        if back := ", ".join([*names, *(f"secret {name}" for name in _list_changed_secrets(change))]):
            fact = f"These values of {short} go back" if present else f"{short} returns with its former values"
            plan.notes.append(f"{fact}: {back}.")
        outdated |= {name for name in names if name in stored and stored[name] != then[name]}
        before, after = (_EDGE.join(map(_EDGE.join, _list_texts(spec).values())) for spec in (present, change.spec))
        outdated |= {name for name, value in long_ones.items() if value in before and value not in after}
    if outdated:
        plan.warnings.append(
            f"the restored services do not have the stored value of {', '.join(sorted(outdated))}. If the old value is "
            f"revoked, deploy the old commit instead. The stored variables stay, and the next deployment uses them."
        )
    if stored:
        hide_values(plan, long_ones)


def _list_changed_secrets(change: DeclareService) -> list[str]:
    """Return the file names of the secrets that the service gets in another version."""
    present = {it["SecretID"] for it in read(change.current, f"Spec.{_CONTAINER}.Secrets") or []}
    wanted = read(change.spec, f"{_CONTAINER}.Secrets") or []
    return [read(it, "File.Name") or it["SecretName"] for it in wanted if it["SecretID"] not in present]
