"""Sends the changes of a plan to the cluster, one at a time."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Callable
from functools import partial
from typing import cast

from ...api.errors import ApiError, ClientError, Kind
from ...api.failover import write_once
from ...api.objects import Blob, inspect_service, list_nodes, list_tasks
from ...api.parts import container_of, hostname_of, labels_of, node_state_of, spec_of
from ...api.reading import ATTEMPTS, Access
from ...api.schema import ConfigSpec, SecretSpec, Service, ServiceSpec
from ...resources import blobs, networks, volumes
from ...resources.service import Services
from ..changes import BackUp, Change, CreateBlob, CreateNetwork, DeclareService, RelabelBlob, Remove, Revive
from ..data.backing_up import BackupMaker
from ..desired import Options
from ..progress import ENDED, WITH_REQUESTS, is_rolled_back, read_grace_seconds
from .leftovers import Step, Withdrawal
from .lock import Lock
from .lost_answers import has_taken_spec


class Applier:
    """Appends each change to `done` when the cluster has it. The methods raise ClientError."""

    def __init__(
        self,
        access: Access,
        services: Services,
        lock: Lock,
        options: Options,
        done: list[Change],
        backups: BackupMaker | None = None,
    ) -> None:
        self._access, self._client, self._services = access, access.client, services
        self._lock, self._options, self._done, self._backups = lock, options, done, backups
        self._ids: dict[tuple[str, str], str] = {}  # of new secrets and configs, by kind and name

    def has_applied(self, change: Change) -> bool:
        """Return whether this change has been carried out."""
        return any(change is other for other in self._done)

    def apply_change(self, change: Change) -> None:
        """Carry out a change, unless that has happened."""
        if self.has_applied(change):
            return
        self._lock.confirm()
        match change:
            case CreateNetwork():
                create = partial(networks.create, self._access, change.name, change.request)
                write_once(create, lambda: networks.find(self._access, change.name))
            case CreateBlob(kind, name, wanted):
                if change.replaces:
                    self._client.delete(f"/{kind}s/{change.replaces['ID']}")
                request = blobs.create_request(kind, name, wanted)
                created = write_once(
                    lambda: self._client.post(f"/{kind}s/create", request), lambda: self._find_blob(kind, request)
                )
                self._ids[kind, name] = created["ID"]
            case RelabelBlob(kind, _name, found, labels):
                spec = blobs.relabelled(found, labels)
                path, version = f"/{kind}s/{found['ID']}/update", found["Version"]["Index"]
                write_once(lambda: self._client.post(path, spec, version=version), lambda: self._find_blob(kind, spec))
            case Revive():
                write_once(
                    lambda: self._client.post(f"/swarm-agent/v1/retired/{change.id}/revive", {"Name": change.name}),
                    lambda: self._client.find(f"/{change.kind}s/{change.id}"),
                )
            case DeclareService():
                self._declare_service(change)
            case Remove("service"):
                self._remove_service(change)
            case Remove():
                if not self._remove_object(change):
                    return
        self._done.append(change)

    def _remove_object(self, change: Remove) -> bool:
        """Remove a network, secret or config. Return False if it stays for a user that the plan has not seen."""
        try:
            if change.kind == "network":
                networks.remove(self._access, change.found)
            else:
                blob = cast(Blob, change.found)  # the kind says so
                self._client.delete(f"/{change.kind}s/{blob['ID']}")
        except ApiError as error:
            if error.kind != Kind.USED_BY_OTHERS and not (change.may_stay and error.kind == Kind.USED_BY_SERVICE):
                raise
            self._services.warnings.append(error.reason)
            return False
        return True

    def _find_blob(self, kind: str, spec: SecretSpec | ConfigSpec) -> Blob | None:
        """Return the secret or config with this spec's name and labels. One label is a hash of the content."""
        found: Blob | None = self._access.named(f"/{kind}s", spec["Name"])
        return found if found and labels_of(found) == (spec.get("Labels") or {}) else None

    def make_backup(self, change: BackUp, tell: Callable[[str], None]) -> None:
        """Make a backup, unless that has happened. `tell` gets its steps."""
        if change in self._done:
            return
        if self._backups is None:
            raise ClientError("only a deployment can make backups")
        self._lock.confirm()
        self._backups.make_backups(change, tell)
        self._done.append(change)

    def withdraw_tasks(self, service: Service, withdrawal: Withdrawal) -> None:
        """End the unplaced tasks of a service. It fails if another client has changed the service since it was read."""
        self._lock.confirm()
        path, spec, version = f"/services/{service['ID']}", service["Spec"], service["Version"]["Index"]
        match withdrawal.step:
            case Step.REMOVE:
                self._client.delete(path)
            case Step.ROLL_BACK:
                write_once(
                    lambda: self._client.post(f"{path}/update", spec, version=version, rollback="previous"),
                    lambda: is_rolled_back(inspect_service(self._client, service["ID"])),
                )
            case Step.SCALE:
                scaled: ServiceSpec = {**spec, "Mode": {"Replicated": {"Replicas": withdrawal.replicas}}}
                write_once(
                    lambda: self._client.post(f"{path}/update", scaled, version=version),
                    lambda: inspect_service(self._client, service["ID"])["Spec"].get("Mode") == scaled["Mode"],
                )

    def read_start_time(self) -> str:
        """Return when the lock was taken, by the cluster's clock."""
        return self._lock.confirm()["CreatedAt"]

    def adopt_volumes(self, hosts: dict[str, str]) -> None:
        """Name the hosts that have the data of these volumes."""
        for name, host in hosts.items():
            # If that host is down or lacks the volume, the cluster searches for it, and says what it found.
            with contextlib.suppress(ApiError):
                write_once(partial(self._client.post, f"{volumes.PATH}/{name}/adopt", {"Node": host}))

    def _remove_service(self, change: Remove) -> None:
        """Remove a service. Raises ClientError if a successor needs its data and its host is down.

        The successor must not become a second writer. Only its host can end a task, so a wait for a lost host would
        leave the stack without either service."""
        if change.leaves_data and (hosts := self._list_lost_hosts(change.service)):
            raise ClientError(
                f"{change.name} was not removed, because it may still write to its data on {', '.join(hosts)}, "
                f"which is down. "
                f"Deploy again when that host is back or removed from the cluster."
            )
        wait = bool(change.successors) or self._options.wait
        timeout = self._options.timeout + round(
            WITH_REQUESTS * read_grace_seconds(change.service["Spec"]["TaskTemplate"])
        )
        self._services.remove(change.service, wait, timeout, skip_lost=not change.leaves_data)

    def _list_lost_hosts(self, service: Service) -> list[str]:
        tasks = list_tasks(self._client, filters={"service": {service["ID"]: True}})
        used = {task.get("NodeID") for task in tasks if task["Status"]["State"] not in ENDED}
        lost = (it for it in list_nodes(self._client) if it["ID"] in used and node_state_of(it) == "down")
        return sorted(hostname_of(it) or it["ID"] for it in lost)

    def _send_spec(self, change: DeclareService, service: Service | None, spec: ServiceSpec) -> None:
        def has_arrived() -> bool:
            self._lock.confirm()
            return has_taken_spec(service, spec, self._services.find(change.name))

        write_once(lambda: self._services.send(service, spec, shares_routes=change.shares_routes), has_arrived)

    def complete_spec(self, change: DeclareService) -> ServiceSpec:
        """Return a change's spec with the ids of the secrets and configs that this run has created."""
        spec = copy.deepcopy(change.spec)
        for secret in container_of(spec).get("Secrets") or []:
            secret["SecretID"] = self._ids.get(("secret", secret["SecretName"]), secret["SecretID"])
        for config in container_of(spec).get("Configs") or []:
            config["ConfigID"] = self._ids.get(("config", config["ConfigName"]), config["ConfigID"])
        return spec

    def _declare_service(self, change: DeclareService) -> None:
        spec, service = self.complete_spec(change), change.current
        for left in reversed(range(ATTEMPTS)):
            try:
                self._send_spec(change, service, spec)
            except ApiError as error:
                if not error.conflict or not left:
                    raise
                service = self._services.find(change.name)  # the spec is complete, so it fits any version
                if service and spec.get("Mode") == spec_of(change.current).get("Mode"):
                    spec["Mode"] = service["Spec"]["Mode"]  # another client may have scaled it
            else:
                return
