"""Formats a deployment's plan as a diff, and its addresses as a table. No I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any

from ..api.answers import Json
from ..api.parts import container_of, file_name_of, image_of, labels_of, replicas_of, spec_of
from ..api.schema import ServiceSpec
from ..deploy.changes import (
    BackUp,
    BuildImage,
    Change,
    CreateBlob,
    CreateNetwork,
    DeclareService,
    Plan,
    RelabelBlob,
    Remove,
    Repeat,
    Revive,
)
from ..deploy.data.project_folders import format_folder
from ..deploy.desired import COMPOSE_LABEL
from ..deploy.plan.restarts import Restart, needs_double_room, predict_restart, starts_or_stops
from ..deploy.progress import CRON_LABEL
from ..deploy.state import SLOT
from ..resources.origins import Origin
from ..resources.registry_logins import parse_registry
from ..resources.service_values import mode_of
from ..rules.folders import is_inside
from ..rules.label_rules import Place
from ..rules.label_table import TABLE

_REPEATS = {
    Repeat.PAUSED: " (try again)",
    Repeat.FAILED: " (try again)",
    Repeat.STOPPED: " (start again)",
    Repeat.SMOKE_TEST: " (run again, because it is a smoke test)",
    Repeat.AWAITED: " (run now, because another service waits for it)",
    Repeat.NEW_ADDRESS: " (restarts, to find a new address)",
    Repeat.NEW_DATA: " (run again, because the data has been replaced)",
}
_RESTARTS = {
    Restart.YES: " ({verb})",
    Restart.NO: " (keeps running)",
    Restart.IF_IMAGE_CHANGES: " ({verb} only if the build changes its image)",
    Restart.IF_UNSUITED: " ({verb} only the tasks that do not fit the change)",
}
_NEW_SERVICE = ("image", "replicas", "publish", "mounts", "placement.constraints")
_WEB_PORTS = {**dict.fromkeys((80, 3000, 5000, 8000, 8080), "http://"), 443: "https://", 8443: "https://"}
_MOST_PORTS = 20
_MOST_FILES = 10
_URL_NOTES = {"pending": " (not ready yet; see swarm route ls)", "failing": " (DOES NOT WORK; see the warning)"}


def format_origin(origin: Origin) -> list[str]:
    """Say which files the plan has read, and which commit they are."""
    lines = [f"  files: {', '.join(origin.files)}"]
    if origin.commit:
        uncommitted = origin.uncommitted
        names = ", ".join(uncommitted[:_MOST_FILES]) + (", …" if len(uncommitted) > _MOST_FILES else "")
        lines.append(f"  commit: {origin.commit}" + (f" (not as committed: {names})" if names else ""))
    return lines


def format_plan(plan: Plan) -> list[str]:
    """Return one line for each object, and below a service its changes. Values of variables are never shown."""
    lines = [f"+ volume {it['volume']} keeps {format_folder(it['path'])}" for it in plan.new_data]
    lines += [line for change in plan.changes for line in _format_change(change)]
    return [*(lines or ["  no changes"]), *(f"  {note}" for note in plan.list_notes())]


def _format_change(change: Change) -> Iterator[str]:
    match change:
        case BuildImage():
            image = f"image {', '.join(change.tags)} ({'send' if change.is_taken else 'build'})"
            yield f"+ files of {format_folder(change.folder)}" if change.folder else f"+ {image}"
        case CreateNetwork():
            yield f"+ network {change.name}"
        case CreateBlob():
            yield f"+ {change.kind} {change.name}"
        case Revive():
            yield f"+ {change.kind} {change.name} (from the history)"
        case RelabelBlob():
            yield f"~ {change.kind} {change.name}"
        case BackUp():
            yield f"+ backup of {', '.join(change.volumes)} (before {', '.join(change.before)})"
        case Remove():
            yield f"- {change.kind} {change.name}"
        case DeclareService(current=None, after=new):
            yield f"+ service {change.name}" + ("" if new["mode"] == "replicated" else f" ({new['mode']})")
            new = {**new, "mounts": _describe_mounts(new.get("mounts"), change.spec)}
            yield from (f"+     {key}: {_format_value(new[key])}" for key in _NEW_SERVICE if new.get(key))
            labels = filter(_is_of_interest, new["labels"])
            yield from (f"+     {name}: {new['labels'][name]}" for name in labels)
            if "registry_auth" in new:
                yield f"+     registry_auth: {_describe_login(change.spec)}"
        case DeclareService():
            yield f"~ service {change.name}{_describe_effect(change)}"
            for key, value in change.after.items():
                old = change.before.get(key)
                if key == "mounts":
                    old = _describe_mounts(old, spec_of(change.current))
                    value = _describe_mounts(value, change.spec)
                elif key == "registry_auth":
                    value = _describe_login(change.spec)
                yield from _diff_option(key, old, value)
            if needs_double_room(change):
                yield "      It switches all replicas at once, so it needs room for twice the replicas."


def _describe_login(spec: ServiceSpec) -> str:
    return f"your login for {parse_registry(image_of(spec))}, which the cluster stores"


def _describe_mounts(mounts: list[str] | None, spec: ServiceSpec) -> list[str]:
    """Return the mounts as the user knows them: without templates, and with the files that lie on a tmpfs."""
    slot = "1" if replicas_of(spec) in (0, 1) else "N"
    files = [file_name_of(it) for it in container_of(spec).get("Configs") or ()]
    texts = []
    for text in mounts or ():
        kind, _space, target = text.partition(" :")
        has_files = kind == "tmpfs" and any(is_inside(file, target) for file in files)
        texts.append(f"files {target}" if has_files else SLOT.sub(slot, text).replace(" :", " ", 1))
    return texts


def _describe_effect(change: DeclareService) -> str:
    """Say what an update does to the service's tasks, unless its replicas show that."""
    if change.repeat:
        return _REPEATS[change.repeat]
    if CRON_LABEL in labels_of(change.spec):
        return " (from its next run)"
    if starts_or_stops(change) or change.after.keys() == {"replicas"}:
        return ""
    verb = "runs again" if mode_of(change.spec).endswith("-job") else "restarts"
    return _RESTARTS[predict_restart(change)].format(verb=verb)


def describe_builds(before: Plan, after: Plan) -> list[str]:
    """Say for each service whose restart has depended on a build what the plan after the builds does."""
    lines = []
    for short, change in before.services.items():
        if predict_restart(change) is not Restart.IF_IMAGE_CHANGES:
            continue
        if short in after.services:
            lines.append(f"~ service {change.name}{_describe_effect(after.services[short])}")
        else:
            lines.append(f"  service {change.name} stays as it is, because its image has not changed")
    return lines


def _is_of_interest(name: str) -> bool:
    label = TABLE.find(name, Place.SERVICE)
    return label is not None and not label.is_internal and name != COMPOSE_LABEL


def format_kept_folders(kept: list[Json]) -> list[str]:
    """Say which folders get volumes, and how to undo that."""
    lines = [f"+ volume {it['volume']} keeps {it['folder']} of service {it['service']}" for it in kept if it["new"]]
    advice = (
        "  Such a service stays with its data, and stops during an update. If the data is temporary, label the "
        "service swarm.volumes.scratch=all."
    )
    return [*lines, advice] if lines else []


def format_unread_images(services: Iterable[str]) -> list[str]:
    """Say what a dry run cannot know."""
    names = ", ".join(services)
    line = f"  No host has the image of {names} yet. A folder that it declares as a VOLUME will be kept."
    return [line] if names else []


def diff_variables(old: list[str] | None, new: list[str] | None) -> dict[str, str]:
    """Return the names that differ between two lists of NAME=VALUE, each with its sign."""
    was, now = (dict(entry.partition("=")[::2] for entry in side or []) for side in (old, new))
    names = (name for name in sorted({*was, *now}) if was.get(name) != now.get(name))
    return {name: "+" if name not in was else "-" if name not in now else "~" for name in names}


def _diff_option(key: str, old: Any, new: Any) -> Iterator[str]:
    if key == "env":
        yield from (f"{sign}     env: {name}" for name, sign in diff_variables(old, new).items())
        return
    if key == "mounts" and old == new:  # they differ in what the short form leaves out
        yield "~     mounts: their files or options"
        return
    if isinstance(new, dict) and key.endswith(("labels", "sysctls", "options")):
        old, new = ([f"{name}={value}" for name, value in (side or {}).items()] for side in (old, new))
    if isinstance(new, list) and key not in ("command", "args", "healthcheck.test") and old != new:
        yield from (f"-     {key}: {_format_value(item)}" for item in old or [] if item not in new)
        yield from (f"+     {key}: {_format_value(item)}" for item in new if item not in (old or []))
        return
    for sign, side in (("-", old), ("+", new)):
        if side not in (None, ""):
            yield f"{sign}     {key}: {_format_value(side)}"


def _format_value(value: Any) -> str:
    if isinstance(value, list):
        return ", ".join(map(_format_value, value))
    if isinstance(value, str):
        return re.sub(r"(@sha256:[0-9a-f]{12})[0-9a-f]+", r"\1", value)
    return json.dumps(value, ensure_ascii=False)


def format_addresses(addresses: list[Json], urls: list[Json], stack: str) -> list[str]:
    """Return one line for each URL and each published port."""
    rows = [(entry["service"], entry["url"] + _URL_NOTES.get(entry["state"], "")) for entry in urls]
    rows += [(entry["service"], _format_address(entry)) for entry in addresses[:_MOST_PORTS]]
    rows = [(service.removeprefix(f"{stack}_"), text) for service, text in rows]
    width = max((len(name) for name, _text in rows), default=0)
    more = [f"  and {len(addresses) - _MOST_PORTS} more ports"] if len(addresses) > _MOST_PORTS else []
    return [*(f"  {name:{width}}  {text}" for name, text in rows), *more] or ["  it publishes no ports"]


def _format_address(entry: Json) -> str:
    first, *others = entry["hosts"] or ["?"]
    is_tcp = entry["protocol"] == "tcp"
    scheme = _WEB_PORTS.get(443 if entry["port"] == 443 else entry["target"], "")
    address = f"{scheme if is_tcp else ''}{first}:{entry['port']}"
    note = " (only from the hosts themselves)" if first.startswith("127.") else " (and on every other host)"
    note = note if others or first.startswith("127.") else ""
    return f"{address}{'' if is_tcp else '/' + entry['protocol']}{note}"
