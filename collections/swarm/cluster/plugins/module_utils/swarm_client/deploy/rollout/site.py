"""Asks the cluster whether a stack's routes answer as well as they did before a deployment."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from ...api.client import RETRY_SECONDS, Client
from ...api.errors import Kind
from ...api.failover import write_once
from ...api.parts import labels_of
from ...api.polling import poll_until, retry_request
from ...api.schema import SiteQuestion, SiteResult
from ...resources import history
from ...resources.routes import HOST_LABEL
from ..changes import Plan
from ..progress import FAILED, READY, WORKING, Status
from ..state import State

POLL = 0.05  # seconds
_RECOVERIES = {
    READY: "the site answers as before",
    WORKING: "the site may not work yet",
    FAILED: "THE SITE DOES NOT WORK NOW",
}
_STATES = {"checking": WORKING, "passed": READY, "failed": FAILED}


class SiteCheck:
    """The site check of one history entry. The cluster limits each wait. The methods raise ClientError."""

    def __init__(self, client: Client, entry_id: str) -> None:
        self._client, self._path, self._round = client, f"{history.PATH}/{entry_id}/site", 0
        self.doubt = ""  # the evidence of a pass that deserves a warning
        self.is_down = False  # the last result is that a probe has failed, and not only some visitors

    def record_baseline(self) -> None:
        """Let the cluster note what the routes answer. Call this before the first change."""
        while self._ask("before")["State"] == "checking":
            time.sleep(POLL)

    def read_status(self) -> Status:
        """Return the result so far. The first call of a round starts its probes."""
        answer = self._ask("after")
        evidence = answer.get("Evidence", "")
        self.doubt = evidence if answer.get("Doubtful") else ""
        self.is_down = bool(answer.get("Down"))
        return Status(_STATES[answer["State"]], evidence, evidence=evidence)

    def begin_round(self) -> None:
        """Discard the evidence, because the stack has changed again."""
        self._round += 1

    def await_recovery(self, seconds: float) -> Status:
        """Check the site again after the release has gone back. The text is the line for the report, or empty."""
        self.begin_round()
        status = poll_until(self.read_status, lambda it: it.state != WORKING, seconds, POLL)
        return replace(status, text=status.evidence and f"{_RECOVERIES[status.state]}: {status.evidence}")

    def _ask(self, phase: str) -> SiteResult:
        """A question may be repeated, so it waits out an election as a read does."""
        question = SiteQuestion(Phase=phase, Round=self._round)
        ask: Callable[[], SiteResult] = partial(write_once, lambda: self._client.post(self._path, question))
        return retry_request(ask, lambda error: error.kind in (Kind.ELECTION, Kind.LEADER_LOST), RETRY_SECONDS)


def begin_site_check(client: Client, state: State, entry_id: str, plan: Plan | None = None) -> SiteCheck | None:
    """Return the check with its baseline; None without a site or a history. Call this before the first change."""
    has_site = any(HOST_LABEL in labels_of(service) for service in state.services.values())
    if plan and plan.removed_services:  # a first route passes its own check before they go
        has_site = has_site or any(HOST_LABEL in labels_of(change.spec) for change in plan.services.values())
    if not has_site or not entry_id:
        return None
    check = SiteCheck(client, entry_id)
    check.record_baseline()
    return check
