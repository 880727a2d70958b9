"""Deploys a Compose project or a stack file: reads the cluster, plans, lets the cluster check the plan, and applies it.

`swarm deploy` and swarm_stack both call this, and each shows the same values in its own way. No state
is kept outside the cluster, so the next run continues an interrupted one. The package does not import Ansible.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from ..api.answers import Json
from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..api.polling import Tell, ignore, poll
from ..api.reading import Access
from ..api.waits import explain_wait
from ..resources import history, logs, repositories, volumes
from ..resources.kills import KillWatch
from ..resources.origins import Lineage, Origin
from ..resources.previews import find_setup
from ..resources.routes import HOST_LABEL, read_routes
from ..resources.service import Services
from ..resources.stack_variables import VariablesChanged, digest_variables, list_variables, read_variables
from ..rules.findings import Consent, Finding
from ..rules.label_rules import IGNORED
from ..rules.variable_expiry import EXPIRY_LEVEL, EXPIRY_NOTICE
from .changes import NOT_APPLIED, BuildImage, Change, DeclareService, Plan, Remove
from .checking import find_contested_names, read_route_warnings
from .checks import ancestry, machine
from .data import folder_reading, writes
from .data.backing_up import BackupMaker
from .data.project_folders import CONTENT
from .desired import LOCAL, Desired, Options
from .image.build_limit import limit_builder
from .image.images import Builder, BuiltImages, collect_image_ids
from .image.spares import await_spares
from .moving.move import Move
from .moving.planning import plan_with_move
from .previews import PreviewSteps
from .progress import FAILED, READY, RETURNED, UP, Status
from .reading import read_state
from .retreat import Retreat, describe_forward
from .returning import FailedRelease
from .reviewing import Review, check_plan
from .rollout import site
from .rollout.applying import Applier
from .rollout.fetching import NewImages, announce_images, pull_to_manager
from .rollout.lock import Lock, hold_lock
from .rollout.reports import list_urls
from .rollout.rolling import POLL, Rollout, RolloutError
from .rollout.running_jobs import describe_running_jobs
from .rollout.takeover import Takeover
from .state import State, make_stack_filter
from .traffic import guards

REPAIR = "The stack may run parts of two releases. `swarm rollback` restores the last good deployment."
CORRECT = "The stack runs parts of the failed release. Correct it, and deploy again."
SETTLE_SECONDS = 20
"""How long a deployment waits for the owners of volumes, and for certificates."""


class Frontend(Protocol):
    """The command or the module."""

    def show_lock_holder(self, holder: str) -> None:
        """Report that another deployment has the lock."""

    def show_plan(self, plan: Plan) -> None:
        """Show the plan. Called before any change, and again after new images have been read."""

    def build_image(self, digest: str, arguments: list[str]) -> str | None:
        """Build an image, as images.Builder describes."""

    def show_progress(self, statuses: dict[str, Status]) -> None:
        """Show the status of all services, by their names in the file. Called several times a second."""


@dataclass
class Outcome:
    """What a deployment has done and seen so far, also if it fails."""

    plan: Plan = field(default_factory=Plan)
    done: list[Change] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    statuses: dict[str, Status] = field(default_factory=dict)
    addresses: list[Json] = field(default_factory=list)
    urls: list[Json] = field(default_factory=list)
    backups: list[Json] = field(default_factory=list)  # as in the history
    is_first: bool = False  # the history has no earlier success
    allowed: list[Finding] = field(default_factory=list)  # also those of earlier plans
    preview: Json = field(default_factory=dict)  # as the API has it

    @property
    def findings(self) -> list[Finding]:
        """Return the findings of the last plan, and all that were allowed."""
        return list(dict.fromkeys([*self.allowed, *self.plan.findings]))


class Deployment:
    """One run. The methods raise ClientError."""

    def __init__(self, client: Client, desired: Desired, options: Options, consent: Consent | None = None) -> None:
        self.outcome, self._consent = Outcome(), consent or Consent()
        self._client, self._desired, self._options = client, desired, options
        self._access = Access(client, options.lenient, options.timeout)
        self._services = Services(client, options.lenient, options.logins, self.outcome.warnings)
        self._images = BuiltImages(client, desired, options)
        self._takeover = Takeover(client, self._images)
        self._has_pulled = False  # the plan has not read those images
        self._recorder: history.Recorder | None = None
        self._move: Move | None = None  # that of the last plan
        self._preview = PreviewSteps(client, desired, desired.preview) if desired.preview else None

    def preview(self) -> Plan:
        """Return the checked plan. It changes nothing and takes no lock."""
        if self._preview and self._preview.is_new:
            return self._plan_new_preview(self._preview)
        if self._access.ask("/swarm"):
            self._require_same_variables()
        plan = self._takeover.repeat_step(self._make_checked_plan, self._images.forget_all)[1]
        self.outcome.warnings += self._consent.warn_of_unused()
        if unchanged := self._list_routed_services() - {change.name for change in plan.services.values()}:
            self.outcome.warnings += read_route_warnings(self._client, plan, unchanged)
        return plan

    def _plan_new_preview(self, steps: PreviewSteps) -> Plan:
        """Plan as for a cluster that does not exist yet. The real one knows no such stack until it is created."""
        if self._access.ask("/swarm") and find_setup(self._client, steps.project):  # check mode may lack both
            try:
                steps.request(dry_run=True)
            except ApiError as error:
                if error.status != 409 or not self._options.lenient:  # an earlier task may raise a limit
                    raise
                self.outcome.warnings.append(f"the cluster would refuse this now: {error.reason}")
        options = replace(self._options, lenient=True, uses_key=False)
        offline = Deployment(Client(os.devnull), self._desired, options, self._consent)
        offline.outcome = self.outcome
        self.outcome.warnings.append("the cluster checks the services of a new preview only when it is deployed")
        return offline._make_checked_plan()[1]

    def run(self, frontend: Frontend, tell: Tell = ignore) -> None:
        """Deploy, and wait as the options say. `tell` gets a line for each long wait that is not a service's."""
        with (
            self._preview.hold_preview() if self._preview else contextlib.nullcontext(),
            hold_lock(self._client, self._desired.name, self._options.timeout, frontend.show_lock_holder) as lock,
            self._report_kills(),
        ):
            self._require_same_variables()
            state, plan = self._takeover.repeat_step(
                lambda: self._plan_and_pull(frontend, tell), self._images.forget_all
            )
            origin, is_news = self._prepare_record(state, plan)
            recorder = history.Recorder(self._client, state.stack, origin, self.outcome.warnings, state.history)
            self._recorder = recorder
            recorder.allowed, recorder.is_whole = self._consent.waived, history.is_whole(state.history)
            with recorder.record_result(history.name_success(self._options.wait)), self._handle_failure(lock):
                recorder.resume(state.history)
                if plan.changes or is_news:
                    recorder.begin()
                state, plan = self._provide_images(state, plan, frontend, tell)
                self.outcome.warnings += self._consent.warn_of_unused()
                if plan.changes:  # a failover may have changed the plan
                    recorder.begin()
                if self._desired.stack_file:
                    self._submit_changes(plan, lock)
                    return
                with self._replace_compose(state, plan, lock, tell) as (state, plan):
                    rollout = self._prepare_rollout(state, plan, lock, recorder, frontend)
                    recorder.is_whole = not state.services
                    try:
                        self._run_rollout(rollout, state, frontend, tell)
                        lock.confirm()
                        late_error = self._confirm_deployment(state, plan, rollout, frontend, tell)
                    except RolloutError as error:
                        release = FailedRelease(self._desired, state, plan, rollout.foreign)
                        applier = Applier(self._access, self._services, lock, self._options, [])
                        retreat = Retreat(
                            self._access, applier, self._options, rollout.site, frontend.show_progress, tell
                        )
                        try:
                            lock.confirm()
                            lines = self._return_release(release, error, rollout, retreat, recorder)
                        except ClientError as refusal:
                            recorder.is_whole = False
                            lines = [str(error), f"cannot roll back the release: {refusal}", REPAIR]
                        with contextlib.suppress(ClientError):  # the first error matters
                            lines += describe_running_jobs(self._client, state.stack)
                            lines += folder_reading.describe_folder_versions(self._client, self._desired, state)
                        raise ClientError("\n".join(lines)) from None
                self.outcome.addresses = rollout.addresses
            self.outcome.preview = self._preview.found if self._preview else {}
            if late_error:
                raise late_error

    @contextlib.contextmanager
    def _report_kills(self) -> Iterator[None]:
        """Warn of the tasks that the block has had killed, also if it fails."""
        kills = KillWatch(self._client)

        def add_warnings() -> None:
            changes_services = any(isinstance(it, DeclareService | Remove) for it in self.outcome.done)
            if changes_services and self._options.wait and not self._desired.stack_file:
                self.outcome.warnings += kills.list_warnings(self._desired.name)

        try:
            yield
        except ClientError:
            add_warnings()
            raise
        add_warnings()

    def _return_release(
        self, release: FailedRelease, error: RolloutError, failed: Rollout, retreat: Retreat, recorder: history.Recorder
    ) -> list[str]:
        """Roll back a failed release, and note the result in `recorder`. Return the lines of the deployment's error."""
        back = None if self._move else release.prepare_return(self._access, self._consent, self._options.uses_key)
        if back is None:
            recorder.is_whole = True
            return [str(error)]
        recorder.is_whole = False
        if back.plan.changes:
            retreat.tell(f"Rolling back the release: {error.cause.splitlines()[0]}")
        move = retreat.move(back.state, back.plan)
        jobs = describe_running_jobs(self._client, back.state.stack) if move.is_refuted else []  # they may be the cause
        if move.is_refuted and back.has_migrated and not jobs and (newer := release.list_newer_versions(failed, back)):
            if forward := retreat.go_forward(back.state.stack, move, newer, back.spared):
                recorder.is_whole, recorder.aftermath = True, history.FORWARD
                return [error.cause, *describe_forward(move, forward), CORRECT, *back.data_advice]
            retreat.tell("The newer version is no better. Rolling back again.")
            back = release.prepare_return(self._access, self._consent, self._options.uses_key) or back
            move = retreat.move(back.state, back.plan)
        if move.error is not None:
            names = ", ".join(failed.list_with_own_version(move.rollout.services))
            undone = [f"on the failed release's version: {names}"] if names else []
            return [error.cause, f"the rollback of the release has failed too: {move.cause}", *undone, REPAIR]
        retreat.finish(move)
        recorder.is_whole, recorder.aftermath = True, history.DOWN if move.site_fails else ""
        self.outcome.warnings += [str(it) for it in back.plan.findings if it.kind is not NOT_APPLIED]
        for short, status in self.outcome.statuses.items():
            if short in back.returned and status.state != FAILED:
                self.outcome.statuses[short] = replace(status, state=RETURNED, text="rolled back with the release")
        # A restore discards all later writes, so a site that works is no reason for one.
        return [error.cause, *back.report, *([] if move.site_works else back.data_advice), *move.lines]

    def _plan_and_pull(self, frontend: Frontend, tell: Tell) -> tuple[State, Plan]:
        state, plan = self._make_checked_plan()
        self.outcome.is_first = not any(entry.result in ("succeeded", "submitted") for entry in state.history)
        frontend.show_plan(plan)
        if pulled := NewImages(self._services, self._desired, state, plan).pull(tell):
            self._images.report_builds(Pulled=pulled)
            self._has_pulled = True
        return state, plan

    def _provide_images(self, state: State, plan: Plan, frontend: Frontend, tell: Tell) -> tuple[State, Plan]:
        """Build and read the images, and return the plan that has them. After a failover it begins with a new plan."""

        def plan_again() -> None:
            nonlocal state, plan
            self._images.forget_all()
            state, plan = self._plan_and_pull(frontend, tell)

        def build_images() -> tuple[State, Plan]:
            builds = [change for change in plan.changes if isinstance(change, BuildImage)]
            seeding = self._preview if self._preview and self._preview.start_seeding() else None
            self._images.build(
                limit_builder(frontend.build_image, self._client, state.build_node, self.outcome.warnings), tell
            )
            self.outcome.done += [change for change in builds if change not in self.outcome.done]
            if seeding:
                seeding.await_seeding(tell)
            if not (self._pull_unread_images(state, plan, tell) or builds or self._has_pulled or seeding):
                return state, plan
            new_state, new_plan = self._make_checked_plan()
            self.outcome.warnings += seeding.warn_of_empty_volumes(new_plan) if seeding else []
            frontend.show_plan(new_plan)
            return new_state, new_plan

        return self._takeover.repeat_step(build_images, plan_again)

    @contextlib.contextmanager
    def _replace_compose(self, state: State, plan: Plan, lock: Lock, tell: Tell) -> Iterator[tuple[State, Plan]]:
        """Yield the plan to roll out. In the move of a Compose project, that is a new one, for the filled volumes."""
        if self._move is None:
            yield state, plan
            return
        with self._move.replace_containers(state, plan, lock, tell, self.outcome.warnings):
            state, plan = self._make_checked_plan()
            if self._move is None or not self._move.record.is_copied:
                raise ClientError("another program has started the Compose project during the move")
            yield state, plan
        self.outcome.done.append(Remove("Compose project", state.stack, {}))

    def _find_builder(self, frontend: Frontend) -> Builder:
        """Return the frontend's builder, within the limit of the host that builds now."""
        if self._options.builder == LOCAL:
            return frontend.build_image
        host = self._options.builder or self._client.get("/info")["Swarm"]["NodeID"]
        return limit_builder(
            frontend.build_image, self._client, self._client.get(f"/nodes/{host}"), self.outcome.warnings
        )

    def _confirm_deployment(
        self, state: State, plan: Plan, rollout: Rollout, frontend: Frontend, tell: Tell
    ) -> ClientError | None:
        """Finish the deployment and look at its services once more. A failover outdates both, so they are repeated."""
        while True:
            failovers = self._client.count_failovers()
            if self._takeover.is_due():
                rollout.confirm_services(frontend.show_progress)
            late_error = self._finish_deployment(state, plan, tell)
            if self._options.wait:
                rollout.confirm_services(frontend.show_progress)
            if self._client.count_failovers() == failovers:
                return late_error

    def _finish_deployment(self, state: State, plan: Plan, tell: Tell) -> ClientError | None:
        """Wait for routes, volumes and spare copies. Their error is returned, because the history must still keep a
        deployment whose services run."""
        try:
            self._check_results(plan, tell)
            if self._options.wait:
                built = {image["Id"] for image in self._images.found.values()}
                self.outcome.warnings += await_spares(self._client, state, self._options.timeout, built, tell)
        except ClientError as error:
            return error
        return None

    def remove_stack(self, frontend: Frontend) -> None:
        """Remove the stack and its history. `desired` is an empty stack file, and the options prune."""
        with hold_lock(self._client, self._desired.name, self._options.timeout, frontend.show_lock_holder) as lock:
            state, plan = self._make_checked_plan()
            kills = KillWatch(self._client)
            self._submit_changes(plan, lock)
            if plan.changes and self._options.wait:
                self.outcome.warnings += kills.list_warnings(state.stack)
            if state.history or (plan.changes and state.level >= logs.LEVEL):
                history.delete_history(self._client, state.stack)
            if state.history and state.level >= EXPIRY_LEVEL and list_variables(self._client, state.stack):
                self.outcome.warnings.append(f"the stored variables of {state.stack} stay. {EXPIRY_NOTICE}")

    def _require_same_variables(self) -> None:
        """Raise VariablesChanged if the stored variables have changed since the files were read.

        The files are read before the lock is taken. Their old values must not undo a rotation."""
        stack, digest = self._desired.name, self._desired.variables.get("digest")
        if digest and digest != digest_variables(read_variables(self._client, stack)):
            raise VariablesChanged(
                f"the stored variables of {stack} have changed since this deployment read them. Nothing was changed; "
                f"deploy again."
            )

    def _prepare_record(self, state: State, plan: Plan) -> tuple[Origin, bool]:
        """Return the origin for the history, and whether to record it even if nothing changes."""
        origin, known = self._options.origin, repositories.read_last_source(state.history)
        if self._desired.stack_file:  # it may come from another repository
            return replace(origin, source=known, lineage=Lineage()), False
        source = repositories.choose_next_source(origin, state.history)
        is_news = source != known or ancestry.is_new_commit(origin, state)
        inputs, has_new_inputs = machine.record_inputs(self._desired, state, origin, plan)
        is_news = has_new_inputs or (is_news and state.level >= repositories.LEVEL)
        return replace(origin, source=source, inputs=inputs), is_news

    def _submit_changes(self, plan: Plan, lock: Lock) -> None:
        """Send all changes at once. A stack file's tasks may fail until their dependencies run, up to the timeout."""
        applier = Applier(self._access, self._services, lock, self._options, self.outcome.done)
        for change in plan.changes:
            applier.apply_change(change)
        deadline = time.monotonic() + self._options.timeout
        for short in self._desired.services if self._options.wait else ():
            left = max(deadline - time.monotonic(), 0)
            verdict = self._services.wait(self._desired.to_full_name(short), short in plan.services, left)
            self.outcome.statuses[short] = Status(READY, verdict.text, verdict.running, verdict.desired)
        lock.confirm()

    @contextlib.contextmanager
    def _handle_failure(self, lock: Lock) -> Iterator[None]:
        try:
            try:
                yield
            finally:
                self._images.await_note()
        except ClientError:
            with contextlib.suppress(ClientError):  # the first error matters
                self.outcome.warnings += guards.warn_of_missing_guards(self.outcome.plan, self._list_own_services())
                lock.confirm()
                if not self._takeover.is_due():  # the names are on the lost manager
                    self._untag_builds()
            raise

    def _make_checked_plan(self) -> tuple[State, Plan]:
        state = read_state(self._access, self._services, self._images, self._desired, self._options)
        if self._recorder:  # a later plan must not take this run for an interrupted one
            state = replace(state, history=[it for it in state.history if it.id != self._recorder.entry_id])
        state, plan, self._move = plan_with_move(self._client, self._desired, state, self._options)
        if self._options.uses_key and (contested := find_contested_names(self._client, state.stack, plan)):
            state = replace(state, contested_names=contested)
            state, plan, self._move = plan_with_move(self._client, self._desired, state, self._options)
        self.outcome.plan = plan
        review = Review(self._client, self._services, self._desired, state, self._options, plan)
        check_plan(review, self._consent, self.outcome.warnings)
        self.outcome.allowed += [it for it in plan.findings if it.is_allowed]
        return state, plan

    def _pull_unread_images(self, state: State, plan: Plan, tell: Tell) -> bool:
        """Pull the images whose VOLUMEs are unknown, and return whether there were any.

        Only an engine can read them. A name that no registry knows has no digest."""
        due = {state.images[short].reference for short in plan.unread if short in plan.services} - {""}
        images = sorted(image for image in due if "@" in image or self._options.resolve_image == "never")
        for image in images:
            try:
                pull_to_manager(self._services, image, tell)
                self._images.report_builds(Pulled=[image])
            except ClientError as error:
                self.outcome.warnings.append(f"cannot pull {image} to the manager: {error}")
        return bool(images)

    def _prepare_rollout(
        self, state: State, plan: Plan, lock: Lock, recorder: history.Recorder, frontend: Frontend
    ) -> Rollout:
        self.outcome.warnings += [
            f"cannot read the image of service {change.name}. If it declares a VOLUME, that data may be lost; list "
            f"the folder under volumes."
            for change in plan.services.values()
            if change.short in plan.unread
        ]
        backups = BackupMaker(self._client, recorder, self._options.timeout, self.outcome.backups)
        applier = Applier(self._access, self._services, lock, self._options, self.outcome.done, backups)
        restore = partial(self._takeover.restore_images, partial(self._find_builder, frontend))
        if not self._options.uses_key:
            announce_images(self._services, plan)
        check = site.begin_site_check(self._client, state, recorder.entry_id) if self._options.wait else None
        return Rollout(
            self._client, state, plan, applier, self._options, withdraws=True, restore_images=restore, site=check
        )

    def _run_rollout(self, rollout: Rollout, state: State, frontend: Frontend, tell: Tell) -> None:
        self.outcome.statuses = rollout.statuses
        try:
            rollout.run(frontend.show_progress, tell)
            self.outcome.warnings += rollout.list_doubts()
        finally:  # the reader has named the unknown labels, with their lines
            self.outcome.warnings[:] = [text for text in self.outcome.warnings if not text.startswith(IGNORED)]
        if self._options.wait and (
            missing := folder_reading.check_merged_files(self._client, state.stack, rollout.services.values())
        ):
            raise RolloutError("\n".join(["the services run, but not with all files of the project", *missing]))

    def _list_own_services(self) -> list[Json]:
        return list(self._client.get("/services", filters=make_stack_filter(self._desired.name)))

    def _list_routed_services(self) -> set[str]:
        return {
            self._desired.to_full_name(short)
            for short, it in self._desired.services.items()
            if HOST_LABEL in it["labels"]
        }

    def _untag_builds(self) -> None:
        """Remove the tags of the builds that are not known to work after a failure."""
        states = {short: status.state for short, status in self.outcome.statuses.items()}
        builds = [(step["build"], states.get(short)) for short, step in self._desired.steps.items() if step["build"]]
        self._images.take_names_back({digest for digest, state in builds if state not in (UP, READY)})
        broken = {digest for digest, state in builds if state == FAILED}
        kept = history.read_kept_image_ids(self._client, self._desired.name)
        self._images.discard(broken, collect_image_ids(self._list_own_services(), "Spec") | kept)

    def _check_results(self, plan: Plan, tell: Tell) -> None:
        """Look at what a running task does not show: its volumes, its routes, and what its predecessor wrote."""
        client, desired, outcome = self._client, self._desired, self.outcome
        if routed := self._list_routed_services():
            outcome.urls = await_urls(client, routed, self._options.wait, tell)
        if not self._options.wait:
            return
        told = "\n".join(outcome.warnings)
        problems = [(entry["url"], text) for entry in outcome.urls for text in entry["problems"]]
        outcome.warnings += [f"{url}: {text}" for url, text in problems if text not in told]

        def list_planned_volumes() -> list[Json]:
            return (
                [it for it in volumes.list_managed_volumes(client) if it["Name"] in plan.volumes]
                if plan.volumes
                else []
            )

        with explain_wait(tell, "Waiting until the cluster has found the data of the volumes."):
            outcome.warnings += [
                it["Problem"] for it in _await_items(list_planned_volumes, "State", "searching") if it.get("Problem")
            ]
        if any(folder["kind"] == CONTENT for folder in desired.folders):
            outcome.warnings += writes.warn_of_lost_writes(
                self._list_own_services(), client.get("/tasks", filters=make_stack_filter(desired.name))
            )


def await_urls(client: Client, routed: set[str], wait: bool = True, tell: Tell = ignore) -> list[Json]:
    """Return the URLs of these services once the routers have their guards and certificates, or at the timeout."""
    with explain_wait(tell, "Waiting for the routes and their certificates."):
        return _await_items(lambda: list_urls(read_routes(client)["Routes"], routed), "state", "pending", wait)


def _await_items(ask: Callable[[], list[Json]], key: str, busy: str, wait: bool = True) -> list[Json]:
    """Return the items as soon as none is busy, or at the timeout."""
    for _waited in poll(SETTLE_SECONDS if wait else 0, POLL):
        items = ask()
        if all(item[key] != busy for item in items):
            break
    return items
