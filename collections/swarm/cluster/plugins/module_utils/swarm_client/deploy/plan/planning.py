"""Computes the plan from what the user asks for and what the cluster has. No I/O."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from ...api.answers import Json
from ...api.parts import labels_of
from ...api.schema import Service
from ...resources import history, volumes
from ...resources.service_values import mode_of
from ...resources.stack_successors import (
    PRUNE,
    describe_second_writer,
    find_inherited_data,
    frees_claim,
    is_in_the_way,
    shares_data,
)
from ...rules import levels
from ...rules.findings import Finding
from ...rules.job_labels import CRON, ON_DEMAND
from ...rules.label_rules import Place
from ...rules.label_table import TABLE
from ..changes import INVALID, LOW_LEVEL, NOT_APPLIED, TWO_WRITERS, BuildImage, DeclareService, Plan, Remove, Repeat
from ..checks import ownership
from ..data import backup_plans, gaps, kept_folders, merges, project_folders, renames, storage, twins, writes
from ..data.kept_folders import Folders
from ..desired import Desired, Options
from ..graphs import Needs, add_waits, sort_needs
from ..state import Image, State, list_mounts
from ..traffic import guards, loopback, public_ports, route_moves
from . import hosts, ipv6, last_steps
from .objects import plan_objects, plan_removals
from .private_files import apply_file_owners
from .services import loses_schedule, plan_service
from .stack_files import plan_stack_file


def make_plan(desired: Desired, state: State, options: Options) -> Plan:
    """Return the changes that take the cluster from `state` to `desired`."""
    plan = (plan_stack_file if desired.stack_file else _plan_project)(loopback.limit_ports(desired), state, options)
    plan.findings += backup_plans.reject_stack_file_backups(desired) if desired.stack_file else []
    plan.findings += guards.check_dropped_guards(state, plan, is_preview=bool(desired.preview))
    plan.findings += loopback.review_limited_ports(desired, state, plan)
    plan.findings += loopback.check_unrouted_ports(desired, plan)
    plan.findings += [] if desired.stack_file else twins.check_database_replicas(desired, plan)
    for short, change in plan.services.items():
        plan.findings += backup_plans.check_backup_labels(state.find_spec(short), change.spec)
    for short in (it for it in desired.services if loses_schedule(it, desired, state)):
        fact = f"job {short} has lost its schedule, and runs only on demand; a new stack would run it at once"
        to_keep = f'To keep the job on demand, write the label {CRON}: "{ON_DEMAND}".'
        to_run = f"To let deployments run the job, remove it once with `swarm down {short}`."
        plan.warn(NOT_APPLIED, short, f"{fact}. {to_keep} {to_run}")
    plan.findings += writes.check_writes(state, plan)
    return plan


def _plan_project(desired: Desired, state: State, options: Options) -> Plan:
    plan = Plan(unread=[short for short, image in state.images.items() if image.is_unread])
    known = set(map(desired.to_full_name, (*desired.services, *desired.inactive)))
    orphans = {name: service for name, service in state.services.items() if name not in known}
    missing = {digest: build for digest, build in desired.builds.items() if digest not in state.built}
    plan.changes += [BuildImage(digest, it["tags"], it["folder"], "taken" in it) for digest, it in missing.items()]
    plan.findings += ownership.check_project(desired, state, options.origin)
    plan.findings += ownership.check_former_stacks(desired, state)
    plan.findings += ownership.check_objects(desired, state, options.uses_key)
    if desired.named and not history.is_whole(state.history):
        fact = f"deployment {state.history[-1].number} has not finished, so other services may stay half deployed"
        plan.warn(NOT_APPLIED, state.stack, f"{fact}. Deploy all services, or run `swarm rollback` first.")
    _review_strays(desired, state, plan)
    project_folders.review_folders(desired, state, plan)
    merges.review_merges(desired, state, options, plan)
    names = plan_objects(desired, state, options, plan)
    declared: dict[str, DeclareService] = {}
    wanted = _plan_storage(desired, state, set() if options.prune else set(orphans), plan)
    tests = last_steps.list_smoke_tests(desired.whole or desired, state)
    plan.smoke_tests = [short for short in tests if short in wanted]
    plan.notes += [f"The smoke test {short} does not run unless you name it." for short in tests if short not in wanted]
    for short, given in sorted(wanted.items(), key=lambda item: item[0] in tests):
        is_untested = declared or history.list_since_success(state.history)
        repeat = Repeat.SMOKE_TEST if short in tests and is_untested else None
        given["mounts"] = [merges.complete_mount(short, mount, state, options) for mount in given["mounts"]]
        given = apply_file_owners(short, given, state, plan)
        keeps_mode = _keeps_its_mode(short, desired, state, plan)
        if keeps_mode and (change := plan_service(short, given, names, desired, state, repeat)):
            declared[short] = change
    needs = merges.add_donor_waits(desired, state)
    backups, needs = backup_plans.plan_backups(desired, state, declared, needs, plan)
    backups += backup_plans.plan_risk_backup(desired, state, declared, backups, needs, options, plan)
    plan.needs = order_services(needs, declared)
    last_steps.order_last_steps(declared, options.wait, plan)
    add_services([declared[short] for short in plan.needs if short in declared], orphans, options, plan)
    route_moves.review_route_moves(needs, state, plan)
    route_moves.warn_of_lost_names(state, plan)
    backup_plans.add_backups(backups, plan)
    plan.findings += gaps.check_gaps(desired, state, plan, options.origin)
    plan.findings += renames.check_renames(desired, state, plan)
    if options.wait:  # otherwise a rollback may need the old versions
        plan_removals(desired, state, names, options, plan)
    plan.notes += public_ports.describe_opened_ports(state, plan)
    plan.notes += ipv6.describe_ipv4_services(desired, state, plan)
    return plan


def check_label_levels(desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a refusal for each new label above the cluster's feature level. Old agents might store and ignore it."""
    for short, change in plan.services.items() if state.manager else ():
        present = labels_of(state.find_spec(short) or {})
        for name, value in labels_of(change.spec).items():
            label = TABLE.find(name, Place.SERVICE)
            if label and present.get(name) != value and label.level > max(state.level, levels.OLDEST):
                text = f"the label {name} needs feature level {label.level}; upgrade all hosts first"
                yield Finding(LOW_LEVEL, name, desired.prefix_place(short, "Labels", text))


def _review_strays(desired: Desired, state: State, plan: Plan) -> None:
    """Refuse a mount whose $PWD path is outside the project's folder.

    A service that already mounts this host path may have data there, so it keeps the path with a warning."""
    for stray in desired.strays:
        short, source, relative = stray["service"], stray["source"], stray["relative"]
        spec = state.find_last_spec(short)
        fact = f"{stray['place']}: $PWD gives {source}, which is outside the project's folder"
        advice = f"To send this machine's files, write {relative}. For a path on the hosts, write it without $PWD."
        if any((mount.get("Type"), mount.get("Source")) == ("bind", source) for mount in list_mounts(spec)):
            fact += ". The service keeps that path on the hosts, and no file is sent"
            plan.warn(INVALID, source, f"{fact}. {advice}")
        else:
            fact += ", so it would be a path on the hosts, without your files"
            plan.findings.append(Finding(INVALID, source, fact, advice))


def _keeps_its_mode(short: str, desired: Desired, state: State, plan: Plan) -> bool:
    name, current, wanted = desired.to_full_name(short), state.find_spec(short), desired.services[short]["mode"]
    if current is None or mode_of(current) == wanted:
        return True
    text = f"service {name} is {mode_of(current)} and cannot become {wanted}"
    advice = f"Remove it first with `swarm down {short}`, which ends its tasks."
    plan.findings.append(Finding(INVALID, short, desired.prefix_place(short, "Mode", text), advice))
    return False


def _plan_storage(desired: Desired, state: State, untouched: set[str], plan: Plan) -> dict[str, Json]:
    """Return each service's options with its kept folders, the label for its volumes, and its fixed host."""
    whole = desired.whole or desired  # services that share a volume get one decision, whichever of them are deployed
    users = storage.read_users(whole, state)
    owners = {it["Name"]: it["Hostname"] for it in state.volumes}
    folders = {}
    for short, given in whole.services.items():
        image = state.images.get(short, Image(""))
        folders[short] = Folders.from_service(whole.to_full_name(short), given, state.find_spec(short), image.folders)
    users, keeping, warnings = storage.add_kept_folders(users, folders, owners)
    keeping = {short: it for short, it in keeping.items() if short in desired.services}
    plan.kept_folders = [entry for it in keeping.values() for entry in it.describe()]
    staying = untouched.union(map(desired.to_full_name, (*desired.inactive, *plan.unread)))
    mounted = {name for user in users for name in user.names}
    warnings += kept_folders.warn_of_unused_volumes(desired.name, state.volumes, mounted, keeping.values(), staying)
    whole_decision = storage.decide_storage(users, owners)
    decision = whole_decision.select_services(desired.services)
    plan.findings += [*warnings, *decision.warnings]
    all_managed = [user for user in users if whole_decision.manages_volumes(user)]
    managed = [user for user in all_managed if user.name in desired.services]
    specs = {short: spec for short in desired.services if (spec := state.find_spec(short))}
    plan.adoptions = storage.plan_adoptions(managed, specs, owners)
    plan.volumes = {name for user in managed for name in user.names}

    found = {
        short: keeping[short].add_mounts(desired.name) if short in keeping else dict(it)
        for short, it in desired.services.items()
    }
    for short, label in decision.labels.items():
        found[short]["labels"] = {**found[short]["labels"], volumes.LABEL: label}
    companions = storage.list_companions(all_managed, owners)
    for short, params in found.items():
        present = labels_of(specs.get(short, {}))  # it stays, or the next deployment would change the service
        if beside := companions.get(short) or present.get(storage.BESIDE):
            params["labels"] = {**params["labels"], storage.BESIDE: beside}
    for short, added in decision.constraints.items():
        placement = found[short]["placement"]
        found[short]["placement"] = {**placement, "constraints": [*(placement["constraints"] or ()), *added]}
    for short, host in hosts.choose_hosts(desired, state, decision.pinned, plan).items():
        own = desired.services[short]["placement"]["constraints"] or ()
        constraints = [*own, storage.ON_HOST + host] if host else None
        found[short]["placement"] = {**found[short]["placement"], "constraints": constraints}
    return found


def order_services(needs: Needs, declared: dict[str, DeclareService]) -> Needs:
    """Return the dependencies of each service, in the order in which the services start.

    A service also waits for a service that hands a port or a route over to it. If that would make a cycle, the
    cluster's check names the port."""
    for giver, taker in itertools.permutations(declared.values(), 2):
        if giver.current and frees_claim(giver.current["Spec"], giver.spec, taker.spec):
            needs = add_waits(needs, [taker.short], giver.short) or needs
    return sort_needs(needs)


def add_services(declared: list[DeclareService], orphans: dict[str, Service], options: Options, plan: Plan) -> None:
    """Add the changes in their order, and the removals of the services that the stack should no longer have."""
    removals = []
    for name, orphan in orphans.items():
        if options.prune:
            successors = tuple(it.short for it in declared if is_in_the_way(orphan["Spec"], it.spec))
            leaves_data = any(shares_data(orphan["Spec"], it.spec) for it in declared)
            removals.append(Remove("service", name, orphan, successors, leaves_data))
            continue
        plan.warn(NOT_APPLIED, name, f"service {name} is not in the files; {PRUNE} removes it")
        for new in (change for change in declared if change.current is None):
            if source := find_inherited_data(orphan["Spec"], new.spec):
                plan.findings.append(Finding(TWO_WRITERS, source, describe_second_writer(new.name, name, source)))
    for change in declared:
        plan.changes += [*(it for it in removals if it.successors[:1] == (change.short,)), change]
    plan.changes += [it for it in removals if not it.successors]
