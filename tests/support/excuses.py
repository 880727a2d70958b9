"""Which requests a fault may fail, and for how long.

An excuse ends when the product has recovered, or else at the limit of its kind. The limits are several times the usual
outage, so that a slow machine passes. `make bench NAME=outage` measures the real figures.
"""

from dataclasses import dataclass

from tests.support.records import NO_ANSWER, NO_DATABASE

LIMITS = {"drain": 90, "cut_link": 90, "cut_host": 120, "kill": 150, "kill_during_drain": 180, "engine": 180}
"""Seconds after the start of a fault in which requests may fail. Other faults may fail none."""

NOTICE = 45  # seconds in which all routers must have given up the tasks of a lost host
GOSSIP = 5  # seconds after the leader in which the other routers learn that a host is lost
RULES_BACK = 5  # seconds in which an agent must have written its firewall rules again


@dataclass(frozen=True)
class Excuse:
    """A period in which requests may fail with this outcome at this host, where "" means any host."""

    begun: float
    ended: float
    outcome: str
    host: str = ""

    def covers(self, request):
        overlaps = request.begun <= self.ended and self.begun <= request.ended
        return overlaps and self.outcome == request.outcome and self.host in ("", request.host)


def for_move(stopped, started):
    """Requests may lack the database from the order to stop it until it runs again."""
    return [Excuse(stopped, min(started, stopped + LIMITS["drain"]), NO_DATABASE)]


def for_cut_link(pair, database, begun, recovered):
    """A request may fail only if it needs the link: from a router to a web task, or from there to the database."""
    ended = min(recovered, begun + LIMITS["cut_link"])
    excuses = [Excuse(begun, ended, NO_ANSWER, name) for name in pair]
    return [*excuses, Excuse(begun, ended, NO_DATABASE)] if database in pair else excuses


def for_hung_engine(begun, recovered, *, has_database):
    """Routers may send requests to a task that has died unseen, or that the engine's restart ends."""
    ended = min(recovered, begun + LIMITS["engine"])
    return [Excuse(begun, ended, outcome) for outcome in (NO_ANSWER, *[NO_DATABASE] * has_database)]


def for_flush(begun):
    """A task may not reach the database's VIP until the agent has written its rules again."""
    return [Excuse(begun, begun + RULES_BACK, NO_DATABASE)]


def for_ignored_host(begun, recovered):
    """The others ignore the gossip of an agent that starts over a day ahead, so its tasks are cut off from theirs."""
    ended = min(recovered, begun + LIMITS["cut_host"])
    return [Excuse(begun, ended, outcome) for outcome in (NO_ANSWER, NO_DATABASE)]


def for_lost_host(kind, name, databases, web, begun, noticed, recovered):
    """The host's own clients may fail. The others may until its tasks are given up, or if it has the database."""
    ended = min(recovered, begun + LIMITS[kind])
    excuses = [Excuse(begun, ended, NO_ANSWER, name)]
    if name in web:
        given_up = min(noticed + GOSSIP, begun + NOTICE)
        excuses += [Excuse(begun, ended, NO_DATABASE, name), Excuse(begun, given_up, NO_ANSWER)]
    return [*excuses, Excuse(begun, ended, NO_DATABASE)] if name in databases else excuses
