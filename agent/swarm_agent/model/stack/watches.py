"""What a release stores during its watch, so that a new leader continues it (manager/releases/watching.py).

Times are seconds since the watch began, by the release's stopwatch.
"""

from __future__ import annotations

from swarm_agent.model.base import Object
from swarm_agent.model.routing.answer_checks import Tally


class Signs(Object, frozen=True):
    """What speaks against one service's version."""

    killed_at: float | None = None  # when a task first ran into its own memory limit
    crash_episodes: tuple[float, ...] = ()  # when each has begun
    error_episodes: tuple[float, ...] = ()
    latest: Tally = Tally()  # the requests that may begin the next error episode
    requests: Tally = Tally()  # since the first error episode
    calm_at: float = 0.0  # until then, a disturbance excuses everything


class WatchedService(Object, frozen=True):
    """A watched service. `crashes` and `kills` are the totals of its `EndRecord`s at the last look."""

    service_id: str = ""
    seconds: float = 0.0
    is_changed: bool = False  # the release has replaced its tasks, so their crashes count
    usual: Tally | None = None  # the old version's requests; None if the routers do not count the new one's
    crashes: int = 0
    kills: int = 0
    signs: Signs = Signs()


class ReleaseWatch(Object, frozen=True):
    """The suspects, and the stack as the release has left it."""

    suspects: list[WatchedService] = []
    versions: dict[str, int] = {}  # of each service's spec, by id
    running: dict[str, int] = {}  # the tasks of each service that is no job, by id
    absent_hosts: list[str] = []  # the ids of those that were down or drained
    was_failing: bool = False  # the old version, shortly before the release
