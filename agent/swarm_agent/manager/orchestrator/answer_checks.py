"""Runs the *answer check* of a new version: its tasks must answer, and fail no more requests than the old.

    checking ──> passed    the update has completed, or the tasks of a new service have answered
             └─> failed    the update's failure action follows
    failed ────> passed    only with `rechecks`: no better version was known, and the tasks answer now

The store has the state (`Service.answer_check`, `Task.standby`), and the routers have the findings. So a new leader
continues a check. A change of the spec ends it (control/services.py). No wait for a router is endless.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property
from typing import Any

from msgspec.structs import replace

from swarm_agent.manager.predicates import UpdatePhase, is_running, serving_routers, update_state
from swarm_agent.model.objects import AnswerCheck, CheckState, Service, Task
from swarm_agent.model.routing.answer_checks import (
    AnswerFindings,
    AnswerReport,
    asks_to_switch_at_once,
    begin_check,
    check_id,
    checks_answers,
    list_old_probes,
    list_probes,
)
from swarm_agent.model.times import SECOND, parse_rfc3339

from . import standby, verdicts
from .defaults import update_config
from .service_plan import ServicePlan
from .stop_first import is_unplaceable
from .tasks import Cause, changed_ns
from .verdicts import LONGER_WATCH, ROUTER_WAIT, Judgement, Verdict
from .volumes import replaces_in_place


def is_being_checked(service: Service) -> bool:
    """Return whether routers are to probe the service's tasks."""
    check = service.answer_check
    if check is None or update_state(service) not in ("", UpdatePhase.UPDATING, UpdatePhase.COMPLETED):
        return False
    return check.state is CheckState.CHECKING or check.rechecks


class AnswerCheckStep:
    """The check's part of one plan. `reports`: the routers' by node id. `since`: when this manager began to lead."""

    def __init__(self, plan: ServicePlan, reports: Mapping[str, AnswerReport], since: int) -> None:
        self._plan, self._reports, self._since = plan, reports, since

    def judge(self) -> str:
        """Begin an update's check, and give visitors to the tasks that have passed. Returns why the update must fail,
        or "". Call this before the other steps."""
        plan = self._plan
        if plan.service.answer_check is None and self._is_wanted() and standby.split_versions(plan)[1]:
            self._begin()
        if not is_being_checked(plan.service):
            return ""
        new, old = standby.split_versions(plan)
        if self._is_updating(old):
            return self._judge_update(new, old)
        self._judge_alone(new)
        return ""

    def release_tasks(self) -> None:
        """End the standby of tasks that no check holds back any more. Call this after a rollback may have begun."""
        if not is_being_checked(self._plan.service) or self._check.rechecks:
            standby.release_standby(self._plan)

    def enter_tasks(self) -> None:
        """Begin the check of a service's first tasks, and hold back an update's. Call this after the other steps."""
        plan = self._plan
        if plan.service.answer_check is None and not (plan.created and self._is_wanted()):
            return
        new, old = standby.split_versions(plan)
        created = [task for task in new if task.id in plan.created]
        are_first = created == new and any(task.cause in (Cause.SCALE, Cause.NODE, Cause.UPDATE) for task in created)
        if plan.service.answer_check is None and are_first:
            self._begin()
        is_open = is_being_checked(plan.service)
        if is_open and not new and not old and not plan.more:
            plan.change_service(answer_check=None)
        elif (is_open and self._is_updating(old)) or self._has_paused_update():
            for task in created:
                plan.change(task, standby=True)

    def awaits_old_answers(self) -> bool:
        """Return whether old tasks must keep running, because no router has probed them yet."""
        if not is_being_checked(self._plan.service) or not any(map(is_running, standby.split_versions(self._plan)[1])):
            return False
        old_probes = list_old_probes(self._plan.service)
        is_known = verdicts.knows_old_version(self._findings, old_probes)
        return not is_known and not self._has_waited(parse_rfc3339(self._check.started_at))

    def conclude(self, watched_until: int) -> bool:
        """End the check, now that the update's monitor period is over. Returns False if it needs more time.
        `watched_until` is 0 if the update has replaced no task."""
        plan = self._plan
        if not is_being_checked(plan.service) or self._check.rechecks:
            return True
        running = list(filter(is_running, standby.split_versions(plan)[0]))
        began = parse_rfc3339(self._check.started_at)
        watched_until = max(watched_until, began + update_config(plan.service).monitor)
        if any(task.standby for task in running) or not plan.is_due(watched_until):
            return False
        if None in self._by_router and not self._has_waited(began):
            return False
        seconds = update_config(plan.service).monitor / SECOND
        is_early = any(verdicts.lags_behind(findings, seconds) for findings in self._by_router if findings is not None)
        if is_early and running and not self._has_waited(watched_until):
            return False
        probes = verdicts.pick_worst(map(self._judge_task, running))
        traffic = verdicts.judge_traffic(self._findings, is_final=plan.is_due(watched_until + LONGER_WATCH * SECOND))
        worst = verdicts.pick_worst([probes, traffic])
        if worst.verdict >= Verdict.OPEN:
            self._note(evidence="some requests have failed or hang; watching longer")
            return False
        if probes.verdict is Verdict.EXCUSED:
            self._fail(probes.evidence, rechecks=True, excused=not self._check.never_worked)
        else:
            self._pass(worst.verdict, self._describe_success(traffic, probes))
        return True

    # --- decisions ---------------------------------------------------------------------------------------------------

    def _is_wanted(self) -> bool:
        service = self._plan.service
        if begin_check(service.spec, "") is None or update_state(service) not in ("", UpdatePhase.UPDATING):
            return False
        return bool(serving_routers(self._plan.tx))

    def _is_updating(self, old: list[Task]) -> bool:
        """The plan that begins an update finds no status yet."""
        state = update_state(self._plan.service)
        return not self._check.rechecks and (state == UpdatePhase.UPDATING or (not state and bool(old)))

    def _has_paused_update(self) -> bool:
        service = self._plan.service
        has_failed = service.answer_check is not None and service.answer_check.state is CheckState.FAILED
        return has_failed and update_state(service) == UpdatePhase.PAUSED

    def _judge_update(self, new: list[Task], old: list[Task]) -> str:
        plan = self._plan
        running = list(filter(is_running, new))
        judged = {task.id: self._judge_task(task) for task in running}
        held = {task.id: judged[task.id] for task in running if task.standby}
        probes = verdicts.pick_worst(held.values())
        traffic = verdicts.judge_traffic(self._findings)
        worst = verdicts.pick_worst([*judged.values(), traffic])
        if worst.verdict is Verdict.BAD:
            can_return = traffic.verdict is Verdict.BAD or bool(self._findings.old_replies) or any(map(is_running, old))
            self._fail(worst.evidence, rechecks=not can_return)
            return f"because the new version does not work: {self._check.evidence}" if can_return else ""
        if held:
            is_failing = probes.verdict is Verdict.OPEN and held.keys() <= self._findings.replies.keys()
            self._note(evidence=probes.evidence if is_failing else "")
        if self._check.at_once and (any(map(is_unplaceable, new)) or any(replaces_in_place(plan, it) for it in old)):
            self._note(at_once=False)  # old tasks must make room
        passed = [task for task in running if task.id not in held or held[task.id].verdict < Verdict.OPEN]
        if not self._check.at_once:
            standby.set_standby(plan, passed, False)
        elif standby.can_switch(plan, passed, old):
            standby.hand_over(plan, passed, old)
        return ""

    def _judge_alone(self, new: list[Task]) -> None:
        """Judge tasks that replace none. They get visitors in any case, because nothing better could serve."""
        standby.set_standby(self._plan, new, False)
        if not (running := list(filter(is_running, new))):
            return
        verdict, evidence = verdicts.pick_worst(map(self._judge_task, running))
        if verdict <= Verdict.ODD:
            self._pass(verdict, evidence)
        elif verdict is not Verdict.OPEN:
            self._fail(evidence, rechecks=True, excused=self._check.excused)
        elif self._findings.replies and not self._check.rechecks:
            self._note(evidence=evidence)
        if self._check.rechecks:
            replies = (reply for task in running for reply in self._findings.replies.get(task.id, ()))
            self._note(doubtful=any(reply.is_starting for reply in replies))

    def _judge_task(self, task: Task) -> Judgement:
        service = self._plan.service
        asked_at = max(changed_ns(task), parse_rfc3339(self._check.started_at))
        unheard = Verdict.ODD if not self._check.rechecks and self._has_waited(asked_at) else Verdict.OPEN
        probes, old_probes = list_probes(service), list_old_probes(service)
        seconds = verdicts.read_start_seconds(service)
        return verdicts.pick_worst(verdicts.judge_probes(self._findings, probes, old_probes, task.id, seconds, unheard))

    def _has_waited(self, asked_at: int) -> bool:
        return self._plan.is_due(max(asked_at, self._since) + ROUTER_WAIT * SECOND)

    def _describe_success(self, traffic: Judgement, probes: Judgement) -> str:
        if not checks_answers(self._plan.service.spec.labels):
            parts = ["the answers were not checked"]
        elif not any(self._by_router):
            parts = ["no router has checked the answers"]
        elif self._findings.new.requests and probes.verdict is Verdict.GOOD:
            parts = [traffic.evidence]
        else:
            parts = [traffic.evidence, probes.evidence]
        if asks_to_switch_at_once(self._plan.service.spec) and not self._check.at_once:
            parts.append("the replicas switched one by one, because old tasks had to stop first")
        return "; ".join(filter(None, parts))

    # --- state -------------------------------------------------------------------------------------------------------

    @property
    def _check(self) -> AnswerCheck:
        return self._plan.service.answer_check or AnswerCheck()

    def _begin(self) -> None:
        self._plan.change_service(answer_check=begin_check(self._plan.service.spec, self._plan.now_text))

    def _pass(self, verdict: Verdict, evidence: str) -> None:
        doubtful, excused = verdict is not Verdict.GOOD, verdict is Verdict.EXCUSED
        self._note(state=CheckState.PASSED, evidence=evidence, doubtful=doubtful, rechecks=False, excused=excused)

    def _fail(self, evidence: str, *, rechecks: bool, excused: bool = False) -> None:
        self._note(state=CheckState.FAILED, evidence=verdicts.add_remedy(evidence), rechecks=rechecks, excused=excused)

    def _note(self, **fields: Any) -> None:
        if (changed := replace(self._check, **fields)) != self._check:
            self._plan.change_service(answer_check=changed)

    @cached_property
    def _by_router(self) -> list[AnswerFindings | None]:
        """The findings of each router that serves. Other nodes have no say."""
        reports = (self._reports.get(node.id, AnswerReport()) for node in serving_routers(self._plan.tx))
        return [report.findings.get(check_id(self._plan.service)) for report in reports]

    @cached_property
    def _findings(self) -> AnswerFindings:
        return verdicts.merge_findings([findings for findings in self._by_router if findings is not None])
