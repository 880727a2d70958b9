"""Narrows a deployment to the services that the user names. No I/O.

The other services become inactive, like those of another profile. Dependencies stay in the plan, so that the rollout
waits for them. The deployment is refused if it would change a service that is not named, or that service's data.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from ...api.answers import Json
from ...api.errors import ClientError
from ...api.parts import labels_of, replicas_of
from ...api.schema import ServiceSpec
from ...resources import blobs, volumes
from ...resources.stack_successors import PRUNE, find_shared_data
from ...rules.findings import Finding, Kind, Severity
from ..changes import Plan
from ..data.backup_plans import list_backup_triggers
from ..data.project_folders import PATH
from ..desired import Desired, Step
from ..graphs import collect_reachable
from ..progress import FAILED, judge_outcome
from ..state import FILES, State, list_mounts
from .proxies import has_old_address

PARTIAL = Kind("partial", Severity.ERROR, "the other service", "The named services cannot be deployed alone.")


def select_services(whole: Desired, names: Sequence[str], no_deps: bool = False, prune: bool = False) -> Desired:
    """Return the part of a project that these services need; all of it without names. Raises ClientError."""
    named = list(dict.fromkeys(name.replace(".", "-") for name in names))
    if named and prune:
        raise ClientError(
            "a deployment of named services cannot prune other services", remedy=f"use {PRUNE} without names"
        )
    for name in named:
        if name in whole.inactive:
            remedy = "name one of its profiles with --profile (profiles in Ansible)"
            raise ClientError(f"service {name} is in no active profile", remedy=remedy)
        if name not in whole.services:
            raise ClientError(f"the project has no service {name!r}; it has {', '.join(whole.services)}")
    if not named or set(named) == set(whole.services):
        return whole
    chosen = set(named) if no_deps else collect_reachable(named, lambda short: whole.steps[short]["after"])
    services = {short: given for short, given in whole.services.items() if short in chosen}
    steps = {short: _limit_dependencies(chosen, whole.steps[short]) for short in services}
    mounts = [mount for given in services.values() for mount in given["mounts"]]
    paths = {mount.get("labels", {}).get(PATH) for mount in mounts}
    joined = {network["name"] for given in services.values() for network in given["networks"]}
    digests = _collect_digests(whole, steps.values(), mounts)
    return replace(
        whole,
        whole=whole,
        named=named,
        services=services,
        steps=steps,
        inactive=[*whole.inactive, *(short for short in whole.services if short not in chosen)],
        networks={key: entry for key, entry in whole.networks.items() if entry["name"] in joined},
        secrets=_select_used_blobs(whole, "secret", services.values()),
        configs=_select_used_blobs(whole, "config", services.values()),
        builds={digest: recipe for digest, recipe in whole.builds.items() if digest in digests},
        folders=[folder for folder in whole.folders if folder["path"] in paths],
        gaps=[gap for gap in whole.gaps if gap["service"] in chosen],
        strays=[stray for stray in whole.strays if stray["service"] in chosen],
    )


def _limit_dependencies(chosen: set[str], step: Step) -> Step:
    narrow = step.copy()
    narrow["after"] = {short: condition for short, condition in step["after"].items() if short in chosen}
    return narrow


def _collect_digests(whole: Desired, steps: Iterable[Step], mounts: list[Json]) -> set[str]:
    """Return the digests of the services' images, of their base images, and of the mounted folders."""
    used = [step["build"] for step in steps]
    for mount in mounts:
        used += [mount.get("source"), mount.get("labels", {}).get(FILES)]
    return collect_reachable([it for it in whole.builds if it in used], lambda digest: whole.builds[digest]["bases"])


def _select_used_blobs(whole: Desired, kind: str, services: Iterable[Json]) -> dict[str, Json]:
    """Return the secrets or configs that these services mount, or name in a label."""
    keys: set[str] = set()
    for given in services:
        keys.update(entry["key"] for entry in given.get(f"{kind}s") or ())
        for label in blobs.list_naming_labels(kind, given["labels"]):
            keys.update(key.strip() for key in given["labels"][label].split(","))
    return {key: entry for key, entry in whole.get_blobs(kind).items() if key in keys}


def check_selection(desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield the reasons why the named services cannot be deployed alone, and a note about the other services."""
    if desired.whole is None:
        return
    others = [short for short in desired.whole.services if short not in desired.named]
    note = f"This deploys only {', '.join(desired.named)}. Left as they are: {', '.join(others)}."
    yield Finding(PARTIAL, others[0], note, "", Severity.NOTE)
    if changed := [short for short in plan.services if short not in desired.named]:
        needed = ", ".join(changed)
        is_new = any(not _has_replicas(state.find_spec(short)) for short in changed)
        otherwise = "" if is_new else ", or skip dependencies with --no-deps (no_deps in Ansible)"
        fact = f"the named services depend on {needed}, which would change too"
        yield from (Finding(PARTIAL, short, fact, f"Also name {needed}{otherwise}.") for short in changed)
    for short in (it for it in others if it not in desired.services):
        for reason in _explain_ties(short, desired.whole, state, plan):
            yield Finding(PARTIAL, short, reason, f"Also name {short}.")
        backends = [it for it in desired.whole.steps[short]["after"] if it in plan.services]
        if (proxy := state.find_service(short)) and has_old_address(state, proxy, backends):
            fact = f"{short} may keep the old address of {', '.join(backends)}, as nginx does"
            remedy = f"Afterwards, `swarm restart -p {state.stack} {short}` gives it the new one."
            yield Finding(PARTIAL, short, fact, remedy, Severity.WARNING)
    yield from _refuse_renames(desired.whole, state, plan)


def _refuse_renames(whole: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a refusal for each new service that takes the data of a stopped service which the files lack.

    `start` or a rollback would run the stopped service again, beside the service that has its data now."""
    known = {*whole.services, *whole.inactive}
    specs = {state.to_short_name(name): service["Spec"] for name, service in state.services.items()}
    stopped = {short: spec for short, spec in specs.items() if short not in known and not _has_replicas(spec)}
    for new in (change for change in plan.services.values() if change.current is None):
        for old, spec in stopped.items():
            if source := find_shared_data(spec, new.spec):
                fact = f"{new.short} gets {source} from {old}, which is not in the files"
                yield Finding(PARTIAL, old, fact, f"Deploy all services, with {PRUNE}.")


def _has_replicas(spec: ServiceSpec | None) -> bool:
    return spec is not None and replicas_of(spec) != 0


def _awaits_failed_job(short: str, job: str, state: State) -> bool:
    """The cluster ends the update of a service that runs, but the first tasks of one would wait for ever."""
    own_id, found = (state.find_service(short) or {}).get("ID"), state.find_service(job) or {}
    is_running = any(task["ServiceID"] == own_id for task in state.running_tasks)
    return not is_running and judge_outcome(found, state.list_tasks(found)) == FAILED


def _explain_ties(other: str, whole: Desired, state: State, plan: Plan) -> Iterator[str]:
    """Yield the reasons why the plan cannot leave this service out."""
    spec = state.find_spec(other)
    labels = labels_of(spec or {})
    new_backups = set(list_backup_triggers(whole.services[other]["labels"])) - set(list_backup_triggers(labels))
    for short in plan.services:
        if other in whole.steps[short]["after"] and not _has_replicas(spec):
            yield f"the tasks of {short} would wait for {other}, which does not run"
        elif whole.steps[short]["after"].get(other) == "completed" and _awaits_failed_job(short, other, state):
            yield f"the tasks of {short} would wait for {other}, whose last run has failed"
        if short in new_backups:
            yield f"the files ask for a backup of {other} before {short}, but {other} lacks that label so far"
    becoming_managed = plan.volumes - state.managed_names
    for volume in dict.fromkeys(mount.get("Source", "") for mount in list_mounts(spec)):
        files = state.volume_files.get(volume)
        if files and (files.changed or files.removed or files.conflicts):
            yield f"{other} also mounts volume {volume}, whose files would change"
        if volume in becoming_managed and labels.get(volumes.LABEL) not in (volumes.MANAGED, volumes.SHARED):
            yield f"{other} also mounts volume {volume}, which would become managed"
