"""Messages for `swarmctl explain` (GET /swarm-agent/v1/explain/TERM) and rebalancing. Texts are for display."""

from __future__ import annotations

from swarm_agent.model.base import Object, always

from .ends import TimelineEntry


class NodeVerdict(Object, frozen=True):
    """Whether a node could take one more task, with every reason why it cannot."""

    node_id: str = ""
    hostname: str = ""
    objections: list[str] = always(list)


class HistoryStep(Object, frozen=True):
    """One task in the history of its slot, and why it was created."""

    task_id: str = ""
    service_id: str = ""
    name: str = ""
    node_id: str = ""
    hostname: str = ""
    created_at: str = ""
    desired_state: str = ""
    state: str = ""
    since: str = ""
    cause: str = ""
    why: str = ""


class Explanation(Object, frozen=True):
    """The explanation of one object. `facts`: sentences, most important first. `nodes`: set for a task that waits for a
    node. `story`: newest first. `timeline`: of a service or a task, oldest first."""

    kind: str = ""
    id: str = ""
    name: str = ""
    facts: list[str] = always(list)
    nodes: list[NodeVerdict] = always(list)
    story: list[HistoryStep] = always(list)
    stack: str = ""
    timeline: list[TimelineEntry] = always(list)


class RebalanceRequest(Object, frozen=True):
    """POST /swarm-agent/v1/rebalance. `service`: id or name, empty for all that may be moved."""

    service: str = ""
    dry_run: bool = False


class PlannedMove(Object, frozen=True):
    """One move of the rebalance plan. `source` and `target` are hostnames."""

    service: str = ""
    task_id: str = ""
    slot: int = always(int)
    source: str = ""
    target: str = ""
    reason: str = ""


class LeftAlone(Object, frozen=True):
    service: str = ""
    reason: str = ""


class RebalanceAnswer(Object, frozen=True):
    """The planned moves, and the services that are skipped. A service's tasks move one at a time."""

    moves: list[PlannedMove] = always(list)
    left_alone: list[LeftAlone] = always(list)
