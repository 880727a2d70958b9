"""Plans other numbers of replicas for a deployed stack, as `stop`, `start` and `scale` need. No I/O.

A stopped service is one with 0 replicas. Nothing else is stored: the history tells how many it was deployed with.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping

from ..api.answers import Json
from ..resources import volumes
from ..resources.patch import labels_of, read, write
from ..resources.service_values import mode_of
from ..resources.stack_successors import same_data
from . import progress
from .changes import DeclareService, Plan
from .data.backup_plans import COMMAND
from .deployed import dependencies, is_one_shot, needs_among, specs_of, without_jobs
from .state import SLOT, State, mounts_in

REPLICAS = "Mode.Replicated.Replicas"
Specs = Mapping[str, Json]
"""By the services' names in the file."""


def replicas_of(spec: Json | None) -> int | None:
    """None for a global service or a job."""
    if spec is None or mode_of(spec) != "replicated":
        return None
    count = read(spec, REPLICAS)
    return 1 if count is None else int(count)


def active(state: State) -> list[str]:
    """The services that run or will run. A migration that has ended is not among them, so no `start` repeats it."""
    found = []
    for name, service in sorted(state.services.items()):
        has_tasks = any(task["Status"]["State"] not in progress.ENDED for task in state.tasks_of(service))
        if has_tasks or progress.CRON_LABEL in labels_of(service) or not is_one_shot(service, state):
            found.append(state.short(name))
    return found


def counts_to_start(state: State, named: list[str], deployed: Specs) -> dict[str, int]:
    """The replicas of these services, or else of all, and of what they depend on. A stopped one gets its deployed
    number, which may be 0."""
    specs, counts = specs_of(state), {}
    due = list(named or active(state))
    due += [short for short, spec in specs.items() if not named and replicas_of(spec) == 0]
    while due:
        short = due.pop()
        if spec := specs.pop(short, None):
            due += dependencies(spec)  # also those of a migration, which itself has no replicas
            if (present := replicas_of(spec)) is not None:
                counts[short] = present or replicas_of(deployed.get(short)) or 0
    return counts


def plan_scale(state: State, counts: Mapping[str, int], deployed: Specs) -> Plan:
    """Gives each service its count. `deployed` are those of the last kept deployment."""
    specs = specs_of(state)
    plan = Plan(needs=needs_among({short: specs[short] for short in counts}, specs))
    outcomes = {state.short(name): progress.outcome(it, state.tasks_of(it)) for name, it in state.services.items()}
    failed = {short for short, outcome in outcomes.items() if outcome == progress.FAILED and short not in counts}
    for short in plan.needs:
        name, spec, count = state.full(short), specs[short], counts[short]
        present, service = replicas_of(spec), state.services[name]
        if present is None:
            advice = f"`swarm down {short}` removes it" if short in active(state) else "it has ended"
            plan.refusals.append(f"{short} is {_kind_of(spec)}, so it has no replicas; {advice}")
        elif count != present:
            # A newer version's failed migration must not hold back the version that was deployed.
            is_deployed = spec["TaskTemplate"] == read(deployed.get(short), "TaskTemplate")
            wanted = without_jobs(copy.deepcopy(spec), failed if is_deployed and count > present else set())
            write(wanted, REPLICAS, count)
            plan.changes.append(
                DeclareService(short, name, wanted, service, {"replicas": present}, {"replicas": count})
            )
            if count > max(present, replicas_of(deployed.get(short)) or 0, 1):
                plan.refusals += _second_writers(short, spec)
                plan.warnings += _empty_volumes(short, spec, count, state)
    stopped = {short for short, spec in specs.items() if counts.get(short, replicas_of(spec)) == 0}
    running = {short: specs[short] for short in {*active(state), *counts} - stopped}
    for short in (it for it, change in plan.services.items() if not change.before["replicas"]):
        plan.refusals += _other_writers(short, running, deployed)
    for short in sorted({*active(state), *counts}):
        _review_stops(short, specs[short], stopped, plan)
    return plan


def _kind_of(spec: Json) -> str:
    if progress.CRON_LABEL in labels_of(spec):
        return "a scheduled job"
    return "a job" if mode_of(spec).endswith("-job") else "global"


def _second_writers(short: str, spec: Json) -> Iterator[str]:
    """Only a deployment can give replicas one host or one volume each."""
    if labels_of(spec).get(volumes.LABEL) == volumes.SHARED:
        return
    for mount in mounts_in(spec):
        source = mount.get("Source", "")
        if mount.get("Type") == "volume" and source and not mount.get("ReadOnly") and not SLOT.search(source):
            yield f"{short} writes to volume {source}; for more replicas, set them in the compose file and deploy"


def _empty_volumes(short: str, spec: Json, count: int, state: State) -> Iterator[str]:
    known = {volume["Name"] for volume in state.volumes}
    for mount in (it for it in mounts_in(spec) if it.get("Type") == "volume"):
        source = mount.get("Source", "")
        if SLOT.search(source) and SLOT.sub(str(count), source) not in known:
            yield f"each replica of {short} has its own volume, so a new one starts with an empty {mount['Target']}"


def _other_writers(short: str, running: Specs, deployed: Specs) -> Iterator[str]:
    """A service that starts may share its data only with those that were deployed beside it, unlike its new name."""
    together = {name for name, spec in deployed.items() if replicas_of(spec) != 0}
    for other in sorted(running.keys() - {short}):
        source = same_data(running[short], running[other])
        if source and not {short, other} <= together:
            yield (
                f"{other} writes to {source} too, and was not deployed beside {short}. After a rename, remove the old "
                f"service with `swarm deploy --prune`. To run both, give them replicas in the compose file and deploy."
            )


def _review_stops(short: str, spec: Json, stopped: set[str], plan: Plan) -> None:
    if short in stopped:
        if short in plan.services and COMMAND in labels_of(spec):
            plan.warnings.append(f"the backups of {short} fail while it is stopped, because they run a command in it")
        return
    for other in (it for it in dependencies(spec) if it in stopped):
        change = plan.services.get(short)
        if change and change.after["replicas"] > change.before["replicas"]:
            plan.refusals.append(f"the new tasks of {short} would wait for {other}, which is stopped; start it first")
        elif other in plan.services:
            plan.warnings.append(f"{short} depends on {other}, so no new task of it starts while {other} is stopped")
