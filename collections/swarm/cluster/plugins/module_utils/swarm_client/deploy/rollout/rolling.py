"""Updates each service once its dependencies allow it, and watches all until they are ready."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from ...api.answers import Json
from ...api.client import Client
from ...api.errors import ClientError
from ...api.objects import inspect_service, list_nodes, list_services, list_tasks
from ...api.parts import answer_check_of, labels_of, node_state_of, spec_of, update_state_of
from ...api.polling import Tell, ignore
from ...api.schema import Node, Service, ServiceSpec, Task
from ...api.waits import explain_wait
from ...resources.history import UNFINISHED
from ...resources.rollout import Stability
from ...rules.reasons import counts_requests
from .. import progress
from ..changes import BackUp, BuildImage, DeclareService, Plan, Remove, describe_migrations
from ..checks.variables import mask_log_line
from ..data.conversions import endangers_data
from ..desired import STARTED, Options
from ..image.images import collect_image_ids
from ..progress import FAILED, LIVE, READY, UP, WAITING, WORKING, Status, Watch
from ..state import State, make_stack_filter
from . import running_jobs
from .applying import Applier
from .deadline import Deadline
from .leftovers import Step, Withdrawal, describe_withdrawal, plan_withdrawal
from .reports import describe_failed_requests, describe_failure, list_addresses, quote_running_tasks
from .site import SiteCheck
from .takeover import plan_repair, swap_images

POLL = 0.15  # seconds
FRESH = 1.0  # seconds for which a look at the services counts as the present
RECOVERY = 10.0
"""Seconds that a service with bad answers gets once all others are ready. It may have needed one of them."""
FIRST_RECOVERY = 90.0
"""The same if another service may still be starting."""
STOP_GRACE = 10.0  # seconds; the engine's default

Show = Callable[[dict[str, Status]], None]
SITE = "(site)"  # the name of the site check's line


class RolloutError(ClientError):
    """The services do not work. `cause` is the message without the list of the versions that they run."""

    def __init__(self, cause: str, versions: Sequence[str] = ()) -> None:
        super().__init__("\n".join([cause, *versions]))
        self.cause = cause


def list_unmet_dependencies(short: str, needs: dict[str, dict[str, str]], statuses: dict[str, Status]) -> list[str]:
    """Return the direct and indirect dependencies that hold a service back. `needs` is in the order of the starts."""
    reached, unmet = {short}, set()
    for name in reversed(needs):
        for other, condition in needs[name].items() if name in reached else ():
            reached.add(other)
            enough = (READY,) if condition == READY else (UP, READY)
            if statuses[other].state not in enough and not (condition == STARTED and statuses[other].started):
                unmet.add(other)
    return [name for name in needs if name in unmet]


class Rollout:
    """`statuses` and `services` are the latest, by the names in the file. `withdraws`: a failure ends the new tasks
    that have found no host. `restore_images` is called after a failover, and returns the new id of each lost image.
    `version` is the word for what the plan brings. `culprit` is the service that has made the run fail, or SITE."""

    def __init__(
        self,
        client: Client,
        state: State,
        plan: Plan,
        applier: Applier,
        options: Options,
        *,
        withdraws: bool = False,
        restore_images: Callable[[], dict[str, str]] = dict,
        site: SiteCheck | None = None,
        version: str = "new",
    ) -> None:
        self.site, self.culprit, self._version = site, "", version
        self.was_down = False  # `site.is_down` at the failure; a return checks the site again
        self.foreign: set[str] = set()  # the services that another client has changed
        self._client, self._state, self._plan = client, state, plan
        self._applier, self._options, self._withdraws = applier, options, withdraws
        self._due = dict(plan.services)
        self._busy_jobs: set[str] = set()  # those whose earlier run has not ended
        self._restore_images, self._failovers = restore_images, client.count_failovers()
        self._earlier = progress.collect_ended_ids(state.tasks)
        self._is_resumed = bool(state.history) and state.history[-1].result in UNFINISHED
        self._settled: frozenset[str] = frozenset()
        self._watches: dict[str, Watch] = {}
        self._templates = {
            it: (state.find_spec(it) or {}).get("TaskTemplate") for it in plan.needs if it not in self._due
        }
        self._tasks: dict[str, list[Task]] = {}  # those with the newest spec
        self._excused: dict[str, float] = {}  # as for Deadline.excuse_waits
        self._recovery = Stability()
        self._observed_at = 0.0
        self.statuses = dict.fromkeys(plan.needs, Status(WAITING, ""))
        self.services: dict[str, Service] = {}
        self.addresses: list[Json] = []

    def run(self, show: Show, tell: Tell = ignore) -> None:
        """Apply the plan: objects, then services, then removals. Raises ClientError, with the failing task's log and
        the version that each service has now."""
        for change in self._plan.changes:
            if not isinstance(change, BuildImage | BackUp | DeclareService | Remove):
                self._applier.apply_change(change)
        self._applier.adopt_volumes(self._plan.adoptions if self._plan.changes else {})
        if self.statuses:
            self._settled = self._find_settled()
            self._update_services(show)
        removals = [it for it in self._plan.changes if isinstance(it, Remove) and not self._applier.has_applied(it)]
        pruned = [change for change in removals if change.kind == "service"]
        self._remove_objects(pruned, tell)
        if pruned and self.site and self.statuses:  # the site may have needed them
            self.site.begin_round()
            self._update_services(show)
        self._remove_objects([change for change in removals if change.kind != "service"], tell)

    def _remove_objects(self, removals: list[Remove], tell: Tell) -> None:
        for change in removals:
            with explain_wait(tell, f"Waiting until {change.kind} {change.name} is gone."):
                self._applier.apply_change(change)

    def confirm_services(self, show: Show) -> None:
        """Look at all services again, and watch those that are no longer ready. Raises ClientError as `run` does."""
        if self.statuses and (self._has_new_manager() or time.monotonic() - self._observed_at >= FRESH):
            self._observe_services()
            if self._has_new_manager() or any(status.state != READY for status in self.statuses.values()):
                self._update_services(show)

    def list_doubts(self) -> list[str]:
        """Return a warning for each sign of this run that a ready service may not work."""
        doubts = []
        for short, service in self.services.items():
            evidence, life = self.statuses[short].evidence, self._watches[short].longest_life
            check = answer_check_of(service)
            if evidence and (check.get("Doubtful") or check.get("Excused")):
                doubts.append((short, evidence))
            if life > progress.read_watch_seconds(service) and not progress.runs_once(service):
                doubts.append((short, f"a task failed after {life:.0f} s"))
        lines = [f"check that service {self._state.to_full_name(short)} works: {text}" for short, text in doubts]
        return lines + ([f"check that the site works: {self.site.doubt}"] if self.site and self.site.doubt else [])

    def _update_services(self, show: Show) -> None:
        deadline = Deadline(self._options.timeout, time.monotonic())
        try:
            while True:
                if self._has_new_manager():
                    self._replace_lost_images()
                    deadline = Deadline(self._options.timeout, time.monotonic())
                self._start_due_services(show, deadline)
                self._observe_services()
                if self._has_new_manager():  # a task may have failed only for lack of its image
                    continue
                seen = self.statuses | self._judge_site()
                show(seen)
                unready = [short for short, status in seen.items() if status.state != READY]
                if not unready or (len(self._watches) == len(self.statuses) and not self._options.wait):
                    return
                if failed := [short for short in unready if seen[short].state == FAILED]:
                    raise self._make_failure(failed[0], seen[failed[0]].text)
                deadline.excuse_waits(self._excused, time.monotonic())
                if deadline.has_expired(time.monotonic()):
                    late = min(unready, key=lambda short: seen[short].state != WORKING)
                    cause = f"not ready after {self._options.timeout} s; {seen[late].text}"
                    if any(map(progress.is_setting_up, self._tasks.get(late, ()))):
                        cause += ". The initialisation continues; to wait for it, deploy again with a longer timeout"
                    raise self._make_failure(late, cause)
                if not any(self._may_begin(short) for short in self._due if short not in self._watches):
                    time.sleep(POLL)
        except ClientError as error:
            withdrawals = self._withdraw_tasks() if self._withdraws else {}
            withdrawn = [describe_withdrawal(self._due[short], it) for short, it in withdrawals.items()]
            raise RolloutError("\n".join([str(error), *withdrawn]), self._describe_versions(withdrawals)) from None

    def list_with_own_version(self, services: dict[str, Service]) -> list[str]:
        """Return the names of those among `services` that have the task template which this run gave them."""
        applied = (short for short in self._due if short in self._templates and short in services)
        return [self._due[it].name for it in applied if services[it]["Spec"]["TaskTemplate"] == self._templates[it]]

    def list_specs(self) -> dict[str, ServiceSpec]:
        """Return the specs of the plan, also those that were not sent, by the services' names in the cluster."""
        return {change.name: self._applier.complete_spec(change) for change in self._due.values()}

    def may_start_all(self) -> bool:
        """Return whether all backups are made, and all jobs that other services wait for have completed."""
        has_backups = all(self._applier.has_applied(it) for it in self._plan.changes if isinstance(it, BackUp))
        awaited = {job for needs in self._plan.needs.values() for job, wait in needs.items() if wait == "completed"}
        return has_backups and all(self.statuses[job].state == READY for job in awaited)

    def has_bad_answers(self) -> bool:
        """Return whether the run has failed because of what the services answer, although their tasks run."""
        is_refuted = progress.is_refuted(self.services.get(self.culprit, {}))
        return self.culprit == SITE or (is_refuted and bool(self.statuses[self.culprit].evidence))

    def _judge_site(self) -> dict[str, Status]:
        """Return the line of the site check. It runs once all servers have the new version, during their watch."""
        last = [short for short, it in self._due.items() if progress.CRON_LABEL in labels_of(it.spec)]
        servers = [it for short, it in self.statuses.items() if short not in (*last, *self._plan.smoke_tests)]
        if not self.site or any(it.state not in (LIVE, UP, READY) or it.answers_badly for it in servers):
            return {}
        takers = (self.services.get(short) for short, change in self._due.items() if change.shares_routes)
        if any(answer_check_of(it).get("State") == "checking" for it in takers):  # their predecessors still serve
            return {}
        status = self.site.read_status()
        if status.state == READY and not status.evidence:  # the stack has no routes
            return {}
        is_final = status.state != READY or all(it.state == READY for it in self.statuses.values())
        return {SITE: status if is_final else replace(status, state=UP)}

    def _has_new_manager(self) -> bool:
        return self._client.count_failovers() != self._failovers

    def _replace_lost_images(self) -> None:
        """Give the services the images that replace those of a lost manager, and watch these services anew."""
        self._failovers = self._client.count_failovers()
        ids = self._restore_images()
        for short, change in self._due.items():
            if ids.keys().isdisjoint(collect_image_ids([{"Spec": change.spec}], "Spec")):
                continue
            if short not in self._watches:
                self._due[short] = swap_images(change, ids)
                continue
            service = inspect_service(self._client, change.name)
            own = {"service": {service["ID"]: True}}
            newest = list_tasks(self._client, filters={**own, "_up-to-date": {"true": True}})
            if repair := plan_repair(change, ids, service, newest):
                may_go_back = not progress.runs_once(service) and not endangers_data(service)
                if change.current and may_go_back and not progress.is_rolled_back(service):
                    # Otherwise a failure of the repair would roll the service back to the lost image.
                    self._applier.withdraw_tasks(service, Withdrawal(Step.ROLL_BACK))
                    repair = replace(repair, current=inspect_service(self._client, change.name))
                self._due[short] = repair
                self._templates.pop(short, None)
            elif progress.runs_once(service):
                continue
            self._earlier |= progress.collect_ended_ids(list_tasks(self._client, filters=own))
            self.statuses[short] = Status(WAITING, "")
            self._tasks.pop(short, None)
            del self._watches[short]

    def _start_due_services(self, show: Show, deadline: Deadline) -> None:
        for short in (it for it in self._plan.needs if it not in self._watches):
            if short in self._due:
                if others := list_unmet_dependencies(short, self._plan.needs, self.statuses):
                    self.statuses[short] = Status(WAITING, f"waiting for {', '.join(others)}")
                    continue
                if self._awaits_earlier_run(self._due[short]):
                    continue
                began = time.monotonic()
                self._prepare_service(short, show)
                deadline.add_time(time.monotonic() - began)
                if self._has_new_manager():
                    return
                self._applier.apply_change(self._due[short])
            self._watches[short] = self._make_watch(short)

    def _awaits_earlier_run(self, change: DeclareService) -> bool:
        """Return whether a deployment must leave a job alone for now. Its update would kill a migration."""
        self._busy_jobs.discard(change.short)
        job = change.current
        if not (self._withdraws and job and running_jobs.may_be_migration(job)):
            return False
        had_tasks = any(task["Status"]["State"] not in progress.ENDED for task in self._state.list_tasks(job))
        if not had_tasks or change.short in self._plan.smoke_tests or not running_jobs.is_running(self._client, job):
            return False
        advice = running_jobs.advise_end(self._state.stack, change.name)
        self.statuses[change.short] = Status(WAITING, f"waiting until its earlier run has ended; {advice} ends it")
        self._busy_jobs.add(change.short)
        return True

    def _make_watch(self, short: str) -> Watch:
        """Return a service's watch. A deployment that has ended early may not have watched its young tasks."""
        service = self._state.find_service(short)
        proven = frozenset(task["ID"] for task in self._state.tasks if task["Status"]["State"] == "running")
        if self._is_resumed and not update_state_of(service):
            proven &= self._settled
        # A migration may itself have broken the old version, and the repetition of a failed run must not succeed.
        has_migrations = any("completed" in needs.values() for needs in self._plan.needs.values())
        may_have_migrated = bool(self._list_migrations()) or (self._is_resumed and has_migrations)
        is_strict = may_have_migrated if short in self._due else self._is_resumed
        check, must_end = (service or {}).get("AnswerCheck"), short in self._plan.smoke_tests
        replaced = self._state.list_tasks(service) if service and short in self._due else []
        template = spec_of(service).get("TaskTemplate")
        has_completed = any(task["Status"]["State"] == "complete" and task["Spec"] == template for task in replaced)
        was_running = any(task["Status"]["State"] == "running" for task in replaced) and not has_completed
        return Watch(
            short in self._due,
            self._earlier,
            self._settled,
            proven,
            check,
            is_strict,
            must_end,
            was_running,
            self._version,
        )

    def _find_settled(self) -> frozenset[str]:
        """Return the tasks whose state is old. The cluster's time costs a request, and matters only if a server has an
        exit in its history, or the last deployment has ended early."""
        present = filter(None, map(self._state.find_service, self._plan.needs))
        servers = [service for service in present if not progress.runs_once(service)]
        if self._is_resumed or any(progress.has_exited(self._state.list_tasks(server)) for server in servers):
            return progress.collect_settled_ids(self._state.tasks, self._applier.read_start_time())
        return frozenset()

    def _may_begin(self, short: str) -> bool:
        return short not in self._busy_jobs and not list_unmet_dependencies(short, self._plan.needs, self.statuses)

    def _prepare_service(self, short: str, show: Show) -> None:
        """Make the backups that come before a service, and end its predecessors. Both have their own time limits."""

        def show_wait(text: str) -> None:
            self.statuses[short] = Status(WAITING, text)
            show(dict(self.statuses))

        for change in self._plan.changes:
            if isinstance(change, BackUp) and short in change.before:
                self._applier.make_backup(change, show_wait)
        for change in self._plan.changes:
            if isinstance(change, Remove) and short in change.successors:
                show_wait(f"waiting until {change.name} has stopped")
                self._applier.apply_change(change)

    def _observe_services(self) -> None:
        listed = list_services(self._client, filters=make_stack_filter(self._state.stack), status=True)
        found = {service["Spec"]["Name"]: service for service in listed}
        if gone := [name for name in map(self._state.to_full_name, self._watches) if name not in found]:
            self.foreign.update(gone)
            raise ClientError(f"service {gone[0]} was removed during the deployment")
        self.services = {short: found[self._state.to_full_name(short)] for short in self._watches}
        filters = {"service": {it["ID"]: True for it in self.services.values()}, "_up-to-date": {"true": True}}
        tasks, nodes = list_tasks(self._client, filters=filters), list_nodes(self._client)
        for short, service in self.services.items():
            template, own = service["Spec"]["TaskTemplate"], [it for it in tasks if it["ServiceID"] == service["ID"]]
            if self._templates.setdefault(short, template) != template:
                if not progress.is_rolled_back(service):
                    self.foreign.add(service["Spec"]["Name"])
                    raise ClientError(f"another client changed service {service['Spec']['Name']} during the deployment")
                self._watches[short].changed = True  # the update of an interrupted run has failed
            self._tasks[short] = own
            if self._has_lacked_dependency(short):
                self._watches[short].earlier |= progress.collect_ended_ids(own)
            self.statuses[short] = self._watches[short].compute_status(service, own, nodes, time.monotonic())
        self.addresses = list_addresses(list(self.services.values()), tasks, nodes)
        watched = [it for short, it in self.services.items() if self.statuses[short].state in (LIVE, UP)]
        self._excused = {service["ID"]: progress.read_watch_seconds(service) for service in watched}
        self._observe_stops(nodes)
        self._observed_at = time.monotonic()
        self._judge_answers()

    def _has_lacked_dependency(self, short: str) -> bool:
        """Return whether a service's tasks may so far have crashed for lack of something that this run brings."""
        if short not in self._due:
            return any(it in self._due for it in list_unmet_dependencies(short, self._plan.needs, self.statuses))
        keeps_tasks = self._templates[short] == spec_of(self._due[short].current).get("TaskTemplate")
        return keeps_tasks and self.statuses[short].state == WAITING

    def _observe_stops(self, nodes: list[Node]) -> None:
        """Name and excuse the waits for old tasks that are stopping."""
        blocked = {
            service["ID"]: short
            for short, service in self.services.items()
            if self.statuses[short].state == WORKING and any(map(progress.awaits_turn, self._tasks[short]))
        }
        if not blocked:
            return
        up = {node["ID"] for node in nodes if node_state_of(node) != "down"}
        for task in list_tasks(self._client, filters={"service": dict.fromkeys(blocked, True)}):
            if progress.is_stopping(task) and task["NodeID"] in up:
                short = blocked[task["ServiceID"]]
                grace = progress.read_grace_seconds(task["Spec"], STOP_GRACE)
                self._excused[task["ID"]] = progress.WITH_REQUESTS * grace
                text = f"an old task is finishing its work; stop_grace_period gives it up to {grace:g} s"
                self.statuses[short] = replace(self.statuses[short], text=text)

    def _judge_answers(self) -> None:
        """Fail the services that still answer badly when nothing else is left to wait for."""
        # What cannot begin yet, such as a smoke test, waits for a suspect.
        active = [it for short, it in self.statuses.items() if short in self._watches or self._may_begin(short)]
        is_last = not self._busy_jobs and all(status.state == READY or status.answers_badly for status in active)
        suspects = [short for short, status in self.statuses.items() if status.answers_badly and is_last]
        waited = self._recovery.measure(suspects, self._observed_at)
        for short in suspects:
            status = self.statuses[short]
            slow = [it for it in self._list_slow_starters(short) if it not in suspects]
            if waited >= (FIRST_RECOVERY if slow else RECOVERY):
                self.statuses[short] = replace(status, state=FAILED)
            elif slow:
                reason = f"waiting up to {FIRST_RECOVERY:g} s for {slow[0]}, which has no health check"
                self.statuses[short] = replace(status, text=f"{status.text}; {reason}")

    def _list_slow_starters(self, suspect: str) -> list[str]:
        """Return the services of this run whose start may explain the bad answers of a service."""
        changed = {short: self.services[short] for short in self._due if short in self.services}
        if answer_check_of(self.services.get(suspect)).get("Doubtful"):  # it says that its backend is not there
            return [short for short, service in changed.items() if progress.may_be_starting(service)]
        created = [short for short in changed if not self._due[short].current]
        return [short for short in created if suspect in created and progress.may_set_up_data(changed[short])]

    def _make_failure(self, short: str, cause: str) -> ClientError:
        self.culprit, stack = short, self._state.stack
        # The cluster's evidence counts the visitors' requests, but only the routers' logs have their paths.
        is_of_visitors = self.has_bad_answers() and counts_requests(cause)
        requests = (
            describe_failed_requests(self._client, stack, self._applier.read_start_time()) if is_of_visitors else []
        )
        if short == SITE:
            self.was_down = self.site is not None and self.site.is_down
            changed = {self._state.to_full_name(it): self._tasks.get(it, []) for it in self._due}
            logs = [*requests, *quote_running_tasks(self._client, changed)]
            return self._quote_logs(f"the site does not work: {cause}", logs)
        status, service = self.statuses[short], self.services.get(short)
        check = answer_check_of(service)
        is_refuted = status.evidence and check.get("State") == "failed"
        is_doubted = check.get("Evidence") and check.get("State") == "checking"
        checked = self._templates[short] if is_refuted or is_doubted else None
        quoted = describe_failure(self._client, service, self._earlier, checked) if service else []
        return self._quote_logs(f"service {self._state.to_full_name(short)}: {cause}", [*requests, *quoted])

    def _quote_logs(self, cause: str, lines: list[str]) -> ClientError:
        return ClientError("\n".join([cause, *(mask_log_line(line, self._plan.confidential) for line in lines)]))

    def _withdraw_tasks(self) -> dict[str, Withdrawal]:
        """End the tasks of this run that have found no host, and return what has happened to their services."""
        done = {}
        for short in (it for it in self._due if it in self._tasks):
            service = self.services[short]
            is_ours = service["Spec"]["TaskTemplate"] == self._templates[short]
            if is_ours and (withdrawal := plan_withdrawal(self._due[short], service, self._tasks[short])):
                try:
                    self._applier.withdraw_tasks(service, withdrawal)
                except ClientError:  # the first error matters
                    withdrawal = Withdrawal(Step.LEAVE)
                done[short] = withdrawal
        return done

    def _describe_versions(self, withdrawals: dict[str, Withdrawal]) -> list[str]:
        """Say which version each service has after a failure."""
        groups: dict[str, list[str]] = {}
        old = [short for short, withdrawal in withdrawals.items() if withdrawal.step is Step.ROLL_BACK]
        for short, change in self._due.items():
            status = self.statuses[short]
            if short in withdrawals:
                continue
            if short not in self._watches:
                title = "left as they were" if change.current else "not created"
                old += [short] if change.current and not progress.runs_once(change.current) else []
            elif progress.is_rolled_back(self.services.get(short, {})):
                title = "rolled back to the old version"
                old.append(short)
            elif update_state_of(self.services.get(short)) == "updating":
                title = "not ready, but the update continues unless you roll it back"
            else:
                works = status.state in (UP, READY) and not status.answers_badly
                title = "new version" if works else "new version, but not ready"
            groups.setdefault(title, []).append(change.name)
        lines = [f"{title}: {', '.join(names)}" for title, names in groups.items()]
        replaced = [it for it in self._plan.changes if isinstance(it, Remove) and self._applier.has_applied(it)]
        if names := ", ".join(it.name for it in replaced if it.kind == "service"):
            lines.append(f"removed already, until you roll the stack back: {names}")
        if old and (jobs := self._list_migrations()):
            lines.append(describe_migrations(jobs, old))
        return lines

    def _list_migrations(self) -> list[str]:
        """Return the jobs that have completed in this run, and that another service waits for."""
        done = [short for short in self._due if self.statuses[short].state == READY]
        return [job for job in done if any(needs.get(job) == "completed" for needs in self._plan.needs.values())]
