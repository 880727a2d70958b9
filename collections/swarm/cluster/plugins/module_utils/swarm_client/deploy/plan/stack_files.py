"""Plans a stack file, which means what it means to `docker stack deploy`. No I/O.

Its services get no labels, volumes or hosts from us. They change in the file's order, and none waits for another.
A file without services removes the stack.
"""

from __future__ import annotations

from ...api.parts import container_of, image_of, labels_of
from ...api.schema import ServiceSpec
from ...resources import repositories
from ...resources.stack_successors import describe_second_writer, find_inherited_data, is_in_the_way, shares_data
from ...resources.volumes import LABEL, LOCAL, SHARED
from ...rules.findings import Finding
from ...rules.programs import name_program
from ..changes import NOT_APPLIED, TWO_WRITERS, Plan, Remove
from ..checks import ownership
from ..desired import Desired, Options
from ..state import State
from ..traffic import route_moves
from .objects import plan_objects, plan_removals
from .services import plan_stack_service


def plan_stack_file(desired: Desired, state: State, options: Options) -> Plan:
    """Return the changes in the order in which they are sent."""
    plan = Plan(findings=[it.to_warning() for it in ownership.check_objects(desired, state)])
    # As with Docker, its name alone chooses the stack.
    mismatch = options.origin.source and repositories.describe_mismatch(desired.name, options.origin, state.history)
    if mismatch:
        plan.warn(ownership.PROJECT, desired.name, f"{mismatch}. These files take over the stack's services and data.")
    names = plan_objects(desired, state, options, plan)
    known = set(map(desired.to_full_name, desired.services))
    orphans = {name: service for name, service in state.services.items() if name not in known}
    for short in desired.services:
        change = plan_stack_service(short, names, desired, state)
        spec = change.spec if change else state.find_spec(short) or {}
        for name, orphan in list(orphans.items()):
            if options.prune and is_in_the_way(orphan["Spec"], spec):
                has_data = shares_data(orphan["Spec"], orphan["Spec"])  # a later service of the file may get it
                plan.changes.append(Remove("service", name, orphans.pop(name), (short,), has_data))
            elif not state.find_service(short) and (source := find_inherited_data(orphan["Spec"], spec)):
                finding = Finding(TWO_WRITERS, source, describe_second_writer(spec["Name"], name, source))
                is_refused = source in state.managed_names and _is_renamed(orphan["Spec"], spec)
                plan.findings.append(finding if is_refused else finding.to_warning())
        if change:
            plan.changes.append(change)
    if options.prune:
        plan.changes += [Remove("service", name, orphan) for name, orphan in orphans.items()]
        plan_removals(desired, state, names, options, plan)
    else:
        for name in orphans:
            plan.warn(NOT_APPLIED, name, f"service {name} is not in the files; prune: true removes it")
    route_moves.review_route_moves(None, state, plan)
    return plan


def _is_renamed(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether a new service runs the old one's program, and no label says that it may have company.

    Several files can form one stack, so a service that these files lack may be meant to stay."""
    return _read_program(old) == _read_program(new) and labels_of(new).get(LABEL) not in (SHARED, LOCAL)


def _read_program(spec: ServiceSpec) -> list[str]:
    container = container_of(spec)
    return [name_program(image_of(spec)), *(container.get("Command") or ()), *(container.get("Args") or ())]
