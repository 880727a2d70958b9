"""Keeps a deployment away from what belongs to another project or another stack. No I/O."""

from __future__ import annotations

import re

from ...api.answers import Json
from ...resources import repositories, volumes
from ...resources.patch import labels_of, read
from ...resources.stack import NAMESPACE
from ..changes import Plan
from ..desired import Desired, Options
from ..state import State, list_mounts

_SLOT = re.compile(r"\{\{\s*\.Task\.Slot\s*\}\}")
_UNIQUE = re.compile(r"\.Service\.|\.Task\.(ID|Name)")  # templates that give each stack other names


def is_declared(mount: Json) -> bool:
    """Return whether a translated mount is a named volume that the project defines. An external one has no labels."""
    return mount["type"] == "volume" and bool(mount.get("source")) and "labels" in mount


def review_ownership(desired: Desired, state: State, options: Options, plan: Plan) -> None:
    """Add the refusals for a stack of another project, and for other stacks' services and volumes."""
    if mismatch := repositories.describe_mismatch(desired.name, options.origin, state.history):
        if options.take_over:
            is_forgotten = not repositories.is_known(repositories.choose_next_source(options.origin, state.history))
            then = " From now on, the stack accepts files from anywhere." if is_forgotten else ""
            plan.warnings.append(f"{mismatch}. These files take over the stack's services and data.{then}")
        elif options.origin.get("GitError"):
            plan.refusals.append(mismatch)
        else:
            plan.refusals.append(
                f"{mismatch}. Give this project another name. If it should replace the stack's services and get "
                f"their data, deploy with --take-over (take_over in Ansible)."
            )
    elif error := options.origin.get("GitError"):
        plan.warnings.append(f"the history will lack the repository and the commit, because {error}")
    elif commit := repositories.find_unknown_commit(options.origin, state.history):
        plan.warnings.append(
            f"stack {desired.name} was deployed from commit {commit}, which these files do not descend from. If it is "
            f"another project's stack, give this project another name."
        )
    review_objects(desired, state, plan, options)


def review_objects(desired: Desired, state: State, plan: Plan, options: Options) -> None:
    """Add the refusals for other stacks' services and volumes."""
    for short, given in desired.services.items():
        if (stack := labels_of(state.find_service(short) or {}).get(NAMESPACE, desired.name)) != desired.name:
            text = f"service {desired.to_full_name(short)} belongs to stack {stack}; rename the service or the project"
            plan.refusals.append(desired.prefix_place(short, "", text))
        for name in dict.fromkeys(mount["source"] for mount in given["mounts"] if is_declared(mount)):
            if not _UNIQUE.search(name):
                _review_volume(short, name, desired, state, options, plan)


def _review_volume(short: str, name: str, desired: Desired, state: State, options: Options, plan: Plan) -> None:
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
    fact = f"volume {name} belongs to stack {owner}"
    advice = (
        "Rename the volume to give this stack its own volume. To use the same data, declare it with external: true."
    )
    is_shared = desired.services[short]["labels"].get(volumes.LABEL) == volumes.SHARED
    if users and (is_shared or is_mounted):  # a stack that has it already stays updatable
        plan.warnings.append(desired.prefix_place(short, "Mounts", f"{fact}, and both stacks use its data. {advice}"))
    elif users:
        plan.refusals.append(desired.prefix_place(short, "Mounts", f"{fact}. {advice}"))
    elif options.uses_key and not is_shared and creator != desired.name:
        text = f"{fact}, and an access key cannot see whether that stack still uses it. {advice}"
        plan.refusals.append(desired.prefix_place(short, "Mounts", text))
    elif is_shared or options.take_over:
        plan.warnings.append(desired.prefix_place(short, "Mounts", f"{fact}. This stack gets its data."))
    else:
        renamed = "If this stack replaces the other stack, deploy once with --take-over (take_over in Ansible)."
        plan.refusals.append(desired.prefix_place(short, "Mounts", f"{fact}. {advice} {renamed}"))


def _find_mounts(service: Json, name: str) -> list[Json]:
    return [it for it in list_mounts(service["Spec"]) if _SLOT.sub("1", it.get("Source", "")) == _SLOT.sub("1", name)]


def _find_defining_stacks(service: Json, name: str) -> set[str]:
    """Return the stack of a service that mounts the volume, unless the volume is external to it."""
    labels = [read(mount, "VolumeOptions.Labels") or {} for mount in _find_mounts(service, name)]
    return {it[NAMESPACE] for it in labels if it.get(NAMESPACE)}


def _find_owner(name: str, state: State) -> str:
    """Return the stack that created the volume, or else a stack that defines it, or else this stack."""
    first = _SLOT.sub("1", name)
    creator = next((it.get("Stack") for it in state.volumes if it["Name"] == first), state.volume_stacks.get(name))
    if creator:
        return str(creator)
    services = sorted(state.all_services, key=lambda it: it.get("CreatedAt", ""))
    return next((stack for service in services for stack in _find_defining_stacks(service, name)), state.stack)
