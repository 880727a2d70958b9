"""For the verbs that change a deployed stack under its lock, without its files."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace

from swarm_cli.questions import read_consent
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.api.reading import Access
from swarm_client.deploy.changes import Change, Plan
from swarm_client.deploy.data import writes
from swarm_client.deploy.deployed import read_deployed
from swarm_client.deploy.deployment import Outcome
from swarm_client.deploy.desired import Options
from swarm_client.deploy.retreat import Move, Retreat
from swarm_client.deploy.reviewing import settle_findings
from swarm_client.deploy.rollout.applying import Applier
from swarm_client.deploy.rollout.lock import hold_lock, identify_user
from swarm_client.deploy.rollout.rolling import Rollout
from swarm_client.deploy.rollout.site import begin_site_check
from swarm_client.resources.history import Recorder
from swarm_client.resources.kills import KillWatch
from swarm_client.resources.origins import Origin
from swarm_client.resources.registry_logins import LoginOptions
from swarm_client.resources.service import Services

from .stack import Stack


class Changing:
    """Holds the lock until the session ends. So no deployment comes between a plan and the user's consent."""

    def __init__(self, session: Session, stack: Stack, lock: bool = True) -> None:
        self._output, self._options = session.output, Options(timeout=session.options.timeout)
        self._uses_key = session.manager.uses_key
        self._access, self.outcome = Access(stack.client, False, self._options.timeout), Outcome()
        self._consent = read_consent(session.options)
        session.callback(self._output.warn, self.outcome.warnings)
        held = hold_lock(
            stack.client, stack.name, self._options.timeout, lambda it: self._output.heading(f"Waiting: {it}")
        )
        self._lock = session.enter_context(held) if lock else None
        self._rollout: Rollout | None = None
        self._services: dict[bool, Services] = {}
        self._kills = KillWatch(stack.client)
        self.state = read_deployed(self._access, stack.name)

    def settle(self, plan: Plan) -> None:
        """Check what tasks have written, and apply the user's consent to all findings. Raises ClientError."""
        plan.findings += writes.check_writes(self.state, plan)
        try:
            settle_findings(self._access.client, plan, self._consent, self.outcome.warnings)
        except ClientError as refusal:
            raise ClientError(f"{refusal}\nnothing was changed") from None
        finally:
            self._output.warn([*self.outcome.warnings, *self._consent.warn_of_unused()])

    def services(self, logins: bool = False) -> Services:
        """With `logins`, the services get the user's registry credentials if their images need them."""
        options = LoginOptions(use_docker=logins, only_if_needed=True)
        return self._services.setdefault(logins, Services(self._access.client, False, options, self.outcome.warnings))

    def _applier(self, logins: bool) -> Applier:
        assert self._lock is not None
        return Applier(self._access, self.services(logins), self._lock, self._options, self.outcome.done)

    def send(self, change: Change) -> None:
        """Make one change without waiting for its tasks. Raises ClientError."""
        self._applier(logins=False).apply_change(change)

    def apply(self, plan: Plan, logins: bool = False) -> None:
        """Raises ClientError."""
        rollout = self._rollout = Rollout(self._access.client, self.state, plan, self._applier(logins), self._options)
        self.outcome.statuses = rollout.statuses
        try:
            rollout.run(self._output.progress, self._output.line)
        except ClientError:
            self.warn_of_kills()
            raise
        self._report(rollout)

    def begin_retreat(self, recorder: Recorder, logins: bool) -> Retreat:
        """Let the cluster note what the site answers, before a rollback. Raises ClientError."""
        site = begin_site_check(self._access.client, self.state, recorder.entry_id)
        options, show, tell = replace(self._options, uses_key=self._uses_key), self._output.progress, self._output.line
        return Retreat(self._access, self._applier(logins), options, site, show, tell, options.timeout)

    def note_move(self, move: Move) -> None:
        """Take the result of a rollback's changes."""
        self._rollout, self.outcome.statuses = move.rollout, move.rollout.statuses
        if move.error is None:
            self._report(move.rollout)
        else:
            self.warn_of_kills()

    def _report(self, rollout: Rollout) -> None:
        self.warn_of_kills()
        self._output.warn(rollout.list_doubts())
        self.outcome.addresses = rollout.addresses

    def warn_of_kills(self) -> None:
        """Name the services whose tasks the changes so far have had killed."""
        if self.outcome.done:
            self._output.warn(self._kills.list_warnings(self.state.stack))

    def confirm_services(self) -> None:
        """Look again at the services of the applied plan. Raises ClientError if one has failed since."""
        assert self._rollout is not None
        self._rollout.confirm_services(self._output.progress)

    @contextlib.contextmanager
    def recorded(self, success: str, origin: Origin) -> Iterator[Recorder]:
        """Make the block an entry of the history."""
        origin, state = replace(origin, user=identify_user()), self.state
        recorder = Recorder(self._access.client, state.stack, origin, self.outcome.warnings, state.history)
        recorder.allowed = self._consent.waived
        with recorder.record_result(success):
            recorder.begin()
            yield recorder
