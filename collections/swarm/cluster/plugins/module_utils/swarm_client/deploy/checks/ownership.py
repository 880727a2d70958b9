"""Keeps a deployment away from what belongs to another project or another stack. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ...api.answers import Json
from ...api.parts import labels_of
from ...api.schema import KeptService, Mount, Service
from ...resources import repositories, volumes
from ...resources.inputs import PIPELINE
from ...resources.origins import Origin
from ...resources.stack import NAMESPACE
from ...rules.findings import Finding, Kind, Severity
from ..changes import INVALID
from ..data.project_folders import read_mount_labels
from ..desired import Desired
from ..state import SLOT, State, expand_slots, list_mounts

PROJECT = Kind(
    "project", Severity.CONSENT, "the stack", "The stack is from another repository or folder.", flag="take_over"
)
VOLUME = Kind("volume", Severity.CONSENT, "the volume", "The volume belongs to another stack.", flag="take_over")
_UNIQUE = re.compile(r"\.Service\.|\.Task\.(ID|Name)")  # templates that give each stack other names


def is_declared(mount: Json) -> bool:
    """Return whether a translated mount is a named volume that the project defines. An external one has no labels."""
    return mount["type"] == "volume" and bool(mount.get("source")) and "labels" in mount


def check_project(desired: Desired, state: State, origin: Origin) -> Iterator[Finding]:
    """Yield a finding if the stack may be another project's."""
    name, error = desired.name, origin.git_error
    if mismatch := repositories.describe_mismatch(name, origin, state.history):
        fact = f"{mismatch}. These files take over the stack's services and data."
        yield Finding(PROJECT, name, fact, "" if error else "Give this project another name.")
    elif _is_namesake(desired, state, origin):
        fact = f"{repositories.describe_stranger(name, state.history)}. These files take over its services and data."
        yield Finding(PROJECT, name, fact, "If this is another project, give it another name.")
    elif error:
        warning = f"the history will lack the repository and the commit, because {error}"
        yield Finding(PROJECT, name, warning).to_warning()
    elif commit := repositories.find_unknown_commit(origin, state.history):
        fact = f"stack {name} was deployed from commit {commit}, which these files do not descend from"
        remedy = "If it is another project's stack, give this project another name."
        yield Finding(PROJECT, name, fact, remedy, Severity.WARNING)


def _is_namesake(desired: Desired, state: State, origin: Origin) -> bool:
    """Return whether the stack is from outside of git, and these files may be another project's.

    The folders of pipelines and of Ansible's controllers change. So where the stack is named, and in a pipeline,
    one service in common shows the same project."""
    last = repositories.find_last_deployment(state.history)
    if last is None or origin.source is None or not origin.inputs:
        return False
    if repositories.is_new_checkout(origin, state.history):
        return True
    [checkout] = origin.inputs.checkouts
    is_same_folder = checkout != PIPELINE and checkout == last.inputs.checkouts[-1]
    deployed = {state.to_short_name(name) for name in (*state.services, *state.departed)}
    return not is_same_folder and not desired.named and bool(deployed) and deployed.isdisjoint(desired.services)


def check_former_stacks(desired: Desired, state: State) -> Iterator[Finding]:
    """Yield a finding if a new stack would start empty, because the project's data has the name of another stack."""
    mounts = [mount for given in desired.services.values() for mount in given["mounts"] if is_declared(mount)]
    empty = expand_slots((mount["source"] for mount in mounts), 1) - state.managed_names
    for stack in state.former_stacks:
        if found := sorted({stack + name.removeprefix(desired.name) for name in empty} & state.managed_names):
            fact = f"stack {desired.name} would start empty, but this project has data in {found[0]} of stack {stack}"
            yield Finding(PROJECT, desired.name, fact, f"To use that data, add `name: {stack}` to the compose file.")


def check_objects(desired: Desired, state: State, uses_key: bool = False) -> Iterator[Finding]:
    """Yield the services and volumes that belong to other stacks."""
    for short, given in desired.services.items():
        if (stack := labels_of(state.find_service(short) or {}).get(NAMESPACE, desired.name)) != desired.name:
            text = f"service {desired.to_full_name(short)} belongs to stack {stack}; rename the service or the project"
            yield Finding(INVALID, short, desired.prefix_place(short, "", text))
        elif (found := state.find_service(short)) and NAMESPACE not in labels_of(found):
            fact = f"service {desired.to_full_name(short)} exists outside of any stack, and these files replace it"
            yield Finding(PROJECT, desired.name, fact).to_warning()
        for name in dict.fromkeys(mount["source"] for mount in given["mounts"] if is_declared(mount)):
            if not _UNIQUE.search(name):
                yield from _check_volume(short, name, desired, state, uses_key)


def _check_volume(short: str, name: str, desired: Desired, state: State, uses_key: bool) -> Iterator[Finding]:
    """Refuse or warn if a volume belongs to another stack.

    A volume whose creator has left it may have been taken over, so the stacks that use it now count too."""
    creator = _find_owner(name, state)
    others = [service for service in state.all_services if _find_defining_stacks(service, name) - {desired.name}]
    users = {stack for service in others for stack in _find_defining_stacks(service, name)}
    is_mounted = any(_find_mounts(service, name) for service in state.services.values())
    was_mounted = any(_find_defining_stacks(service, name) for service in state.departed.values())
    only_guests = all(labels_of(service).get(volumes.LABEL) == volumes.SHARED for service in others)
    if (creator == desired.name and (is_mounted or only_guests)) or (not users and (is_mounted or was_mounted)):
        return
    owner = min(users) if users and creator not in users else creator
    fact = desired.prefix_place(short, "Mounts", f"volume {name} belongs to stack {owner}")
    advice = (
        "Rename the volume to give this stack its own volume. To use the same data, declare it with external: true."
    )
    is_shared = desired.services[short]["labels"].get(volumes.LABEL) == volumes.SHARED
    if users and (is_shared or is_mounted):  # a stack that has it already stays updatable
        yield Finding(VOLUME, name, f"{fact}, and both stacks use its data", advice, Severity.WARNING)
    elif users:
        yield Finding(VOLUME, name, fact, advice, Severity.ERROR)
    elif is_shared:
        yield Finding(VOLUME, name, f"{fact}. This stack gets its data.").to_warning()
    elif uses_key and creator != desired.name:
        fact += ", and an access key cannot see whether that stack still uses it"
        yield Finding(VOLUME, name, fact, advice, Severity.ERROR)
    else:
        yield Finding(VOLUME, name, fact, advice)


def _find_mounts(service: Service | KeptService, name: str) -> list[Mount]:
    return [it for it in list_mounts(service["Spec"]) if SLOT.sub("1", it.get("Source", "")) == SLOT.sub("1", name)]


def _find_defining_stacks(service: Service | KeptService, name: str) -> set[str]:
    """Return the stack of a service that mounts the volume, unless the volume is external to it."""
    labels = map(read_mount_labels, _find_mounts(service, name))
    return {it[NAMESPACE] for it in labels if it.get(NAMESPACE)}


def _find_owner(name: str, state: State) -> str:
    """Return the stack that created the volume, or else a stack that defines it, or else this stack."""
    first = SLOT.sub("1", name)
    creator = next((it.get("Stack") for it in state.volumes if it["Name"] == first), state.volume_stacks.get(name))
    if creator:
        return creator
    services = sorted(state.all_services, key=lambda it: it.get("CreatedAt", ""))
    return next((stack for service in services for stack in _find_defining_stacks(service, name)), state.stack)
