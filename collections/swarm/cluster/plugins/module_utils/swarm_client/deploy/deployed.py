"""Works on a stack as it stands in the cluster, without its files: reads it, and plans its restart or removal."""

from __future__ import annotations

import copy
import graphlib
from collections.abc import Iterable
from dataclasses import replace

from ..api.answers import Json
from ..api.reading import Access
from ..resources import blobs, history, networks, patch
from ..resources.patch import labels_of
from ..resources.service import force
from ..resources.stack import KINDS
from . import progress
from .changes import DeclareService, Plan, Remove
from .data import folder_reading
from .desired import RUN_OF, RUN_STACK, STARTED
from .plan.objects import is_backup_password
from .reading import read_stack, with_departed
from .state import State, of_stack

DEPENDS_ON = "swarm.task.depends_on"


def read_deployed(access: Access, stack: str) -> State:
    """It has all networks, secrets and configs of the cluster. Raises ClientError."""
    state = read_stack(access, stack)
    state = replace(
        state,
        tasks=access.ask("/tasks", filters=of_stack(stack)),
        networks={it["Name"]: it for it in access.ask("/networks", filters={"scope": {"swarm": True}})},
        blobs={kind: {it["Spec"]["Name"]: it for it in access.ask(f"/{kind}s")} for kind in KINDS},
        history=history.read_history(access.client, stack, state.level),
    )
    return with_departed(access, replace(state, written=folder_reading.written_files(access.client, state, {})))


def dependencies(spec: Json) -> dict[str, str]:
    """The condition for each name in a spec's label."""
    parts = (part.partition(":") for part in spec["Labels"].get(DEPENDS_ON, "").split(",") if part.strip())
    return {name.strip(): word.strip() or STARTED for name, _colon, word in parts}


def without_jobs(spec: Json, jobs: set[str]) -> Json:
    """The spec without its dependencies on these services. The next deployment adds them again."""
    if jobs.isdisjoint(needs := dependencies(spec)):
        return spec
    labels = {key: text for key, text in spec["Labels"].items() if key != DEPENDS_ON}
    text = ",".join(f"{name}:{word}" for name, word in needs.items() if name not in jobs)
    return {**spec, "Labels": labels | ({DEPENDS_ON: text} if text else {})}


def specs_of(state: State) -> dict[str, Json]:
    """The stack's specs, by the services' names in the file."""
    return {state.short(name): service["Spec"] for name, service in sorted(state.services.items())}


def needs_among(specs: dict[str, Json], between: dict[str, Json] | None = None) -> dict[str, dict[str, str]]:
    """What these services wait for among themselves, in the order of their starts. A dependency also counts through
    the services in `between`, as that on a database does through a migration."""
    needs = {short: _needs_of(specs[short], specs, between or {}) for short in sorted(specs)}
    return {short: needs[short] for short in graphlib.TopologicalSorter(needs).static_order()}


def _needs_of(spec: Json, among: dict[str, Json], between: dict[str, Json]) -> dict[str, str]:
    needs: dict[str, str] = {}
    due, unseen = [spec], dict(between)
    while due:
        for short, condition in dependencies(due.pop()).items():
            if short in among:
                needs.setdefault(short, condition)
            elif short in unseen:
                due.append(unseen.pop(short))
    return needs


def is_one_shot(service: Json, state: State) -> bool:
    """Whether it is meant to run once, or has done so."""
    present = state.services.get(service["Spec"]["Name"])
    states = {task["Status"]["State"] for task in state.tasks_of(present)} if present else set()
    is_done = "complete" in states and progress.is_finite(service) and not progress.serves(service)
    return progress.runs_once(service) or (is_done and "running" not in states)


def plan_restart(state: State, names: Iterable[str]) -> Plan:
    """New tasks for these services. Without names, for all that keep running: a migration must not run by surprise."""
    chosen = list(names) or [name for name, service in state.services.items() if not is_one_shot(service, state)]
    specs = {state.short(name): state.services[name]["Spec"] for name in chosen}
    plan = Plan(needs=needs_among(specs, specs_of(state)))
    outcomes = {state.short(name): progress.outcome(it, state.tasks_of(it)) for name, it in state.services.items()}
    failed = {short for short, it in outcomes.items() if it == progress.FAILED and short not in plan.needs}
    for short in plan.needs:
        service = state.services[state.full(short)]
        # A newer version's failed migration must not hold back the version that runs.
        templates = [task["Spec"] for task in state.tasks_of(service) if task["Status"]["State"] == "running"]
        ignored = failed if service["Spec"]["TaskTemplate"] in templates else set()
        force(change := patch.Plan(without_jobs(copy.deepcopy(service["Spec"]), ignored)))
        plan.changes.append(DeclareService(short, state.full(short), change.wanted, service, {}, {}))
    return plan


def plan_down(state: State, named: list[Json]) -> Plan:
    """Removes these services and their runs, each before what it depends on. Without any, removes the whole stack."""
    chosen = {it["Spec"]["Name"]: it for it in named} or state.services
    runs = [it for it in state.all_services if labels_of(it).get(RUN_STACK) == state.stack]
    order = list(needs_among({state.short(name): it["Spec"] for name, it in chosen.items()}, specs_of(state)))
    leaving = [
        it for it in runs if not named or (labels_of(it).get(RUN_OF) in chosen and it["Spec"]["Name"] not in chosen)
    ]
    leaving += sorted(chosen.values(), key=lambda it: -order.index(state.short(it["Spec"]["Name"])))
    plan = Plan([Remove("service", it["Spec"]["Name"], it) for it in leaving])
    others = [it for it in state.all_services if it not in leaving]
    gone = set(map(state.short, chosen))
    for short, spec in specs_of(state).items():
        for other in (it for it in dependencies(spec) if it in gone and short not in gone):
            plan.warnings.append(f"{short} depends on {other}, so its new tasks may wait until {other} is back")
    for kind, items in () if named else (*state.blobs.items(), ("network", state.networks)):
        for name, item in ((name, item) for name, item in items.items() if state.is_own(item)):
            if (
                users := networks.users_of(item["Id"], others)
                if kind == "network"
                else blobs.users_of(kind, item, others)
            ):
                plan.notes.append(f"The {kind} {name} stays for {', '.join(users)}.")
            elif kind == "secret" and _opens_backups(name, state):
                plan.notes.append(f"The secret {name} stays, because it opens backups.")
            else:
                plan.changes.append(Remove(kind, name, item))
    return plan


def _opens_backups(secret: str, state: State) -> bool:
    services = [*state.services.values(), *state.departed.values()]
    is_keys = any(labels_of(it).get("swarm.backup.keys") == secret for it in services)
    return is_keys or secret in state.backup_passwords or is_backup_password(secret, services)
