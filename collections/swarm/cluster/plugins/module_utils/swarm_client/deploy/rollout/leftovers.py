"""Decides how a failed deployment withdraws its tasks that have found no host. No I/O.

Such a task would start whenever room appears, for example while another stack's database restarts, and take that room.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass

from ...api.parts import image_of, labels_of, replicas_of, spec_of, update_state_of
from ...api.schema import Service, Task
from ...resources.service_values import mode_of
from ...rules.reasons import FOR_NODE, read_wait
from .. import progress
from ..changes import DeclareService
from ..data.conversions import endangers_data


class Step(enum.Enum):
    """What happens to the service. The values are the words of the report."""

    ROLL_BACK = "is being rolled back"
    SCALE = "was scaled to {replicas}"
    REMOVE = "was removed"
    LEAVE = "may take the resources of another service later"


@dataclass(frozen=True)
class Withdrawal:
    """`replicas` belongs to Step.SCALE."""

    step: Step
    replicas: int = 0


def plan_withdrawal(change: DeclareService, service: Service, tasks: list[Task]) -> Withdrawal | None:
    """Return the step that ends the unplaced tasks of a change, if it has any. `tasks` have the newest spec."""
    run = progress.list_current_run(service, tasks)
    wanted = [task for task in run if task["DesiredState"] not in ("shutdown", "remove")]
    placed = [task for task in wanted if read_wait(task) != FOR_NODE]
    if placed == wanted or progress.is_rolled_back(service) or progress.CRON_LABEL in labels_of(service):
        return None
    mode = mode_of(service["Spec"])
    if mode.endswith("-job"):  # a rollback would run the old migration again
        return Withdrawal(Step.LEAVE if placed else Step.REMOVE)
    if update_state_of(service) in ("updating", "paused"):
        may_go_back = service["Spec"].get("UpdateConfig", {}).get("FailureAction") == "rollback"
        is_retry = image_of(spec_of(change.current)) != image_of(service.get("PreviousSpec"))
        may_have_converted = endangers_data(service) and (is_retry or any(it.get("NodeID") for it in run))
        return Withdrawal(Step.ROLL_BACK if may_go_back and not may_have_converted else Step.LEAVE)
    if mode == "global":
        return Withdrawal(Step.LEAVE if placed or change.current else Step.REMOVE)
    replicas = max(len(placed), replicas_of(spec_of(change.current)) or 0)
    return Withdrawal(Step.SCALE, replicas) if replicas < len(wanted) else None


def describe_withdrawal(change: DeclareService, withdrawal: Withdrawal) -> str:
    """Return the line for the report of the failure."""
    fact = f"{change.name} {withdrawal.step.value.format(replicas=withdrawal.replicas)}"
    if withdrawal.step is Step.LEAVE:
        return f"{fact}, because a task still waits for a host; correct the service or remove it"
    return f"{fact}, so that no waiting task takes the resources of another service later"
