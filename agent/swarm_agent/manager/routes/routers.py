"""Stores what routers report, so that every manager can show it."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Sequence

from msgspec.structs import replace

from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.network.addresses import is_ipv4
from swarm_agent.model.objects import Node, Service
from swarm_agent.model.routing.certificates import Issuers
from swarm_agent.model.routing.route_messages import RouterNews, RouterReport
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.routing.routes import is_router
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.words import to_one_line

MAX_PROBLEMS = 200  # of one router
MAX_TEXT = 400  # characters
PAUSE = 0.2  # seconds between writes, so that no router floods the raft log


def bounded(view: Reader, report: RouterReport) -> RouterReport:
    """What the managers keep of a report."""
    known = ((key[:100], text) for key, text in report.problems.items() if view.get(Service, key.partition(".")[0]))
    return RouterReport(
        digest=to_one_line(report.digest, 64),
        error=to_one_line(report.error, MAX_TEXT),
        version=to_one_line(report.version, 64),
        problems={id_: to_one_line(text, MAX_TEXT) for id_, text in itertools.islice(known, MAX_PROBLEMS)},
        floating=report.floating if report.floating is not None and is_ipv4(report.floating.address) else None,
    )


class RouterStates(SingleLoop):
    """Runs on the leader. A router without a session keeps its last report."""

    NAME = "router-states"
    KINDS = (Node, Issuers)

    def __init__(self, store: Store, reports: HostReports) -> None:
        super().__init__(store)
        self._reports = reports
        reports.listen(RouterNews, lambda _: self.wake())

    async def reconcile(self) -> None:
        view = self._store.view()
        if view.get(Issuers, Issuers.ID) is None:  # there never was a router
            return
        ids = {*self._reports.latest(RouterNews), *(state.id for state in view.all(RouterState))}
        if outdated := [id_ for id_ in sorted(ids) if self._wanted(view, id_) != view.get(RouterState, id_)]:
            await self._store.update_in_parts(outdated, self._write)
            await asyncio.sleep(PAUSE)

    def _wanted(self, view: Reader, node_id: str) -> RouterState | None:
        node, state = view.get(Node, node_id), view.get(RouterState, node_id)
        if node is None or not is_router(node):
            return None
        news = self._reports.latest(RouterNews).get(node_id)
        return state if news is None else replace(state or RouterState(id=node_id), report=bounded(view, news.report))

    def _write(self, tx: Tx, node_ids: Sequence[str]) -> None:
        for node_id in node_ids:
            old, new = tx.get(RouterState, node_id), self._wanted(tx, node_id)
            if new is None and old is not None:
                tx.delete(RouterState, node_id)
            elif new is not None and new != old:
                (tx.create if old is None else tx.update)(new)
