"""Continues a deployment after a failover. The cluster has its writes, but its new images may have been only on the
lost manager."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from typing import TypeVar

from ...api.client import Client
from ...api.errors import ClientError
from ...api.objects import list_nodes
from ...api.parts import node_state_of, template_of, update_state_of
from ...api.polling import PATIENCE, poll_until
from ...api.schema import Node, Service, Task
from ...resources.stack import PAUSED
from .. import progress
from ..changes import DeclareService
from ..image.images import Builder, BuiltImages

Result = TypeVar("Result")


class Takeover:
    """Repeats steps and restores images after a failover. The methods raise ClientError."""

    def __init__(self, client: Client, images: BuiltImages) -> None:
        self._client, self._images = client, images
        self._handled = client.count_failovers()

    def is_due(self) -> bool:
        """Return whether there has been a failover that the deployment has not yet handled."""
        return self._client.count_failovers() != self._handled

    def repeat_step(self, step: Callable[[], Result], prepare: Callable[[], object]) -> Result:
        """Run a step that changes no service, until one manager has seen all of it. `prepare` follows each failover."""
        while True:
            try:
                if self.is_due():
                    self._await_host_states()
                    prepare()
                result = step()
            except ClientError:
                if not self.is_due():
                    raise
            else:
                if not self.is_due():
                    return result

    def restore_images(self, find_builder: Callable[[], Builder]) -> dict[str, str]:
        """Build or send the images that no host has any more. Return the new id for each lost one."""
        before, lost = dict(self._images.found), set[str]()
        self.repeat_step(lambda: self._images.build(find_builder()), lambda: lost.update(self._images.forget_lost()))
        pairs = [(before[digest], self._images.found[digest]) for digest in lost]
        if any(old.get("Architecture") not in (None, new.get("Architecture")) for old, new in pairs):
            raise ClientError(
                "an image was lost with its manager, and the next manager has another platform; deploy again"
            )
        return {old["Id"]: new["Id"] for old, new in pairs}

    def _await_host_states(self) -> None:
        """Wait until the leader knows which hosts are up. Until then, the tasks and images of a lost host count."""
        self._handled = self._client.count_failovers()
        poll_until(lambda: list_nodes(self._client), lambda nodes: not any(map(_is_in_doubt, nodes)), PATIENCE, 0.5)


def _is_in_doubt(node: Node) -> bool:
    state, reachability = node_state_of(node), node.get("ManagerStatus", {}).get("Reachability")
    return state == "unknown" or (state == "ready" and reachability == "unreachable")


def swap_images(change: DeclareService, ids: dict[str, str]) -> DeclareService:
    """Return the change with the new ids in the place of the lost images."""
    text = json.dumps(change.spec)
    for old, new in ids.items():
        text = text.replace(f"@{old}", f"@{new}")
    return replace(change, spec=json.loads(text))


def plan_repair(
    sent: DeclareService, ids: dict[str, str], service: Service, tasks: list[Task]
) -> DeclareService | None:
    """Return the update for a service that was given a lost image, or None if it needs none. `tasks` are those of its
    newest spec. A job that has completed does not run again."""
    ended = set(progress.list_ended_slots(service, tasks))
    if progress.may_run_once(service) and ended == {"complete"}:
        return None
    repair = replace(swap_images(sent, ids), current=service)
    if repair.spec != sent.spec or progress.is_rolled_back(service):
        return repair
    if ended or update_state_of(service) in PAUSED:  # the same image is back, but too late
        repair.spec["TaskTemplate"]["ForceUpdate"] = (template_of(sent.spec).get("ForceUpdate") or 0) + 1
        return repair
    return None
