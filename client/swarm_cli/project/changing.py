"""For the verbs that change a deployed stack without its files. Each submits one release."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import Any

from swarm_cli.questions import read_consent
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.api.reading import Access
from swarm_client.api.schema import Beginning
from swarm_client.deploy.changes import Plan
from swarm_client.deploy.data import writes
from swarm_client.deploy.deployed import read_deployed
from swarm_client.deploy.outcome import Outcome
from swarm_client.deploy.reviewing import settle_findings
from swarm_client.deploy.rollout.following import ADJUST, Follower, Order, ReleaseFailed, plan_again_if_overtaken
from swarm_client.deploy.rollout.steps import PlannedStep
from swarm_client.resources.kills import KillWatch
from swarm_client.resources.service import Services

from .stack import Stack

CONTINUES = "The cluster finishes what it has begun; `swarm cancel` ends that."


def replanning(verb: Callable[..., None]) -> Callable[..., None]:
    """Run a verb again, with its questions, if another change of the stack comes between its plan and its release."""

    @functools.wraps(verb)
    def run(**arguments: Any) -> None:
        plan_again_if_overtaken(lambda: verb(**arguments))

    return run


def make_follower(session: Session, stack: Stack) -> Follower:
    """Return what displays the stack's releases on the terminal."""
    output, outcome = session.output, Outcome()
    session.callback(output.warn, outcome.warnings)
    return Follower(
        stack.client, stack.name, outcome, output.progress, output.line, lambda it: output.heading(f"Waiting: {it}")
    )


class Changing:
    """Reads the stack once no release changes it. A dry run does not wait. The methods raise ClientError."""

    def __init__(self, session: Session, stack: Stack, dry_run: bool = False) -> None:
        self._output, self._timeout, self._client = session.output, session.options.timeout, stack.client
        self._follower, self._kills = make_follower(session, stack), KillWatch(stack.client)
        self.consent = read_consent(session.options)
        if not dry_run:
            self._follower.await_turn(self._timeout)
        self.state = read_deployed(Access(stack.client, False, self._timeout), stack.name)

    def settle(self, plan: Plan, *, keeps_containers: bool = False) -> None:
        """Check what tasks have written, and apply the user's consent to all findings."""
        plan.findings += (writes.check_restart if keeps_containers else writes.check_writes)(self.state, plan)
        warnings = self._follower.outcome.warnings
        try:
            settle_findings(self._client, plan, self.consent, warnings)
        except ClientError as refusal:
            raise ClientError(f"{refusal}\nnothing was changed") from None
        finally:
            self._output.warn([*warnings, *self.consent.warn_of_unused()])

    def apply(
        self,
        plan: Plan,
        purpose: str = ADJUST,
        *,
        first_steps: Sequence[PlannedStep] = (),
        entry: Beginning | None = None,
        failed_images: Sequence[str] = (),
        keeps_containers: bool = False,
    ) -> None:
        """Let the cluster carry out the plan, and wait for that. Only an `entry` makes it a part of the history."""
        order = Order(
            purpose,
            self.state,
            plan,
            {"Timeout": self._timeout, "FailedImages": list(failed_images), "KeepsContainers": keeps_containers},
            entry,
            first_steps=first_steps,
        )
        try:
            self._follower.carry_out(order, Services(self._client))
        except ReleaseFailed:
            self.warn_of_kills()
            raise
        self.warn_of_kills()
        self._output.warn(self._follower.outcome.warnings)

    def warn_of_kills(self) -> None:
        """Name the services whose tasks the changes so far have had killed."""
        if self._follower.outcome.done:
            self._output.warn(self._kills.list_warnings(self.state.stack))
