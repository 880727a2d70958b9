"""Updates each service once its dependencies allow it, and watches all until they are ready."""

from __future__ import annotations

import time
from collections.abc import Callable

from ...api.answers import Json
from ...api.client import Client
from ...api.errors import ClientError
from ...resources.patch import read
from .. import progress
from ..changes import BackUp, BuildImage, DeclareService, Plan, Remove
from ..checks.variables import masked
from ..desired import STARTED, Options
from ..progress import FAILED, READY, UP, WAITING, Status, Watch
from ..state import State, of_stack
from .applying import Applier
from .reports import addresses_of, failure_of

POLL = 0.15  # seconds


def awaited(short: str, needs: dict[str, dict[str, str]], statuses: dict[str, Status]) -> list[str]:
    """The direct and indirect dependencies that hold a service back. `needs` is in the order of the starts."""
    reached, unmet = {short}, set()
    for name in reversed(needs):
        for other, condition in needs[name].items() if name in reached else ():
            reached.add(other)
            if statuses[other].state not in (UP, READY) and not (condition == STARTED and statuses[other].started):
                unmet.add(other)
    return [name for name in needs if name in unmet]


class Rollout:
    """`statuses` and `services` are the latest, by the names in the file."""

    def __init__(self, client: Client, state: State, plan: Plan) -> None:
        self._client, self._state, self._plan = client, state, plan
        self._due = plan.services
        self._earlier = progress.ended_ids(state.tasks)
        self._settled: frozenset[str] = frozenset()
        self._watches: dict[str, Watch] = {}
        self._templates = {it: read(state.spec(it), "TaskTemplate") for it in plan.needs if it not in self._due}
        self._backup_seconds = 0.0  # they do not count for the timeout
        self.statuses = dict.fromkeys(plan.needs, Status(WAITING, ""))
        self.services: dict[str, Json] = {}
        self.addresses: list[Json] = []

    def run(self, applier: Applier, options: Options, show: Callable[[dict[str, Status]], None]) -> None:
        """Apply the plan: objects, then services, then removals. Raises ClientError, with the failing task's log and
        the version that each service has now."""
        for change in self._plan.changes:
            if not isinstance(change, BuildImage | BackUp | DeclareService | Remove):
                applier.apply(change)
        applier.adopt(self._plan.adoptions if self._plan.changes else {})
        if self.statuses:
            self._roll(applier, options, show)
        for change in self._plan.changes:
            if isinstance(change, Remove):
                applier.apply(change)

    def _roll(self, applier: Applier, options: Options, show: Callable[[dict[str, Status]], None]) -> None:
        deadline = time.monotonic() + options.timeout
        try:
            self._settled = self._find_settled(applier)
            while True:
                self._advance(applier, show)
                self._observe()
                show(dict(self.statuses))
                unready = [short for short, status in self.statuses.items() if status.state != READY]
                if not unready or (len(self._watches) == len(self.statuses) and not options.wait):
                    return
                if failed := [short for short in unready if self.statuses[short].state == FAILED]:
                    raise self._failure(failed[0], "")
                if time.monotonic() > deadline + self._backup_seconds:
                    raise self._failure(unready[0], f"not ready after {options.timeout} s; ")
                if not any(self._may_begin(short) for short in self._due if short not in self._watches):
                    time.sleep(POLL)
        except ClientError as error:
            raise ClientError("\n".join([str(error), *self._versions()])) from None

    def _advance(self, applier: Applier, show: Callable[[dict[str, Status]], None]) -> None:
        for short in (it for it in self._plan.needs if it not in self._watches):
            if short in self._due:
                if others := awaited(short, self._plan.needs, self.statuses):
                    self.statuses[short] = Status(WAITING, f"waiting for {', '.join(others)}")
                    continue
                self._back_up_before(short, applier, show)
                for change in self._plan.changes:
                    if isinstance(change, Remove) and short in change.successors:
                        applier.apply(change)
                applier.apply(self._due[short])
            self._watches[short] = Watch(short in self._due, self._earlier, self._settled)

    def _find_settled(self, applier: Applier) -> frozenset[str]:
        """The cluster's time costs a request, and matters only if an unchanged server has an exit in its history."""
        unchanged = filter(None, (self._state.service(it) for it in self._plan.needs if it not in self._due))
        if any(progress.has_exited(self._state.tasks_of(it)) for it in unchanged if not progress.runs_once(it)):
            return progress.settled_ids(self._state.tasks, applier.began())
        return frozenset()

    def _may_begin(self, short: str) -> bool:
        return not awaited(short, self._plan.needs, self.statuses)

    def _back_up_before(self, short: str, applier: Applier, show: Callable[[dict[str, Status]], None]) -> None:
        def tell(text: str) -> None:
            self.statuses[short] = Status(WAITING, text)
            show(dict(self.statuses))

        for change in self._plan.changes:
            if isinstance(change, BackUp) and short in change.before:
                began = time.monotonic()
                applier.back_up(change, tell)
                self._backup_seconds += time.monotonic() - began

    def _observe(self) -> None:
        listed = self._client.get("/services", filters=of_stack(self._state.stack), status=True)
        found = {service["Spec"]["Name"]: service for service in listed}
        if gone := [name for name in map(self._state.full, self._watches) if name not in found]:
            raise ClientError(f"service {gone[0]} was removed during the deployment")
        self.services = {short: found[self._state.full(short)] for short in self._watches}
        filters = {"service": {it["ID"]: True for it in self.services.values()}, "_up-to-date": {"true": True}}
        tasks, nodes = self._client.get("/tasks", filters=filters), self._client.get("/nodes")
        for short, service in self.services.items():
            template, own = service["Spec"]["TaskTemplate"], [it for it in tasks if it["ServiceID"] == service["ID"]]
            if self._templates.setdefault(short, template) != template:
                if not progress.is_rolled_back(service):
                    raise ClientError(f"another client changed service {service['Spec']['Name']} during the deployment")
                self._watches[short].changed = True  # the update of an interrupted run has failed
            self.statuses[short] = self._watches[short].status(service, own, nodes, time.monotonic())
        self.addresses = addresses_of(list(self.services.values()), tasks, nodes)

    def _failure(self, short: str, cause: str) -> ClientError:
        lines = [f"service {self._state.full(short)}: {cause}{self.statuses[short].text}"]
        quoted = failure_of(self._client, self.services[short], self._earlier) if short in self.services else []
        return ClientError("\n".join([*lines, *(masked(line, self._plan.confidential) for line in quoted)]))

    def _versions(self) -> list[str]:
        groups: dict[str, list[str]] = {}
        for short, change in self._due.items():
            if short not in self._watches:
                title = "left as they were" if change.current else "not created"
            elif progress.is_rolled_back(self.services.get(short, {})):
                title = "rolled back to the old version"
            else:
                title = "new version" if self.statuses[short].state in (UP, READY) else "new version, but not ready"
            groups.setdefault(title, []).append(change.name)
        return [f"{title}: {', '.join(names)}" for title, names in groups.items()]
