"""What the leader and the routers tell each other about the *answer check* of a new version.

The leader names the tasks to probe, and those that must get no visitors. Routers report what they have seen.
The leader decides (manager/orchestrator/verdicts.py).
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from typing import Annotated

import msgspec
from msgspec.structs import replace

from swarm_agent.model.base import Object
from swarm_agent.model.message import SessionMessage
from swarm_agent.model.objects import AnswerCheck, Service
from swarm_agent.model.service.extensions import ANSWER_CHECK, answer_check, follows_compose
from swarm_agent.model.specs import ServiceSpec

from .route_messages import TaskListener
from .routes import HOST, DeclaredRoute, routing

NO_ANSWER = 0
"""The status of a probe that got no connection, no valid answer, or none in time."""
IN_A_ROW = 3
"""Failed probes in a row after which a version counts as failing."""
PROBE_TIMEOUT = 10  # seconds
STARTING = (NO_ANSWER, 502, 503, 504)
"""What a server answers while its application starts."""
ENOUGH = 5
"""Probes of a first look. After a failure, it takes this many good answers, and two more for each failure."""
WINDOW = 40
"""The latest probes that count."""
ANY_TASK = ""
"""In place of a task's id: a site check probes a service's tasks in turn, as visitors reach them."""
LONGEST_PATH = 100  # characters of a redirect's target in a report

Count = Annotated[int, msgspec.Meta(ge=0, le=2**48)]


class TaskProbe(Object, frozen=True):
    """A GET request straight to a task. `path` is what the task receives, and `prefix` what its route strips."""

    listener: TaskListener
    host: str
    path: str
    prefix: str = ""
    named: bool = False  # the user has chosen the path

    @property
    def visible_path(self) -> str:
        """The path as a visitor asks for it."""
        return self.prefix if self.prefix and self.path == "/" else self.prefix + self.path

    @property
    def url(self) -> str:
        return self.host + self.visible_path


class ProbeRoute(Object, frozen=True):
    """A route that a redirect may lead to. Without a `listener` or a `redirect` of its own, the probe ends there."""

    hosts: tuple[str, ...]
    path: str
    listener: TaskListener | None = None
    prefix: str = ""
    redirect: str = ""


class Flaw(enum.StrEnum):
    """Why an answer is a failure, whatever its status."""

    LOOP = "loop"
    TRUNCATED = "truncated"


class Tally(Object, frozen=True):
    """Requests, and how many of them have failed."""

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

    def __sub__(self, other: Silence) -> Silence:
        growth = (self.sent - other.sent, self.unanswered - other.unanswered, self.abandoned - other.abandoned)
        return Silence(*(max(count, 0) for count in growth))


class ProbeReply(Object, frozen=True):
    """The last answer to the probe with this index. A task has failed it `failures` times in a row, for `seconds`."""

    probe: Count
    status: Annotated[int, msgspec.Meta(ge=0, le=999)]
    failures: Count = 0
    seconds: Count = 0
    port: Count = 0
    has_passed: bool = False  # now or earlier
    tally: Tally = Tally()  # of the latest probes, without a new version's warm-up
    overdue: bool = False  # the next answer takes unusually long
    flaw: Flaw | None = None
    led_to: Annotated[str, msgspec.Meta(max_length=LONGEST_PATH)] = ""  # the path at the end of redirects

    @property
    def is_convincing(self) -> bool:
        """Whether the last answer is good, and the good answers outweigh the failures."""
        good, failed = self.tally.requests - self.tally.failed, self.tally.failed
        return not self.failures and (not failed or good >= ENOUGH + 2 * failed)

    @property
    def is_surveyed(self) -> bool:
        """Whether an old version has shown how it answers: well, badly, or now and then."""
        if self.failures:
            return self.failures >= IN_A_ROW
        return not self.tally.failed or self.tally.requests >= ENOUGH

    @property
    def is_starting(self) -> bool:
        return self.status in STARTING and not self.has_passed


class AnswerCheckOrder(Object, frozen=True):
    """The order to probe the `new` tasks of a service. With `counts`, the router also counts the visitors' requests,
    and repeats the probes that have passed."""

    id: str
    service_id: str
    probes: tuple[TaskProbe, ...] = ()
    new: tuple[str, ...] = ()
    old: tuple[str, ...] = ()
    counts: bool = False
    old_probes: tuple[TaskProbe | None, ...] = ()  # the old version's counterpart of each probe
    routes: tuple[ProbeRoute, ...] = ()
    old_routes: tuple[ProbeRoute, ...] = ()
    of_site: bool = False  # the tasks are `old` before the deployment, and `new` after it
    baseline: tuple[ProbeReply, ...] = ()  # the replies to `old_probes`, if they were recorded earlier
    fails_at_400: bool = False  # that status fails a probe, whatever an old version has answered

    @property
    def predecessors(self) -> list[str]:
        """The ids of the other services that had these routes before, as when a service is renamed."""
        return sorted({old.listener.service_id for old in self.old_probes if old is not None} - {self.service_id})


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
    watched: Count = 0  # seconds that the counts cover since the proxy has had a new task
    counted: bool = False  # the counters have been read
    disturbed: Tally = Tally()  # of a site: all requests since its service is `disturbed`


class AnswerCheckOrders(SessionMessage, frozen=True, tag="trials"):
    """To a router: all checks, and the ids of the tasks that must get no visitors.

    `disturbed`: the tasks of each service whose stack is in the middle of a release. Their requests
    say nothing about the version that is known to work. `unfinished`: the services whose stack's last release has not
    succeeded. Once it has, the past requests are those of an earlier version."""

    answer_checks: tuple[AnswerCheckOrder, ...] = msgspec.field(default=(), name="trials")
    standby: tuple[str, ...] = ()
    disturbed: dict[str, tuple[str, ...]] = {}
    unfinished: tuple[str, ...] = ()


class AnswerReport(SessionMessage, frozen=True, tag="trial-report"):
    """From a router: its findings by `AnswerCheckOrder.id`."""

    findings: dict[str, AnswerFindings] = {}


def is_failure(status: int) -> bool:
    """Return whether a probe's status is a failure. With 501, a server that works says that it has no GET."""
    return status == NO_ANSWER or (status >= 500 and status != 501)


def is_new_refusal(probe: TaskProbe, status: int, old_probe: TaskProbe, old: ProbeReply) -> bool:
    """Return whether a 4xx status is a failure. Others may be meant: a new login, or a page that an API has dropped."""
    if not 400 <= status < 500 or not old.has_passed or status in (old.status, 429):  # probes may meet a rate limit
        return False
    if status == 400:
        return True
    if probe.named and probe.path == old_probe.path:
        return old.status < 300
    sent, sent_before = ((one.host, one.path, one.listener.port) for one in (probe, old_probe))
    return status == 404 and old.status < 400 and sent != sent_before


def is_excuse(probe: TaskProbe, status: int, old_probe: TaskProbe | None, old: ProbeReply) -> bool:
    """Return whether the old version fails the same path. No answer at all is worse than a broken page."""
    is_same_path = old_probe is not None and old_probe.visible_path == probe.visible_path
    return is_same_path and old.failures >= IN_A_ROW and (status != NO_ANSWER or old.status == NO_ANSWER)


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
        listener = _make_listener(service, route)
        host = min(route.hosts, key=lambda name: name.startswith("*")).replace("*", "www")
        probe = TaskProbe(listener, host, path, route.stripped_prefix, choice != "on")
        probes.setdefault((route.listener, path), probe)
    return tuple(probes.values())


def _make_listener(service: Service, route: DeclaredRoute) -> TaskListener:
    return TaskListener(service.id, service.spec.name, route.listener, route.port, route.protocol)


def list_probe_routes(service: Service) -> list[ProbeRoute]:
    """Return a service's routes for probes that follow redirects."""
    wanted, found = routing(service.spec.labels), []
    for route in wanted.routes if wanted else ():
        is_open = route.rules.needs_tasks and route.protocol != "h2c" and route.rules.forward_auth is None
        listener = _make_listener(service, route) if is_open else None
        found.append(ProbeRoute(route.hosts, route.path, listener, route.stripped_prefix, route.rules.redirect))
    return found


def pair_probes(probes: Sequence[TaskProbe], earlier: Sequence[TaskProbe]) -> tuple[TaskProbe | None, ...]:
    """Return the earlier probe that each probe is compared with: that of the same URL, or else one of the same listener
    that a changed label has replaced. An added route has none."""
    by_url, urls = {old.url: old for old in earlier}, {probe.url for probe in probes}
    replaced = [old for old in earlier if old.url not in urls]

    def find_replaced(probe: TaskProbe) -> TaskProbe | None:
        own = (old for old in replaced if old.listener.key == probe.listener.key)
        return min(own, key=lambda old: old.visible_path != probe.visible_path, default=None)

    return tuple(probe if probe in earlier else by_url.get(probe.url) or find_replaced(probe) for probe in probes)


def recall_old_version(service: Service) -> Service:
    """Return the service with the route settings of its old tasks."""
    spec = service.previous_spec
    if spec is None or HOST not in spec.labels:
        return service
    if not checks_answers(spec.labels):
        spec = replace(spec, labels=spec.labels | {ANSWER_CHECK: answer_check(service.spec.labels)})
    return replace(service, spec=spec)


def list_old_probes(service: Service) -> tuple[TaskProbe | None, ...]:
    """Return what the old tasks are asked for each of `list_probes`."""
    return pair_probes(list_probes(service), list_probes(recall_old_version(service)))
