"""Turns a plan into the steps of a release. The leader does the same with the plan of a return. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ...api.schema import StepSpec
from ...resources import blobs
from ..changes import BackUp, Change, CreateBlob, CreateNetwork, DeclareService, Plan, RelabelBlob, Remove, Revive

PlannedStep = tuple[StepSpec, "Change | None"]
"""A step, and the change that a user has seen for it."""


def list_steps(stack: str, plan: Plan, logins: Mapping[str, str]) -> list[PlannedStep]:
    """Return the steps in the plan's order. `logins` has the registry login of each service, by its full name."""
    ranks = {short: rank for rank, short in enumerate(plan.needs)}

    def place(short: str) -> StepSpec:
        step = StepSpec(
            Kind="service", Name=f"{stack}_{short}", Rank=ranks.get(short, 0), Needs=plan.needs.get(short, {})
        )
        return step | {"MustEnd": short in plan.smoke_tests}

    steps: list[PlannedStep] = []
    for change in plan.changes:
        if isinstance(change, DeclareService):
            step = place(change.short) | {"Action": "declare", "Name": change.name, "Service": change.spec}
            step |= {"SharesRoutes": change.shares_routes, "RegistryAuth": logins.get(change.name, "")}
            steps.append((step, change))
        elif other := _describe_change(stack, change):
            steps.append((other, change))
    for name, host in plan.adoptions.items() if plan.changes else ():
        steps.append((StepSpec(Action="adopt", Kind="volume", Name=name, Target=host), None))
    return steps + [(place(short) | {"Action": "follow"}, None) for short in plan.needs if short not in plan.services]


def describe_stop(change: DeclareService) -> PlannedStep:
    """Return the step for a change that gives a service no replicas, and that later steps wait for."""
    target = change.current["ID"] if change.current else ""
    return StepSpec(Action="stop", Kind="service", Name=change.name, Target=target, Service=change.spec), change


def _describe_change(stack: str, change: Change) -> StepSpec | None:
    """A build is no step, because it has happened before."""
    match change:
        case CreateNetwork():
            return StepSpec(Action="create", Kind="network", Name=change.name, Network=change.request)
        case CreateBlob(kind, name, wanted):
            target = change.replaces["ID"] if change.replaces else ""
            step = StepSpec(Action="create", Kind=kind, Name=name, Target=target)
            return _add_blob(step, blobs.create_request(kind, name, wanted))
        case RelabelBlob(kind, name, found, labels):
            step = StepSpec(Action="relabel", Kind=kind, Name=name, Target=found["ID"])
            return _add_blob(step, blobs.relabelled(found, labels))
        case Revive():
            return StepSpec(Action="revive", Kind=change.kind, Name=change.name, Target=change.id)
        case BackUp():
            step = StepSpec(Action="back-up", Kind="volume", Name=change.short and f"{stack}_{change.short}")
            return step | {
                "Volumes": list(change.volumes),
                "Before": list(change.before),
                "Repository": change.repository,
            }
        case Remove():
            step = StepSpec(Action="remove", Kind=change.kind, Name=change.name, Target=_read_id(change.found))
            return step | {
                "Before": list(change.successors),
                "LeavesData": change.leaves_data,
                "MayStay": change.may_stay,
            }
    return None


def _add_blob(step: StepSpec, spec: Any) -> StepSpec:
    return step | (StepSpec(Secret=spec) if step["Kind"] == "secret" else StepSpec(Config=spec))


def _read_id(found: Mapping[str, object]) -> str:
    return str(found.get("ID") or found["Id"])
