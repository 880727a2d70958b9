"""Returns a failed release as a whole.

1. What has failed together goes back together: each service that the deployment has changed, created or removed.
   After a deployment that left the stack mixed, all services go back to the last good deployment, unless that is
   known to fail.
2. Data is never undone. A migration stays, and so does a database on a new image (plan/staying.py).
3. The return belongs to the failed entry of the history, so `swarm rollback` afterwards goes no further back.
4. If the old version answers worse, as after a migration, the services go forward again (retreat.py).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from ..api.client import Client
from ..api.errors import ClientError
from ..api.parts import image_of
from ..api.reading import Access
from ..api.schema import KeptService, ServiceSpec
from ..resources import history
from ..resources.stack_successors import is_in_the_way
from ..resources.stack_variables import read_variables
from ..rules.findings import Consent
from . import progress
from .changes import Plan, Remove, Repeat, describe_migrations
from .checking import find_contested_names
from .checks.databases import DATABASE
from .checks.variables import review_rollback
from .data import folder_reading, merges, writes
from .data.backup_plans import advise_data_restore, advise_rollback_with_data
from .deployed import collect_specs, plan_restart, read_deployed
from .desired import Desired
from .graphs import collect_reachable, parse_dependencies
from .kept import as_deployed
from .plan.downgrades import list_downgrades
from .plan.proxies import may_restart
from .plan.staying import INITIALISING, find_newly_guarded, find_staying
from .rollback import find_newer_jobs, find_refutation, plan_rollback
from .rollout.rolling import Rollout
from .rollout.running_jobs import UNENDED, describe_running_jobs
from .state import State

_UNRECORDED: KeptService = {"Blobs": [], "Networks": {}, "Volumes": []}


@dataclass(frozen=True)
class Return:
    """The way back. `returned` has the names in the file, and `report` the lines to print once the plan is applied.

    `former`: the services that it restores. `spared`: those that stay.
    `data_advice`: how to get the data from before a migration or a new image. `data_command` is its last line."""

    state: State
    plan: Plan
    returned: list[str]
    report: list[str]
    former: dict[str, KeptService]
    spared: set[str]
    data_advice: list[str]
    data_command: list[str]


def prepare_rollback(
    client: Client, state: State, kept: dict[str, KeptService], uses_key: bool, spared: Collection[str] = ()
) -> tuple[State, Plan]:
    """Read what a rollback to these services depends on, and plan it. Raises ClientError."""
    merged = merges.collect_wanted_versions([it["Spec"] for it in (*kept.values(), *state.services.values())])
    state = replace(state, volume_files=folder_reading.read_volume_files(client, state, merged))
    plan = plan_rollback(state, kept, spared)
    if uses_key and (contested := find_contested_names(client, state.stack, plan)):
        plan = plan_rollback(replace(state, contested_names=contested), kept, spared)
    review_rollback(plan, read_variables(client, state.stack))
    return state, plan


@dataclass(frozen=True)
class FailedRelease:
    """`before` is the state that its `plan` was made for. `foreign`: the services that another client has changed."""

    desired: Desired
    before: State
    plan: Plan
    foreign: Collection[str]

    def prepare_return(self, access: Access, consent: Consent, uses_key: bool) -> Return | None:
        """Plan the return; None if no version ran before. Raises ClientError."""
        client, state = access.client, read_deployed(access, self.before.stack)
        good = next((entry for entry in reversed(state.history) if entry.kept), None)
        last = history.find_last_success(self.before.history)
        is_first = last.result == "removed" and not last.is_partial and history.list_since_success(self.before.history)
        if good is None or not self.before.services or is_first:
            return None
        kept = as_deployed(client, state, good)
        former, untouched = self._choose_former_services(kept, state)
        reasons = self._explain_staying(state, former, untouched)
        state, plan = prepare_rollback(client, state, former, uses_key, {*untouched, *reasons})
        losses = Consent(consent.words, consent.flags).apply(writes.check_writes(state, plan))
        if writers := {state.to_full_name(it.subject): it.fact for it in losses if it.stops}:
            reasons |= writers
            state, plan = prepare_rollback(client, state, former, uses_key, {*untouched, *reasons})
        if plan.errors:
            raise ClientError("\n".join(map(str, plan.errors)))
        plan.confidential = self.plan.confidential
        old = list(plan.needs)
        returned = [short for short in old if short in plan.services or self._was_rolled_back(short, state)]
        # A fault of any other service is older than this release, and must not hold up the return.
        plan.needs = {it: {name: wait for name, wait in plan.needs[it].items() if name in returned} for it in returned}
        same = [
            it.short
            for it in self.plan.services.values()
            if state.find_spec(it.short) == former.get(it.name, {}).get("Spec")
        ]
        unchanged = [short for short in same if short not in returned and state.find_service(short)]
        report = _describe_return(state, plan, unchanged, reasons)
        if renewed := [short for short, it in plan.services.items() if it.repeat is Repeat.NEW_ADDRESS]:
            report.append(describe_proxy_restart(renewed))
        leftovers = [name for name in _list_other_images(former, kept) if name not in reasons]
        if leftovers:
            report.append(f"still on another image than deployment {good.number}: {', '.join(leftovers)}")
        # A rollback would cut an import short, or restore a version that is known not to work.
        is_harmful = INITIALISING in reasons.values() or find_refutation(state)
        is_migrating = describe_running_jobs(access.client, state.stack, UNENDED)  # that job must end first
        command = [] if is_migrating else advise_rollback_with_data(state, good.number)
        if (reasons or leftovers) and not is_harmful:
            without = ", on their present data" if command else ""
            words = " ".join([str(good.number), *self._list_consents(state, kept)])
            report.append(f"`swarm rollback {words}` returns these services too{without}.")
        report += command if reasons or leftovers else []
        migrations = [it for it in find_newer_jobs(former, state) if it not in self.plan.smoke_tests]
        report += [describe_migrations(migrations, old)] if old and migrations else []
        advice = advise_data_restore(state.history, good.number, state.volumes)
        returned += map(state.to_short_name, plan.removed_services)
        plan.changes += self._remove_smoke_tests(state)
        advice = [*(advice if old and migrations else []), *([] if reasons or leftovers else command)]
        return Return(state, plan, returned, report, former, {*untouched, *reasons}, advice, command)

    def list_newer_versions(self, failed: Rollout, back: Return) -> list[dict[str, ServiceSpec]]:
        """Return the specs by name of each version that may work if the old one does not, the newest first."""
        before = {name: service["Spec"] for name, service in self.before.services.items()}
        versions = [self._omit_culprit(failed, before)] if failed.may_start_all() and not failed.was_down else []
        old = _omit_jobs({name: service["Spec"] for name, service in back.former.items()})
        return [it for it in (*versions, before) if _omit_jobs(it) != old]  # `before` may be an unfinished release

    def _omit_culprit(self, failed: Rollout, before: dict[str, ServiceSpec]) -> dict[str, ServiceSpec]:
        """Return the release without the service whose tasks have failed. One with bad answers may be the best."""
        specs, pruned = failed.list_specs(), self.plan.removed_services
        culprit = "" if failed.has_bad_answers() else self.before.to_full_name(failed.culprit)
        if specs.pop(culprit, None) and culprit not in before:  # it may be the new name of a pruned service
            pruned = {name: old for name, old in pruned.items() if any(is_in_the_way(old, it) for it in specs.values())}
        needed = set(map(self.before.to_full_name, parse_dependencies(_omit_jobs(before).get(culprit, {}))))
        return {name: spec for name, spec in (before | specs).items() if name not in pruned or name in needed}

    def _remove_smoke_tests(self, state: State) -> list[Remove]:
        """A test that has not passed says nothing about the old version. The next deployment creates it again."""
        tests = filter(None, map(state.find_service, self.plan.smoke_tests))
        failed = [it for it in tests if progress.judge_outcome(it, state.list_tasks(it)) != progress.READY]
        return [Remove("service", it["Spec"]["Name"], it) for it in failed]

    def _choose_former_services(
        self, kept: dict[str, KeptService], state: State
    ) -> tuple[dict[str, KeptService], set[str]]:
        """Return the services to restore, and the names that are no part of the release. A change that was made
        between two deployments, as with `swarm scale`, is newer than what the history has kept."""
        if not history.is_whole(self.before.history) and not find_refutation(self.before):
            return kept, set()
        former = {name: kept.get(name, _UNRECORDED) | {"Spec": it["Spec"]} for name, it in self.before.services.items()}
        planned = {*(change.name for change in self.plan.services.values()), *self.plan.removed_services}
        return former, {*former, *state.services} - planned

    def _collect_builds(self, state: State) -> dict[str, str]:
        """Return the base image, or "", of each service that the project builds."""
        steps = (self.desired.whole or self.desired).steps
        return {state.to_full_name(short): it.get("base_image", "") for short, it in steps.items() if it["build"]}

    def _list_consents(self, state: State, kept: dict[str, KeptService]) -> list[str]:
        """Return the options that a rollback to these services needs for its old images."""
        downgrades = list_downgrades(state, (it["Spec"] for it in kept.values()), self._collect_builds(state))
        return sorted({f"--allow {DATABASE.name}:{state.to_short_name(it.name)}" for it in downgrades})

    def _explain_staying(self, state: State, former: dict[str, KeptService], untouched: set[str]) -> dict[str, str]:
        steps, specs = (self.desired.whole or self.desired).steps, collect_specs(state)
        actions = {state.to_full_name(short): step.get("failure_action", "") for short, step in steps.items()}
        built = self._collect_builds(state)
        reasons = find_newly_guarded(state, former) | find_staying(state, former, actions, built)
        reasons |= dict.fromkeys(self.foreign, "another client has changed it")
        staying = map(state.to_short_name, reasons)
        needed = collect_reachable(staying, lambda short: parse_dependencies(specs[short]) if short in specs else ())
        for name in sorted(set(map(state.to_full_name, needed & specs.keys())) - former.keys()):
            reasons.setdefault(name, "a service that stays depends on it")
        return {name: reason for name, reason in reasons.items() if name not in untouched}

    def _was_rolled_back(self, short: str, state: State) -> bool:
        """Return whether the cluster itself has begun or finished the service's return during this run."""
        now, then = state.find_service(short) or {}, self.before.find_service(short) or {}
        return progress.is_rolled_back(now) and now.get("UpdateStatus") != then.get("UpdateStatus")


def prepare_forward(
    client: Client, state: State, specs: dict[str, ServiceSpec], uses_key: bool, spared: Collection[str]
) -> tuple[State, Plan]:
    """Plan to give the services these specs, whose secrets, configs and networks still exist. Raises ClientError.

    The site is down meanwhile, so a service waits only for those that do not exist."""
    services = {name: _UNRECORDED | {"Spec": spec} for name, spec in specs.items()}
    state, plan = prepare_rollback(client, state, services, uses_key, spared)
    if plan.errors:
        raise ClientError("\n".join(map(str, plan.errors)))
    created = {short for short, change in plan.services.items() if change.current is None}
    plan.needs = {
        short: {name: wait for name, wait in needs.items() if name in created}
        for short, needs in plan.needs.items()
        if short in plan.services
    }
    return state, plan


def plan_proxy_restart(state: State, applied: Plan) -> Plan:
    """Plan new tasks for the routed services that the return has not created, unless they would lose written files."""
    created = {change.name for change in applied.services.values() if change.current is None}
    names = [name for name, service in state.services.items() if name not in created and may_restart(state, service)]
    return plan_restart(state, names) if names else Plan()


def describe_proxy_restart(names: Iterable[str]) -> str:
    """Return the report's line for the routed services that have got new tasks."""
    return f"restarted, so that they find the new address: {', '.join(names)}"


def _omit_jobs(specs: dict[str, ServiceSpec]) -> dict[str, ServiceSpec]:
    return {name: spec for name, spec in specs.items() if not progress.runs_once({"Spec": spec})}


def _list_other_images(former: dict[str, KeptService], kept: dict[str, KeptService]) -> list[str]:
    """Return the services that had left the last good deployment's image before this run, as in an earlier attempt."""
    specs = {name: former[name]["Spec"] for name in sorted(former.keys() & kept.keys())}
    lasting = [name for name, spec in specs.items() if not progress.runs_once({"Spec": spec})]
    return [name for name in lasting if image_of(specs[name]) != image_of(kept[name]["Spec"])]


def _describe_return(state: State, plan: Plan, unchanged: list[str], reasons: dict[str, str]) -> list[str]:
    groups = {
        "rolled back to the old version": list(map(state.to_full_name, plan.needs)),
        "left as they were": list(map(state.to_full_name, unchanged)),
        "new services, removed again (their volumes stay)": list(plan.removed_services),
    }
    lines = [f"{title}: {', '.join(names)}" for title, names in groups.items() if names]
    if created := ", ".join(change.name for change in plan.services.values() if not change.current):
        lines.append(f"{created}: created again, with a new address")
    return lines + describe_staying(reasons)


def describe_staying(reasons: dict[str, str]) -> list[str]:
    """Return a line for each service that keeps the version of the failed release."""
    return [f"{name} is not rolled back, because {reason}" for name, reason in reasons.items()]
