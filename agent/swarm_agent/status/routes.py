"""The routes on the web page, and those that need attention."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from swarm_agent.manager.routes.status import RouteFacts
from swarm_agent.model.objects import Cluster, Node, Service
from swarm_agent.model.routing.certificates import Certificate, Issuers
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.routing.route_api import RouteStatus
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.store.view import Change, Reader
from swarm_client.rules.words import format_count

from .rows import GroupedRows
from .schema import Problem, RouteRow

_SHARED = (Cluster, Node, Certificate, Issuers, RouterState, Maintenance)  # they can change any service's routes
_ISSUERS = {"acme": "ACME", "local": "local CA", "secret": "own"}
_TEXTS = {"bad": "the route does not work", "warning": "the route needs attention"}


class RouteRows(GroupedRows[RouteRow]):
    """All routes, grouped by service."""

    def refresh(
        self, view: Reader, changes: Sequence[Change], service_ids: Iterable[str], now: int
    ) -> dict[str, RouteRow | None]:
        """Recompute the routes that the changes can affect, and return the rows that changed."""
        if self.is_due(now) or any(change.kind in _SHARED for change in changes):
            service_ids = [*self.groups, *(service.id for service in view.all(Service))]
        facts = RouteFacts(view, now)
        changed: dict[str, RouteRow | None] = {}
        for id_ in dict.fromkeys(service_ids):
            service = view.get(Service, id_)
            changed |= self.put(id_, map(row_of, facts.of_service(service) if service is not None else ()))
        return changed

    def troubled(self) -> list[RouteRow]:
        """The routes that do not work or need attention."""
        return [row for group in self.groups.values() for row in group.values() if row.state in _TEXTS]

    def problems(self) -> list[Problem]:
        """One problem for each reason, because a failing router affects all routes."""
        alike: dict[tuple[str, str], list[RouteRow]] = {}
        for row in self.troubled():
            alike.setdefault((row.state, row.reason), []).append(row)
        return [_problem(rows) for rows in alike.values()]

    def single_problems(self) -> Iterator[Problem]:
        """One for each route. Its certificate has another, so that a warning that a user accepts does not hide it."""
        for row in self.troubled():
            yield replace(_problem([row]), id=row.id)
            if row.certificate_due:
                yield replace(_problem([row]), id=f"{row.id} certificate")


def row_of(route: RouteStatus) -> RouteRow:
    """The route as the page shows it."""
    name = route.host + route.path
    return RouteRow(
        id=f"{route.service_id}/{name}",
        name=name,
        url="" if route.host.startswith("*") else f"https://{name}",
        service=route.service_id,
        state={"failing": "bad", "pending": "busy"}.get(route.state, "warning" if route.warnings else "ok"),
        reason="; ".join((*route.problems, *route.warnings)),
        issuer=_ISSUERS.get(route.certificate.source, route.certificate.source),
        expires=route.certificate.not_after,
        certificate_due=route.certificate_due,
    )


def _problem(rows: Sequence[RouteRow]) -> Problem:
    first = min(rows, key=lambda row: row.name)
    others = f" (and {format_count(len(rows) - 1, 'other route')})" if len(rows) > 1 else ""
    text = _TEXTS[first.state] + others
    return Problem(
        kind="route", id=first.service, name=first.name, text=text, reason=first.reason, severity=first.state
    )
