"""What the leader and the routers tell each other about the *answer check* of a new version.

The leader names the tasks to probe, and those that must get no visitors. Routers report only what they have seen, as
numbers. The leader decides (manager/orchestrator/answer_checks.py).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

import msgspec

from swarm_agent.model import levels
from swarm_agent.model.base import Object
from swarm_agent.model.message import SessionMessage
from swarm_agent.model.objects import AnswerCheck, Service
from swarm_agent.model.service.extensions import ANSWER_CHECK, answer_check, follows_compose
from swarm_agent.model.specs import ServiceSpec

from .route_messages import TaskListener
from .routes import HOST, routing

NO_ANSWER = 0
"""The status of a probe that got no connection, no valid answer, or none in time."""
IN_A_ROW = 3
"""Failed probes in a row after which a version counts as failing."""
PROBE_TIMEOUT = 10  # seconds

Count = Annotated[int, msgspec.Meta(ge=0, le=2**48)]


class TaskProbe(Object, frozen=True):
    """A GET request straight to a task. `path` is what the task receives, and `prefix` what its route strips."""

    listener: TaskListener
    host: str
    path: str
    prefix: str = ""
    named: bool = False  # the user has chosen the path


class AnswerCheckOrder(Object, frozen=True):
    """The order to probe the `new` tasks of a service. With `counts`, the router also counts the visitors' requests,
    and repeats the probes that have passed."""

    id: str
    service_id: str
    probes: tuple[TaskProbe, ...] = ()
    new: tuple[str, ...] = ()
    old: tuple[str, ...] = ()
    counts: bool = False


class ProbeReply(Object, frozen=True):
    """The last answer to the probe with this index. A task has failed it `failures` times in a row, for `seconds`."""

    probe: Count
    status: Annotated[int, msgspec.Meta(ge=0, le=999)]
    failures: Count = 0
    seconds: Count = 0
    port: Count = 0
    has_passed: bool = False  # now or earlier


class Tally(Object, frozen=True):
    """Visitors' requests, and how many of them got status 5xx or no valid answer."""

    requests: Count = 0
    failed: Count = 0

    def __add__(self, other: Tally) -> Tally:
        return Tally(self.requests + other.requests, self.failed + other.failed)

    def __sub__(self, other: Tally) -> Tally:
        return Tally(max(self.requests - other.requests, 0), max(self.failed - other.failed, 0))

    @property
    def share(self) -> float:
        return self.failed / self.requests if self.requests else 0.0


class Silence(Object, frozen=True):
    """The requests that tasks were `sent`. Some are `unanswered`, and the clients of some of those have left."""

    sent: Count = 0
    unanswered: Count = 0
    abandoned: Count = 0

    def __add__(self, other: Silence) -> Silence:
        return Silence(self.sent + other.sent, self.unanswered + other.unanswered, self.abandoned + other.abandoned)


class AnswerFindings(Object, frozen=True):
    """What routers have seen in one check."""

    replies: dict[str, list[ProbeReply]] = {}  # of the new tasks, by id
    old_replies: list[ProbeReply] = []
    new: Tally = Tally()
    old: Tally = Tally()  # during the check
    before: Tally = Tally()  # the old tasks' recent past
    excused: Count = 0  # failures of `new` on paths that are not known to have worked
    burst: Tally = Tally()  # the worst few seconds of `new`, without the excused failures
    new_silence: Silence = Silence()
    old_silence: Silence = Silence()  # at the check's start


class AnswerCheckOrders(SessionMessage, frozen=True, tag="trials"):
    """To a router: all checks, and the ids of the tasks that must get no visitors."""

    answer_checks: tuple[AnswerCheckOrder, ...] = msgspec.field(default=(), name="trials")
    standby: tuple[str, ...] = ()

    @property
    def needs(self) -> int:
        return levels.V0_8


class AnswerReport(SessionMessage, frozen=True, tag="trial-report"):
    """From a router: its findings by `AnswerCheckOrder.id`."""

    findings: dict[str, AnswerFindings] = {}

    @property
    def needs(self) -> int:
        return levels.V0_8


def is_failure(status: int) -> bool:
    """Return whether a probe's status is a failure. With 501, a server that works says that it has no GET."""
    return status == NO_ANSWER or (status >= 500 and status != 501)


def checks_answers(labels: Mapping[str, str]) -> bool:
    """Return whether a service's labels ask for probes and for the comparison of failed requests."""
    return answer_check(labels) != "off"


def check_label(spec: ServiceSpec) -> None:
    """Raise ValueError if the label asks for a check that cannot take place."""
    if ANSWER_CHECK not in spec.labels or not checks_answers(spec.labels):
        return
    if HOST not in spec.labels:
        raise ValueError(f"label {ANSWER_CHECK} has no effect without {HOST}")
    if answer_check(spec.labels) != "on" and routing(spec.labels) and not list_probes(Service(spec=spec)):
        raise ValueError(
            f"label {ANSWER_CHECK} names a path, but no route reaches the tasks by HTTP/1; write on or off"
        )


def asks_to_switch_at_once(spec: ServiceSpec) -> bool:
    """Return whether an update starts all new tasks before it stops an old one."""
    config = spec.update_config
    return config is not None and not config.parallelism and config.order == "start-first"


def begin_check(spec: ServiceSpec, now: str, *, never_worked: bool = False) -> AnswerCheck | None:
    """Return the first state of a check of this spec; None if the spec asks for no check."""
    wanted, at_once = routing(spec.labels), asks_to_switch_at_once(spec)
    if wanted is None or not wanted.listeners:
        return None
    is_asked_for = checks_answers(spec.labels) or (at_once and follows_compose(spec.labels))
    return AnswerCheck(started_at=now, at_once=at_once, never_worked=never_worked) if is_asked_for else None


def check_id(service: Service) -> str:
    """Return the id of the service's latest check."""
    return f"{service.id}@{service.answer_check.started_at if service.answer_check else ''}"


def list_probes(service: Service) -> tuple[TaskProbe, ...]:
    """Return one probe for each routed port and path, or only one for the path that the label names.

    A gRPC server has no GET. An application behind a forward auth may fail without a user's name.
    """
    labels = service.spec.labels
    wanted, choice = routing(labels), answer_check(labels)
    if wanted is None or choice == "off":
        return ()
    routes = [route for route in wanted.routes if route.rules.needs_tasks and route.protocol != "h2c"]
    if choice == "on":
        open_routes = [route for route in routes if route.rules.forward_auth is None]
        paths = [(route, route.task_prefix or "/") for route in open_routes]
    else:
        paths = [(route, choice) for route in routes[:1]]
    probes: dict[tuple[str, str], TaskProbe] = {}
    for route, path in paths:
        listener = TaskListener(service.id, service.spec.name, route.listener, route.port, route.protocol)
        host = min(route.hosts, key=lambda name: name.startswith("*")).replace("*", "www")
        probes.setdefault(
            (route.listener, path), TaskProbe(listener, host, path, route.stripped_prefix, choice != "on")
        )
    return tuple(probes.values())
