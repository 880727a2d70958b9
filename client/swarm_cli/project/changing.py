"""For the verbs that change a deployed stack under its lock, without its files."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from swarm_cli.session import Session
from swarm_client.api.reading import Access
from swarm_client.deploy.changes import Change, Plan
from swarm_client.deploy.data import writes
from swarm_client.deploy.deployed import read_deployed
from swarm_client.deploy.desired import Options
from swarm_client.deploy.rollout.applying import Applier
from swarm_client.deploy.rollout.lock import hold_lock, identify_user
from swarm_client.deploy.rollout.rolling import Rollout
from swarm_client.deploy.run import Outcome
from swarm_client.resources.history import Recorder
from swarm_client.resources.service import Services

from .stack import Stack


class Changing:
    """Holds the lock until the session ends. So no deployment comes between a plan and the user's consent."""

    def __init__(self, session: Session, stack: Stack, lock: bool = True) -> None:
        self._output, self._options = session.output, Options(timeout=session.options.timeout)
        self._access, self.outcome = Access(stack.client, False, self._options.timeout), Outcome()
        session.callback(self._output.warn, self.outcome.warnings)
        held = hold_lock(
            stack.client, stack.name, self._options.timeout, lambda it: self._output.heading(f"Waiting: {it}")
        )
        self._lock = session.enter_context(held) if lock else None
        self._rollout: Rollout | None = None
        self.state = read_deployed(self._access, stack.name)

    def check_writes(self, plan: Plan, drop_writes: bool) -> list[str]:
        """The refusals for what tasks have written to their content. With the user's consent they are warnings."""
        if drop_writes:
            self._output.warn(writes.describe_losses(self.state, plan))
        return [] if drop_writes else writes.find_refusals(self.state, plan)

    def services(self, logins: bool = False) -> Services:
        """With `logins`, the services get the user's registry credentials."""
        return Services(self._access.client, False, {"with_registry_auth": logins}, self.outcome.warnings)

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
        rollout.run(self._output.progress, self._output.line)
        self._output.warn(rollout.list_doubts())
        self.outcome.addresses = rollout.addresses

    def confirm_services(self) -> None:
        """Look again at the services of the applied plan. Raises ClientError if one has failed since."""
        assert self._rollout is not None
        self._rollout.confirm_services(self._output.progress)

    @contextlib.contextmanager
    def recorded(self, success: str, **origin: object) -> Iterator[None]:
        """Make the block an entry of the history."""
        origin = {"User": identify_user(), **origin}
        recorder = Recorder(self._access.client, self.state.stack, origin, self.outcome.warnings, self.state.history)
        with recorder.record_result(success):
            recorder.begin()
            yield
