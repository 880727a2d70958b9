"""The rules of the watch over simulated services: how many good releases go back, and how soon bad ones do."""

import math
import random
from dataclasses import dataclass, field

import pytest

from swarm_agent.manager.releases import watching_rules
from swarm_agent.manager.releases.watching_rules import Harm, WatchReading, add_reading, find_harm, is_watched
from swarm_agent.model.routing.answer_checks import Tally
from swarm_agent.model.stack.watches import Signs

WATCH, LOOK = 300, 2  # seconds
GOOD_RELEASES = 2000


@dataclass(frozen=True)
class Outage:
    """The cluster sees a database without its task from `seen_after` seconds on; never if it is elsewhere."""

    start: float
    seconds: float
    seen_after: float = math.inf


@dataclass
class Application:
    """In an outage and for `lag` seconds after it, `share` of the requests fail, and a task crashes after `life`."""

    rate: float  # requests a second
    usual_share: float = 0.0
    share: float = 1.0
    life: float = math.inf
    lag: float = 0.0
    outages: list[Outage] = field(default_factory=list)


def draw_count(rng, mean):
    """Draw from Poisson's distribution, or from its approximation."""
    if mean > 30:
        return max(round(rng.gauss(mean, math.sqrt(mean))), 0)
    count, rest = 0, mean - rng.expovariate(1)
    while rest > 0:
        count, rest = count + 1, rest - rng.expovariate(1)
    return count


def draw_requests(rng, mean, share):
    failed = draw_count(rng, mean * share)
    return Tally(failed + draw_count(rng, mean * (1 - share)), failed)


def run_watch(rng, app, seconds=WATCH):
    """Return the harm that the watch finds, or None, and the time of its end."""
    usual, signs, now, suffered = draw_requests(rng, 600 * app.rate, app.usual_share), Signs(), 0, 0
    while is_watched(signs, seconds, now):
        now += LOOK
        is_out = any(0 <= now - it.start < it.seconds + app.lag for it in app.outages)
        is_seen = any(it.seen_after <= now - it.start < it.seconds for it in app.outages)
        crashes, suffered = divmod(suffered + LOOK, app.life) if is_out else (0, 0)
        requests = draw_requests(rng, LOOK * app.rate, app.share if is_out else app.usual_share)
        signs = add_reading(signs, WatchReading(int(crashes), 0, requests, is_seen), usual, now)
        if found := find_harm(signs, usual):
            return found[0], now
    return None, now


def draw_good_application(rng):
    """It has one or two outages, which may follow each other at once."""
    outages = [
        Outage(rng.uniform(0, WATCH), rng.uniform(5, 45), rng.choice([0, 20, math.inf, math.inf]))
        for _outage in range(rng.choice([1, 2, 2]))
    ]
    return Application(
        rate=rng.choice([0, 0.2, 1, 5, 50, 1000]),
        usual_share=rng.choice([0, 0, 0.001, 0.01, 0.05]),
        share=rng.choice([1, 1, 0.5, 0.1]),
        life=rng.choice([math.inf, 2, 6, 20]),
        lag=rng.uniform(0, 12),
        outages=outages,
    )


def list_returned(count):
    """Return the seeds of the good releases that go back."""
    return [seed for seed in range(count) if run_watch(rng := random.Random(seed), draw_good_application(rng))[0]]


def test_no_good_release_goes_back_for_short_outages_of_its_database():
    assert list_returned(GOOD_RELEASES) == []


@pytest.mark.parametrize(("name", "value"), [("EPISODE", 0), ("EPISODE", 30), ("EPISODES", 2)])
def test_a_simpler_rule_returns_good_releases(monkeypatch, name, value):
    """Without episodes, the rule is "three crashes, or three looks with more errors"."""
    monkeypatch.setattr(watching_rules, name, value)
    assert len(list_returned(100)) >= 10


@pytest.mark.parametrize("start", [0, 120, 280])
@pytest.mark.parametrize(
    ("app", "harm", "within"),
    [
        (Application(rate=0, life=6), Harm.CRASHES, 135),
        (Application(rate=0, life=18), Harm.CRASHES, 170),
        (Application(rate=1), Harm.ERRORS, 160),
        (Application(rate=5, share=0.5, usual_share=0.01), Harm.ERRORS, 160),
        (Application(rate=50, share=0.1, usual_share=0.01), Harm.ERRORS, 150),
    ],
)
def test_lasting_harm_goes_back_within_three_minutes(app, harm, within, start):
    app.outages = [Outage(start, math.inf)]
    for seed in range(10):
        found, end = run_watch(random.Random(seed), app)
        assert found is harm and end - start <= within


def test_many_outages_that_the_cluster_sees_are_no_harm():
    app = Application(rate=5, life=2, lag=20, outages=[Outage(start, 30, seen_after=20) for start in range(0, 300, 70)])
    assert run_watch(random.Random(0), app)[0] is None


def test_hiccups_of_a_busy_site_are_no_harm_and_prolong_the_watch_by_three_minutes_at_most():
    app = Application(rate=1000, share=0.5, outages=[Outage(start, LOOK) for start in range(0, 900, 70)])
    assert run_watch(random.Random(0), app) == (None, WATCH + 180)


def test_a_long_watch_forgets_old_outages():
    app = Application(rate=5, life=2, outages=[Outage(start, 45) for start in range(0, 3600, 400)])
    assert run_watch(random.Random(0), app, seconds=3600)[0] is None
