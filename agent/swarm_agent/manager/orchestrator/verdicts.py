"""Judges a new version by the routers' findings, and words the evidence (pure).

tests/sim/test_error_shares.py simulates the thresholds; docs/reference/answer-checks.md has the rates.
"""

from __future__ import annotations

import enum
import math
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from swarm_agent.model.routing.answer_checks import (
    IN_A_ROW,
    NO_ANSWER,
    AnswerFindings,
    ProbeReply,
    Silence,
    Tally,
    TaskProbe,
)
from swarm_client.rules.words import format_count

PATIENCE = 5
"""Seconds for which a new task may answer its probe with an error."""
STARTING = (502, 503, 504)
"""What a server answers while its application starts. It gets the service's time to start, and so does a task without
an answer, whose host may be at fault."""

MIN_FAILED = 5
MIN_SHARE = 0.03
MIN_FACTOR = 3  # of the new version's share of failures over the old version's
MIN_SILENT_SHARE = 0.5  # of requests without an answer; long polls and impatient visitors cause some
WARNING_SHARE = 0.5  # of failed requests; it causes a warning, whatever the old version did
MAX_CHANCE = 0.001
ASSUMED = Tally(requests=300)
"""The past of an old version that had fewer requests, and failed none of them."""


class Verdict(enum.IntEnum):
    """From the best to the worst."""

    GOOD = enum.auto()
    ODD = enum.auto()  # it passes, but the user should look at the evidence
    NO_WORSE = enum.auto()  # the old version fails too
    UNKNOWN = enum.auto()  # no router has a result
    DOUBTFUL = enum.auto()  # it fails, but not yet for long or often enough
    BROKEN = enum.auto()  # it fails, and no old version is known to work
    WORSE = enum.auto()


class Judgement(NamedTuple):
    verdict: Verdict
    evidence: str = ""


def merge_findings(reports: Sequence[AnswerFindings]) -> AnswerFindings:
    """Add up the findings of several routers."""
    replies: dict[str, list[ProbeReply]] = {}
    for report in reports:
        for task_id, of_task in report.replies.items():
            replies.setdefault(task_id, []).extend(of_task)
    return AnswerFindings(
        replies=replies,
        old_replies=[reply for report in reports for reply in report.old_replies],
        new=sum((report.new for report in reports), Tally()),
        old=sum((report.old for report in reports), Tally()),
        before=sum((report.before for report in reports), Tally()),
        excused=sum(report.excused for report in reports),
        burst=sum((report.burst for report in reports), Tally()),
        new_silence=sum((report.new_silence for report in reports), Silence()),
        old_silence=sum((report.old_silence for report in reports), Silence()),
    )


def pick_worst(judgements: Iterable[Judgement]) -> Judgement:
    """Return the first judgement with the worst verdict."""
    return max(judgements, key=lambda judgement: judgement.verdict, default=Judgement(Verdict.GOOD))


def knows_old_version(findings: AnswerFindings, probes: Sequence[TaskProbe]) -> bool:
    """Return whether the old version has passed each probe, or has failed it repeatedly."""
    replies = (_pick_reply(findings.old_replies, index) for index in range(len(probes)))
    return all(reply is not None and not 0 < reply.failures < IN_A_ROW for reply in replies)


def judge_task(findings: AnswerFindings, probes: Sequence[TaskProbe], task_id: str, start_seconds: float) -> Judgement:
    """Judge a new task by its probes. `start_seconds`: how long its application may take to start."""
    replies = findings.replies.get(task_id, [])
    return pick_worst(
        _judge_reply(probe, _pick_reply(replies, index), _pick_reply(findings.old_replies, index), start_seconds)
        for index, probe in enumerate(probes)
    )


def _pick_reply(replies: Iterable[ProbeReply], probe: int) -> ProbeReply | None:
    """Return the best reply that any router got, because one router's path to the task may be broken."""
    own = (reply for reply in replies if reply.probe == probe)
    return min(own, key=lambda reply: (reply.status == NO_ANSWER, reply.failures), default=None)


def _judge_reply(probe: TaskProbe, new: ProbeReply | None, old: ProbeReply | None, start_seconds: float) -> Judgement:
    if new is None:
        return Judgement(Verdict.UNKNOWN, f"no router has probed {probe.path}")
    seen = f"{probe.path} {_describe_reply(new)}"
    if new.status == NO_ANSWER:
        seen += f" on port {new.port}"
    compared = f"{seen}, and the old version {_describe_reply(old)}" if old is not None else seen
    if not new.failures:
        return Judgement(Verdict.ODD, compared) if _is_unexpected(probe, new, old) else Judgement(Verdict.GOOD, seen)
    # A task that does not answer at all is worse than one with a broken page.
    if old is not None and old.failures >= IN_A_ROW and (new.status != NO_ANSWER or old.status == NO_ANSWER):
        return Judgement(Verdict.NO_WORSE, compared)
    may_recover = new.status == NO_ANSWER or (new.status in STARTING and not new.has_passed)
    if new.failures < IN_A_ROW or new.seconds < (start_seconds if may_recover else PATIENCE):
        return Judgement(Verdict.DOUBTFUL, f"{seen}; trying again")
    return Judgement(Verdict.BROKEN if old is None else Verdict.WORSE, compared)


def _is_unexpected(probe: TaskProbe, new: ProbeReply, old: ProbeReply | None) -> bool:
    """Return whether a redirect or a refusal may be a mistake, such as a wrong host name or a typo in the label."""
    has_higher_class = old is not None and not old.failures and new.status // 100 > old.status // 100
    return has_higher_class or new.status == 400 or (probe.named and new.status >= 400)


def _describe_reply(reply: ProbeReply) -> str:
    return "gave no answer" if reply.status == NO_ANSWER else f"answered {reply.status}"


def judge_traffic(findings: AnswerFindings) -> Judgement:
    """Compare the shares of failed and of unanswered requests of the new and the old version."""
    failures, silence = _judge_failures(findings), findings.new_silence
    if not silence.unanswered or silence.unanswered < MIN_SILENT_SHARE * silence.sent:
        return failures
    evidence = f"{format_count(silence.sent, 'request')}, {silence.unanswered} got no answer"
    return pick_worst([Judgement(_judge_silence(silence, findings.old_silence), evidence), failures])


def _judge_silence(new: Silence, old: Silence) -> Verdict:
    """Only a request that its client has abandoned has failed. One that still waits may be a long poll."""
    usual, abandoned = Tally(old.sent, old.unanswered), Tally(new.sent, new.abandoned)
    if not _exceeds(Tally(new.sent, new.unanswered), usual):
        return Verdict.GOOD
    is_common = abandoned.failed >= MIN_FAILED and abandoned.share >= MIN_SILENT_SHARE and _exceeds(abandoned, usual)
    return Verdict.WORSE if is_common and _bound_chance(abandoned, usual) < MAX_CHANCE else Verdict.DOUBTFUL


def _judge_failures(findings: AnswerFindings) -> Judgement:
    excused = min(findings.excused, findings.new.failed)
    new = findings.new - Tally(excused, excused)
    old = findings.before + findings.old
    evidence = _describe_traffic(findings.new, excused, old)
    if not _exceeds(new, old):
        is_high = findings.new.share >= WARNING_SHARE or _exceeds(findings.new, old)
        is_odd = findings.new.failed >= MIN_FAILED and is_high
        return Judgement(Verdict.ODD if is_odd else Verdict.GOOD, evidence)
    has_begun_to_fail = findings.old.failed >= IN_A_ROW and new.share < MIN_FACTOR * findings.old.share
    if has_begun_to_fail or _only_old_fails_probe(findings):
        return Judgement(Verdict.NO_WORSE, f"{evidence}; the old version now fails too")
    usual = old if old.failed or old.requests > ASSUMED.requests else ASSUMED
    lasting = new - findings.burst  # one short outage decides nothing
    is_worse = lasting.failed >= MIN_FAILED and _exceeds(lasting, old) and _bound_chance(lasting, usual) < MAX_CHANCE
    return Judgement(Verdict.WORSE if is_worse else Verdict.DOUBTFUL, evidence)


def _exceeds(new: Tally, old: Tally) -> bool:
    return new.share >= max(MIN_SHARE, MIN_FACTOR * old.share)


def _only_old_fails_probe(findings: AnswerFindings) -> bool:
    """Return whether the old version fails a probe that the new one has passed, as after a migration."""
    passed = {reply.probe for replies in findings.replies.values() for reply in replies if reply.has_passed}
    return any(reply.failures and reply.status != NO_ANSWER and reply.probe in passed for reply in findings.old_replies)


def _bound_chance(new: Tally, old: Tally) -> float:
    """Return Chernoff's bound of the chance that so many of all failures hit the new version, if both are equal."""
    both = new + old
    surprise = sum(side.failed * math.log(side.share / both.share) for side in (new, old) if side.share)
    return math.exp(-max(surprise, 0.0))


def _describe_traffic(new: Tally, excused: int, old: Tally) -> str:
    if not new.requests:
        return "no visitors"
    text = f"{format_count(new.requests, 'request')}, {new.failed or 'none'} failed"
    if excused:
        text += f" ({excused} on paths that are not known to have worked)"
    if new.failed and old.requests:
        text += f"; the old version failed {old.failed or 'none'} of {old.requests}"
    return text
