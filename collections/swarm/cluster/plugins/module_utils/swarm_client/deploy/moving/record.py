"""What the cluster remembers of an unfinished move, so that any client can continue it. It has no variables.

The record is a config, like the stack's lock. A config's content is fixed, so each version gets a higher number.
"""

from __future__ import annotations

import base64
import json
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from ...api.answers import Json
from ...api.client import Client, by_name
from ...api.failover import write_once
from ...api.objects import Blob, list_blobs
from ...api.parts import labels_of
from ...rules.locks import name_lock
from .project import Project

_NETWORK_FIELDS = ("Name", "Driver", "EnableIPv6", "IPAM", "Internal", "Attachable", "Options", "Labels")
_ENDPOINT_FIELDS = ("Aliases", "Links", "IPAMConfig", "DriverOpts")


@dataclass(frozen=True)
class Record:
    """`is_copied` says which side has the current data: the originals before it is set, and the volumes afterwards."""

    node: str
    is_copied: bool = False
    containers: dict[str, Json] = field(default_factory=dict)  # by id: how to run it as before
    networks: dict[str, Json] = field(default_factory=dict)  # by name: how to create it again
    disposable: list[str] = field(default_factory=list)  # the move's own volumes that have nothing but a copy
    adopted: list[str] = field(default_factory=list)  # Compose's volumes that the move makes managed
    answers: list[list[Any]] = field(default_factory=list)  # each `Question` with its result under Compose

    def list_restarted(self, project: Project) -> list[str]:
        """Return the containers that have started since they were noted."""
        noted = {container_id: it["started_at"] for container_id, it in self.containers.items()}
        return [it.name for it in project.containers if it.started_at not in ("", noted.get(it.id))]

    def note_project(self, project: Project) -> Record:
        """Return the record with the project as it is now, but without the changes of an earlier attempt."""
        containers = {}
        for container in project.containers:
            earlier = self.containers.get(container.id, {})
            endpoints = {name: _select(it, _ENDPOINT_FIELDS) for name, it in container.endpoints.items()}
            containers[container.id] = {
                "restart": earlier.get("restart") or container.inspected["HostConfig"]["RestartPolicy"],
                "ran": earlier.get("ran") or container.runs,
                "endpoints": earlier.get("endpoints") or endpoints,
                "started_at": container.started_at,
            }
        unshared = [it for it in project.networks if not project.list_guests(it["Name"])]
        networks = {it["Name"]: _select(it, _NETWORK_FIELDS) for it in unshared}
        return replace(self, containers=containers, networks=self.networks | networks)


def _select(answer: Json, fields: tuple[str, ...]) -> Json:
    return {name: answer[name] for name in fields if answer.get(name)}


class RecordStore:
    """One stack's record. The methods raise ClientError."""

    def __init__(self, client: Client, stack: str) -> None:
        self._client = client
        self._prefix = f"{name_lock(stack).rpartition('.')[0]}.move-"

    def _list_versions(self) -> dict[int, Blob]:
        """Return the configs by number. Those of a stack or an access key have labels, and are no records."""
        listed = list_blobs(self._client, "config", filters=by_name(self._prefix))
        suffixes = {it["Spec"]["Name"].removeprefix(self._prefix): it for it in listed if not labels_of(it)}
        return {int(suffix): config for suffix, config in suffixes.items() if suffix.isdecimal()}

    def read(self) -> Record | None:
        """Return the record, if a move is unfinished."""
        versions = self._list_versions()
        return Record(**json.loads(base64.b64decode(versions[max(versions)]["Spec"]["Data"]))) if versions else None

    def write(self, record: Record) -> None:
        """Store a new version."""
        name = f"{self._prefix}{max(self._list_versions(), default=0) + 1}"
        body = {"Name": name, "Data": base64.b64encode(json.dumps(asdict(record)).encode()).decode()}
        write_once(lambda: self._client.post("/configs/create", body), lambda: self._client.find(f"/configs/{name}"))

    def delete(self) -> None:
        """Delete all versions. The newest goes last, so that an older one never counts again."""
        for _number, config in sorted(self._list_versions().items()):
            self._client.delete(f"/configs/{config['ID']}")
