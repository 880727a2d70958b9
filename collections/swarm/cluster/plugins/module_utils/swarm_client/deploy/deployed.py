"""Works on a stack as it stands in the cluster, without its files: reads it, and plans its restart or removal."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from ..api.objects import list_blobs, list_networks, list_tasks
from ..api.parts import container_of, labels_of
from ..api.reading import Access
from ..api.schema import Service, ServiceSpec
from ..resources import history
from ..resources.stack import KINDS
from . import progress
from .changes import DEPENDENCY, DeclareService, Plan, Remove
from .data import folder_reading
from .desired import DEPENDS_ON, RUN_OF, RUN_STACK
from .graphs import parse_dependencies, sort_needs
from .plan.objects import is_backup_password, list_removals
from .plan.services import force_new_tasks
from .reading import add_departed_services, read_stack
from .state import State, make_stack_filter


def read_deployed(access: Access, stack: str) -> State:
    """Read the stack's state, with all networks, secrets and configs of the cluster. Raises ClientError."""
    state = read_stack(access, stack)
    state = replace(
        state,
        tasks=list_tasks(access, filters=make_stack_filter(stack)),
        networks={it["Name"]: it for it in list_networks(access, filters={"scope": {"swarm": True}})},
        blobs={kind: {it["Spec"]["Name"]: it for it in list_blobs(access, kind)} for kind in KINDS},
        history=history.read_history(access.client, stack),
    )
    written = folder_reading.read_written_files(access.client, state, {})
    return add_departed_services(access, replace(state, written=written))


def drop_job_dependencies(spec: ServiceSpec, jobs: set[str]) -> ServiceSpec:
    """Return the spec without its dependencies on these services. The next deployment adds them again."""
    if jobs.isdisjoint(needs := parse_dependencies(spec)):
        return spec
    labels = {key: text for key, text in spec["Labels"].items() if key != DEPENDS_ON}
    text = ",".join(f"{name}:{word}" for name, word in needs.items() if name not in jobs)
    return {**spec, "Labels": labels | ({DEPENDS_ON: text} if text else {})}


def collect_specs(state: State) -> dict[str, ServiceSpec]:
    """Return the stack's specs, by the services' names in the file."""
    return {state.to_short_name(name): service["Spec"] for name, service in sorted(state.services.items())}


def order_dependencies(
    specs: dict[str, ServiceSpec], between: dict[str, ServiceSpec] | None = None
) -> dict[str, dict[str, str]]:
    """Return the dependencies among these services, in start order.

    A dependency also counts through the services in `between`, such as one on a database through a migration."""
    needs = {short: _find_dependencies(specs[short], specs, between or {}) for short in sorted(specs)}
    return sort_needs(needs)


def _find_dependencies(
    spec: ServiceSpec, among: dict[str, ServiceSpec], between: dict[str, ServiceSpec]
) -> dict[str, str]:
    needs: dict[str, str] = {}
    due, unseen = [spec], dict(between)
    while due:
        for short, condition in parse_dependencies(due.pop()).items():
            if short in among:
                needs.setdefault(short, condition)
            elif short in unseen:
                due.append(unseen.pop(short))
    return needs


def is_one_shot(service: Service, state: State) -> bool:
    """Return whether the service is meant to run once, or has done so. A worker whose next version exits has not."""
    present = state.services.get(service["Spec"]["Name"])
    tasks = state.list_tasks(present) if present else []
    own = [task for task in tasks if task["Spec"].get("ContainerSpec") == container_of(service["Spec"])]
    states = {task["Status"]["State"] for task in own or tasks}
    # A kept spec of an earlier release does not show that its file had no `restart`.
    may_end = progress.is_finite(service) or (present is not None and progress.ends_only_by_success(present))
    is_done = "complete" in states and may_end and not progress.is_server(service)
    return progress.runs_once(service) or (is_done and "running" not in states)


def find_failed_services(state: State) -> set[str]:
    outcomes = {name: progress.judge_outcome(it, state.list_tasks(it)) for name, it in state.services.items()}
    return {state.to_short_name(name) for name, outcome in outcomes.items() if outcome == progress.FAILED}


def plan_restart(state: State, names: Iterable[str]) -> Plan:
    """Plan new tasks for these services. Without names, skip one-shot services, so that no migration runs again."""
    chosen = list(names) or [name for name, service in state.services.items() if not is_one_shot(service, state)]
    specs = {state.to_short_name(name): state.services[name]["Spec"] for name in chosen}
    plan = Plan(needs=order_dependencies(specs, collect_specs(state)))
    failed = find_failed_services(state).difference(plan.needs)
    for short in plan.needs:
        service = state.services[state.to_full_name(short)]
        # A newer version's failed migration must not hold back the version that runs.
        templates = [task["Spec"] for task in state.list_tasks(service) if task["Status"]["State"] == "running"]
        ignored = failed if service["Spec"]["TaskTemplate"] in templates else set()
        spec = force_new_tasks(drop_job_dependencies(service["Spec"], ignored))
        plan.changes.append(DeclareService(short, state.to_full_name(short), spec, service, {}, {}))
    return plan


def plan_down(state: State, named: list[Service]) -> Plan:
    """Plan the removal of these services and their runs, dependents first. Without any, remove the whole stack."""
    chosen = {it["Spec"]["Name"]: it for it in named} or state.services
    runs = [it for it in state.all_services if labels_of(it).get(RUN_STACK) == state.stack]
    specs = {state.to_short_name(name): it["Spec"] for name, it in chosen.items()}
    order = list(order_dependencies(specs, collect_specs(state)))
    leaving = [
        it for it in runs if not named or (labels_of(it).get(RUN_OF) in chosen and it["Spec"]["Name"] not in chosen)
    ]
    leaving += sorted(chosen.values(), key=lambda it: -order.index(state.to_short_name(it["Spec"]["Name"])))
    plan = Plan([Remove("service", it["Spec"]["Name"], it) for it in leaving])
    others = [it for it in state.all_services if it not in leaving]
    gone = set(map(state.to_short_name, chosen))
    for short, spec in collect_specs(state).items():
        for other in (it for it in parse_dependencies(spec) if it in gone and short not in gone):
            fact = f"{short} depends on {other}, so its new tasks may wait until {other} is back"
            plan.warn(DEPENDENCY, short, fact)
    for removal, users in () if named else list_removals(state, others):
        if users:
            plan.notes.append(f"The {removal.kind} {removal.name} stays for {', '.join(users)}.")
        elif removal.kind == "secret" and _opens_backups(removal.name, state):
            plan.notes.append(f"The secret {removal.name} stays, because it is needed to decrypt backups.")
        else:
            plan.changes.append(removal)
    return plan


def _opens_backups(secret: str, state: State) -> bool:
    specs = [it["Spec"] for it in (state.services | state.departed).values()]
    is_keys = any(labels_of(it).get("swarm.backup.keys") == secret for it in specs)
    return is_keys or secret in state.backup_passwords or is_backup_password(secret, specs)
