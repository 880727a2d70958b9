"""Shows the store as the API would. So the leader plans and judges with the same functions as a client. Pure."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import msgspec

from swarm_agent.access.reads import KeyReader
from swarm_agent.manager import history
from swarm_agent.manager.orchestrator.task_counts import count_tasks
from swarm_agent.manager.orchestrator.tasks import is_dirty
from swarm_agent.manager.volumes import listing
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.base import encode
from swarm_agent.model.objects import Config, Network, Node, Secret, Service, Stored, Task
from swarm_agent.model.stack.deployments import KeptService
from swarm_agent.model.stack.releases import Release
from swarm_agent.store.view import Reader
from swarm_client.api import schema
from swarm_client.deploy.state import State
from swarm_client.resources.origins import parse_entry


def to_json(value: object) -> Any:
    return msgspec.json.decode(encode(value))


class Sight:
    """Converts the objects of one look, and reuses those of the look before that have not changed."""

    def __init__(self, view: Reader, earlier: Sight | None = None) -> None:
        self._view = view
        self._earlier: dict[str, tuple[Stored, Any]] = earlier._converted if earlier else {}
        self._converted: dict[str, tuple[Stored, Any]] = {}
        self.nodes: list[schema.Node] = [{"ID": it.id, "Status": {"State": it.status.state}} for it in view.all(Node)]

    def _convert(self, obj: Stored) -> Any:
        known = self._converted.get(obj.id) or self._earlier.get(obj.id)
        self._converted[obj.id] = known if known and known[0] is obj else (obj, to_json(obj))
        return self._converted[obj.id][1]

    def show_service(self, service: Service) -> schema.Service:
        counts = count_tasks(service, self._view.find(Task, service_id=service.id))
        shown: schema.Service = self._convert(service)
        return {**shown, "ServiceStatus": to_json(counts)}

    def list_tasks(self, service: Service, *, up_to_date: bool = False) -> list[schema.Task]:
        tasks = self._view.find(Task, service_id=service.id)
        if up_to_date:
            tasks = [task for task in tasks if not is_dirty(service, task, self._view.get(Node, task.node_id))]
        return list(map(self._convert, tasks))


def read_kept_services(view: Reader, owner_id: str) -> dict[str, schema.KeptService]:
    """Return the services of a kept deployment, or those from before a release, by name."""
    kept = view.find(KeptService, deployment_id=owner_id)
    return {it.spec.name: to_json(history.mark_equal_blobs(view, it)) for it in kept}


def read_state(whole: Reader, release: Release) -> State:
    """Return what a return depends on, as far as the store has it and the submitter may see it."""
    view = whole if release.grant is None else KeyReader(release.grant, whole)
    own = history.services_of(view, release.stack)
    entries = [parse_entry(to_json(entry)) for entry in history.of_stack(view, release.stack)]
    state = State(
        release.stack,
        labels=view.cluster_labels(),
        all_services=list(map(to_json, view.all(Service))),
        tasks=[to_json(task) for service in own for task in view.find(Task, service_id=service.id)],
        networks={
            it.spec.name: {"Name": it.spec.name, "Id": it.id, "Labels": it.spec.labels} for it in view.all(Network)
        },
        blobs={"secret": _read_blobs(view.all(Secret)), "config": _read_blobs(view.all(Config))},
        volumes=[_add_passwords(view, to_json(it)) for it in listing.listing(view)],
        history=entries,
    )
    kept = [entry for entry in entries if entry.kept]
    former = read_kept_services(whole, kept[-1].id) if kept else {}
    return replace(state, departed={name: former[name] for name in sorted(former.keys() - state.services.keys())})


def _read_blobs(blobs: list[Secret] | list[Config]) -> dict[str, Any]:
    return {it.spec.name: {"ID": it.id, "Spec": {"Name": it.spec.name, "Labels": it.spec.labels}} for it in blobs}


def _add_passwords(view: Reader, volume: schema.VolumeInfo) -> schema.VolumeInfo:
    return {**volume, "BackupPasswords": (view.get(BackupState, volume["ID"]) or BackupState()).passwords}
