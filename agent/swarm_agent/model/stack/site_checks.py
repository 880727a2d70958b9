"""The *site check* of a deployment compares what a stack's routes answer before and after it."""

from __future__ import annotations

import enum

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import CheckState
from swarm_agent.model.routing.answer_checks import AnswerFindings, Count, ProbeReply, TaskProbe


class SitePhase(enum.StrEnum):
    BEFORE = "before"
    AFTER = "after"


class SiteQuestion(Object, frozen=True):
    """What a release asks. A higher `round` starts the counts anew, against the same baseline.

    So does another number of `lost_tasks`, because the failures during the loss of a host are not the version's."""

    phase: SitePhase
    round: Count = 0
    lost_tasks: Count = 0


class SiteResult(Object, frozen=True):
    """After the changes, `passed` holds for the evidence so far. Only `failed` is final for its round."""

    state: CheckState = always(lambda: CheckState.CHECKING)
    evidence: str = always(str)
    doubtful: bool = always(bool)
    down: bool = False  # it has failed a probe, and not only some visitors


class SiteCheck(Object, frozen=True):
    """The question that the routers work on, and its last result."""

    question: SiteQuestion
    result: SiteResult = SiteResult()
    proven: list[str] = []  # the new tasks with which an earlier round has passed
    passed: list[str] = []  # the same, with this round


class RecordedAnswer(Object, frozen=True):
    probe: TaskProbe
    reply: ProbeReply


class Baseline(Object, frozen=True):
    """What a site answered before a deployment's first change."""

    answers: list[RecordedAnswer] = []
    admitting: list[str] = []  # the name and path of each route whose guards could admit a visitor
    visitors: dict[str, AnswerFindings] = {}  # by service id; only the old version's counts
