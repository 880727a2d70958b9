"""Judges one service during the watch of its release. Pure.

A good version also crashes and fails requests while its database is out, and the cluster cannot see every database.
So trouble counts in *episodes*. One begins with a crash, or with clearly more errors, and covers the next minute.
An outage that is over within that minute begins one episode at most, and only the third episode is harm.
What happens during a disturbance that the cluster does see, and shortly after it, does not count at all.

tests/sim/test_watch_rules.py simulates the rules.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from msgspec.structs import replace

from swarm_agent.manager.orchestrator.verdicts import ASSUMED, Judgement, Verdict, judge_traffic
from swarm_agent.model.routing.answer_checks import AnswerFindings, Tally
from swarm_agent.model.stack.watches import Signs

EPISODE = 60.0  # seconds; a shorter one finds a bad version sooner, but takes more outages for one
EPISODES = 3
REMEMBERED = 600.0  # seconds for which an episode counts; a long watch meets more outages
RECOVERY = 30.0  # seconds that an application gets after a disturbance, and the watch waits for the next episode


class WatchReading(NamedTuple):
    """What has happened to a service since the last look. `kills` are the crashes at a task's own memory limit."""

    crashes: int = 0
    kills: int = 0
    requests: Tally = Tally()
    is_disturbed: bool = False


class Harm(enum.Enum):
    MEMORY = enum.auto()
    CRASHES = enum.auto()
    ERRORS = enum.auto()


def add_reading(signs: Signs, reading: WatchReading, usual: Tally, now: float) -> Signs:
    """Return the signs after one more look. `usual`: the old version's requests."""
    if reading.is_disturbed:  # the cluster notices a lost host later than an application does
        crashes, errors = (
            tuple(began for began in episodes if began <= now - EPISODE)
            for episodes in (signs.crash_episodes, signs.error_episodes)
        )
        return replace(signs, crash_episodes=crashes, error_episodes=errors, latest=Tally(), calm_at=now + RECOVERY)
    if now < signs.calm_at:
        return signs
    if reading.kills and signs.killed_at is None:
        signs = replace(signs, killed_at=now)
    if reading.crashes and not _is_within(signs.crash_episodes, EPISODE, now):
        signs = replace(signs, crash_episodes=_begin_episode(signs.crash_episodes, now))
    return _add_requests(signs, reading.requests, usual, now)


def _add_requests(signs: Signs, added: Tally, usual: Tally, now: float) -> Signs:
    if _is_within(signs.error_episodes, EPISODE, now):
        return replace(signs, requests=signs.requests + added)
    latest = signs.latest + added
    requests = signs.requests + added if _is_within(signs.error_episodes, REMEMBERED, now) else latest
    if added.failed and compare_requests(latest, usual).verdict is Verdict.BAD:
        episodes = _begin_episode(signs.error_episodes, now)
        return replace(signs, error_episodes=episodes, latest=Tally(), requests=requests)
    # Good minutes must not dilute the errors that follow them.
    return replace(signs, latest=latest if latest.requests < ASSUMED.requests else Tally(), requests=requests)


def _is_within(episodes: tuple[float, ...], seconds: float, now: float) -> bool:
    return bool(episodes) and now < episodes[-1] + seconds


def _begin_episode(episodes: tuple[float, ...], now: float) -> tuple[float, ...]:
    return (*(began for began in episodes if now < began + REMEMBERED), now)


def compare_requests(requests: Tally, usual: Tally) -> Judgement:
    """Judge some requests of the new version as its answer check would."""
    return judge_traffic(AnswerFindings(new=requests, before=usual))


def find_harm(signs: Signs, usual: Tally) -> tuple[Harm, float] | None:
    """Return the harm that the signs prove, and when it began."""
    if signs.killed_at is not None:
        return Harm.MEMORY, signs.killed_at
    if len(signs.crash_episodes) >= EPISODES:
        return Harm.CRASHES, signs.crash_episodes[0]
    # Three hiccups of a busy site are three episodes, but few of its requests.
    if len(signs.error_episodes) >= EPISODES and compare_requests(signs.requests, usual).verdict is Verdict.BAD:
        return Harm.ERRORS, signs.error_episodes[0]
    return None


def is_watched(signs: Signs, seconds: float, now: float) -> bool:
    """Return whether a watch of this length goes on. Trouble that begins near its end is followed to its verdict."""
    is_open = any(_is_within(it, EPISODE + RECOVERY, now) for it in (signs.crash_episodes, signs.error_episodes))
    return now < seconds + (EPISODES * EPISODE if is_open else 0)
