"""Plans other numbers of replicas for a deployed stack, as `stop`, `start` and `scale` need. No I/O.

A stopped service is one with 0 replicas. Nothing else is stored: the history tells how many it was deployed with.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping

from ..api.parts import labels_of, replicas_of, template_of
from ..api.schema import ServiceSpec
from ..resources import volumes
from ..resources.service_values import mode_of
from ..resources.stack_successors import find_shared_data
from ..rules.findings import Finding
from ..rules.job_labels import CRON, ON_DEMAND
from . import progress
from .changes import DEPENDENCY, INVALID, TWO_WRITERS, UNSHARED, DeclareService, Plan
from .data.backup_plans import BACKUPS, COMMAND
from .deployed import (
    collect_specs,
    drop_job_dependencies,
    find_failed_services,
    is_one_shot,
    order_dependencies,
)
from .graphs import parse_dependencies
from .state import SLOT, State, list_mounts
from .stopped_specs import without_stop

Specs = Mapping[str, ServiceSpec]
"""By the services' names in the file."""


def read_replicas(spec: ServiceSpec | None) -> int | None:
    """Return the number of replicas, or None for a global service or a job."""
    if spec is None or mode_of(spec) != "replicated":
        return None
    count = replicas_of(spec)
    return 1 if count is None else count


def set_replicas(spec: ServiceSpec, count: int) -> None:
    spec.setdefault("Mode", {}).setdefault("Replicated", {})["Replicas"] = count


def list_active_services(state: State) -> list[str]:
    """Return the services that run or will run. An ended migration is omitted, so `start` does not repeat it."""
    found = []
    for name, service in sorted(state.services.items()):
        has_tasks = any(task["Status"]["State"] not in progress.ENDED for task in state.list_tasks(service))
        if has_tasks or _has_schedule(service["Spec"]) or not is_one_shot(service, state):
            found.append(state.to_short_name(name))
    return found


def choose_start_counts(state: State, named: list[str], deployed: Specs) -> dict[str, int]:
    """Return the replicas for these services, or else for all, and for their dependencies.

    A stopped service gets its deployed number, which may be 0."""
    specs, counts = collect_specs(state), {}
    due = list(named or list_active_services(state))
    due += [short for short, spec in specs.items() if not named and read_replicas(spec) == 0]
    while due:
        short = due.pop()
        if spec := specs.pop(short, None):
            due += parse_dependencies(spec)  # also those of a migration, which itself has no replicas
            if (present := read_replicas(spec)) is not None:
                counts[short] = present or read_replicas(deployed.get(short)) or 0
    return counts


def plan_scale(state: State, counts: Mapping[str, int], deployed: Specs) -> Plan:
    """Plan to give each service its count. `deployed` has the specs of the last kept deployment."""
    specs = collect_specs(state)
    plan = Plan(needs=order_dependencies({short: specs[short] for short in counts}, specs))
    failed = find_failed_services(state).difference(counts)
    for short in plan.needs:
        name, spec, count = state.to_full_name(short), specs[short], counts[short]
        present, service = read_replicas(spec), state.services[name]
        if present is None:
            advice = f"`swarm down {short}` removes it" if short in list_active_services(state) else "it has ended"
            fact = f"{short} is {_describe_kind(spec)}, so it has no replicas; {advice}"
            plan.findings.append(Finding(INVALID, short, fact))
        elif count != present:
            # A newer version's failed migration must not hold back the version that was deployed.
            is_deployed = spec["TaskTemplate"] == template_of(deployed.get(short))
            wanted = drop_job_dependencies(
                copy.deepcopy(without_stop(spec)), failed if is_deployed and count > present else set()
            )
            set_replicas(wanted, count)
            plan.changes.append(
                DeclareService(short, name, wanted, service, {"replicas": present}, {"replicas": count})
            )
            if count > max(present, read_replicas(deployed.get(short)) or 0, 1):
                plan.findings += _reject_second_writers(short, spec)
                plan.findings += _warn_of_empty_volumes(short, spec, count, state)
    stopped = {short for short, spec in specs.items() if counts.get(short, read_replicas(spec)) == 0}
    running = {short: specs[short] for short in {*list_active_services(state), *counts} - stopped}
    for short in (it for it, change in plan.services.items() if not change.before["replicas"]):
        plan.findings += _reject_other_writers(short, running, deployed)
    for short in sorted({*list_active_services(state), *counts}):
        _review_stops(short, specs[short], stopped, plan)
    return plan


def _has_schedule(spec: ServiceSpec) -> bool:
    return labels_of(spec).get(CRON, ON_DEMAND) != ON_DEMAND


def _describe_kind(spec: ServiceSpec) -> str:
    if _has_schedule(spec):
        return "a scheduled job"
    return "a job" if mode_of(spec).endswith("-job") else "global"


def _reject_second_writers(short: str, spec: ServiceSpec) -> Iterator[Finding]:
    """Yield a refusal for each volume that new replicas would share. Only a deployment can place them safely."""
    if labels_of(spec).get(volumes.LABEL) == volumes.SHARED:
        return
    for mount in list_mounts(spec):
        source = mount.get("Source", "")
        if mount.get("Type") == "volume" and source and not mount.get("ReadOnly") and not SLOT.search(source):
            remedy = "For more replicas, set them in the compose file and deploy."
            yield Finding(TWO_WRITERS, source, f"{short} writes to volume {source}", remedy)


def _warn_of_empty_volumes(short: str, spec: ServiceSpec, count: int, state: State) -> Iterator[Finding]:
    for mount in (it for it in list_mounts(spec) if it.get("Type") == "volume"):
        source = mount.get("Source", "")
        if SLOT.search(source) and SLOT.sub(str(count), source) not in state.managed_names:
            fact = f"each replica of {short} has its own volume, so a new one starts with an empty {mount['Target']}"
            yield Finding(UNSHARED, short, fact)


def _reject_other_writers(short: str, running: Specs, deployed: Specs) -> Iterator[Finding]:
    """Yield a refusal for each other writer of this service's data, unless the two were deployed together."""
    together = {name for name, spec in deployed.items() if read_replicas(spec) != 0}
    for other in sorted(running.keys() - {short}):
        source = find_shared_data(running[short], running[other])
        if source and not {short, other} <= together:
            fact = f"{other} writes to {source} too, and was not deployed together with {short}"
            remedy = (
                "After a rename, remove the old service with `swarm deploy --prune`. To run both, give them replicas "
                "in the compose file and deploy."
            )
            yield Finding(TWO_WRITERS, source, fact, remedy)


def _review_stops(short: str, spec: ServiceSpec, stopped: set[str], plan: Plan) -> None:
    if short in stopped:
        if short in plan.services and COMMAND in labels_of(spec):
            fact = f"the backups of {short} fail while it is stopped, because they run a command in it"
            plan.warn(BACKUPS, spec["Name"], fact)
        return
    for other in (it for it in parse_dependencies(spec) if it in stopped):
        change = plan.services.get(short)
        if change and change.after["replicas"] > change.before["replicas"]:
            fact = f"the new tasks of {short} would wait for {other}, which is stopped; start it first"
            plan.findings.append(Finding(INVALID, short, fact))
        elif other in plan.services:
            fact = f"{short} depends on {other}, so no new task of it starts while {other} is stopped"
            plan.warn(DEPENDENCY, short, fact)
