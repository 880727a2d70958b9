# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Deploys a Compose project: builds its images, then updates each service once its dependencies are ready.

`swarm deploy` and swarm_stack's mode `compose` both run `plan` and then `apply`. Neither keeps any state outside the
cluster, so the next run continues an interrupted one.
"""

from __future__ import annotations

import contextlib
import graphlib
import time
from collections.abc import Callable
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils import networks, stack_folders, stack_volumes, volumes
from ansible_collections.swarm.cluster.plugins.module_utils import stack_progress as progress
from ansible_collections.swarm.cluster.plugins.module_utils.blobs import users_of
from ansible_collections.swarm.cluster.plugins.module_utils.client import ApiError, Client, ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.patch import Plan, read, write
from ansible_collections.swarm.cluster.plugins.module_utils.routes import HOST_LABEL, route_list
from ansible_collections.swarm.cluster.plugins.module_utils.service import IMAGE, PLATFORMS, platforms_of
from ansible_collections.swarm.cluster.plugins.module_utils.service_values import image_name, mode_of
from ansible_collections.swarm.cluster.plugins.module_utils.stack import KINDS, Stack
from ansible_collections.swarm.cluster.plugins.module_utils.stack_folders import Folders
from ansible_collections.swarm.cluster.plugins.module_utils.stack_images import (
    Builder,
    BuiltImages,
    declared_folders,
    pull_image,
)
from ansible_collections.swarm.cluster.plugins.module_utils.stack_progress import Status, Watch
from ansible_collections.swarm.cluster.plugins.module_utils.stack_reports import addresses_of, failure_of, urls_of
from ansible_collections.swarm.cluster.plugins.module_utils.stack_volumes import ON_HOST

Json = dict[str, Any]
Observer = Callable[[dict[str, Status]], None]
"""Gets the status of all services, by their names in the file, several times a second."""
POLL = 0.15
SETTLE_SECONDS = 20
"""How long a deployment waits for the owners of volumes, and for certificates."""


class Deployment(Stack):
    """One Compose project on a manager."""

    def __init__(self, module: Any, client: Client | None = None) -> None:
        super().__init__(module, client)
        self.desired: Json = self.params["desired"]
        self.images = BuiltImages(self.client, self.name, self.desired["builds"])
        self.addresses: list[Json] = []
        self.urls: list[Json] = []
        self.kept_folders: list[Json] = []
        self.unread_images: dict[str, str] = {}  # by service: an image that no host has; "" for one yet to be built
        self.versioned = True
        self._existing: Json = {}
        self._given: Json = self.desired["services"]
        self._declared: dict[str, list[str]] = {}
        self._order = list(graphlib.TopologicalSorter(self._steps("after")).static_order())
        self._hosts: dict[str, str] = {}
        self._volume_labels: dict[str, str] = {}
        self._adoptions: dict[str, str] = {}
        self._volumes: set[str] = set()
        self._due: set[str] = set()

    def result(self) -> Json:
        """Return the task counts, the addresses, the URLs and the kept folders."""
        return {**super().result(), "addresses": self.addresses, "urls": self.urls, "kept_folders": self.kept_folders}

    def plan(self, externals_exist: bool = True) -> None:
        """Record what `apply` would change, and change nothing. Raises ClientError if it cannot work."""
        self._start(check=True)
        existing = self._existing = {service["Spec"]["Name"]: service for service in self._mine("/services")}
        known = {self._full(short) for short in (*self.desired["services"], *self.desired["inactive"])}
        self._orphans = [service for name, service in existing.items() if name not in known]
        self._check_modes(existing)
        if externals_exist:
            self._check_externals()
        self.images.look_up(_image_ids(list(existing.values()), "Spec"))
        self._choose_hosts(existing, self._choose_volumes(existing))
        self._note_builds()
        names = self._objects()
        for short in self._order:
            self._declare(short, names)
        self._due = set(self.changed_services)
        self._tidy(names)

    def apply(
        self,
        builder: Builder,
        observer: Observer = lambda statuses: None,
        pull: bool = False,
        replanned: Callable[[], None] = lambda: None,
    ) -> None:
        """Carry out the plan. `replanned` is called when new images have been read, before any service changes.
        Raises ClientError, with the failing task's log if there is one."""
        planned = bool(self.actions)
        self._start(check=False)
        self._note_builds()
        has_built = bool(self.images.missing())
        self.images.build(builder, pull)
        if self._due.intersection(map(self._full, self.unread_images)):
            self._fetch_unread()
            self._choose_hosts(self._existing, self._choose_volumes(self._existing))
            self.warnings += [
                f"cannot read the image of service {self._full(short)}. If it declares a VOLUME, that data may not "
                f"last; list the folder under volumes."
                for short in self.unread_images
                if self._full(short) in self._due
            ]
            replanned()
        names = self._objects() if planned else {}
        if planned:
            self._adopt()
        self._roll_out(names, observer)
        if planned:
            self._tidy(names)
        self._check_volumes()
        self._read_urls()
        if has_built and self.params["wait"]:
            services = self._mine("/services")
            self.images.remove_old(_image_ids(services, "Spec") | _image_ids(services, "PreviousSpec"))

    def _start(self, check: bool) -> None:
        self.check = self.services.check = check
        self.actions, self.before, self.after, self.changed_services = [], {}, {}, []

    def _steps(self, key: str) -> Json:
        return {short: step[key] for short, step in self.desired["steps"].items()}

    def _full(self, short: str) -> str:
        return f"{self.name}_{short}"

    # --- planning -------------------------------------------------------------------------------------------------

    def _check_modes(self, existing: Json) -> None:
        for short, given in self.desired["services"].items():
            name = self._full(short)
            if name in existing and (mode := mode_of(existing[name]["Spec"])) != given["mode"]:
                raise ClientError(
                    f"service {name} is {mode} and cannot become {given['mode']}. Remove it first with "
                    f"`docker service rm {name}`, which ends its tasks."
                )

    def _check_externals(self) -> None:
        for kind in ("network", *KINDS):
            for name in (entry["name"] for entry in self.desired[f"{kind}s"].values() if entry["external"]):
                found = networks.find(self, name) if kind == "network" else self.named(f"/{kind}s", name)
                if found is None:
                    command = f"docker network create -d overlay {name}" if kind == "network" else ""
                    raise ClientError(
                        f"{kind} {name} is declared as external, but the cluster does not have it. Create it first "
                        f"with `{command or f'docker {kind} create {name} FILE'}`."
                    )

    def _choose_volumes(self, existing: Json) -> dict[str, str]:
        """Choose which volumes are managed. Returns the services that need a fixed host, with their volumes' owners."""
        users = [
            stack_volumes.User.of(short, self._full(short), self.desired["services"][short], step)
            for short, step in self.desired["steps"].items()
        ]
        in_cluster = self.ask("/swarm") is not None
        level = volumes.level_of(self.client) if in_cluster else stack_folders.LEVEL
        listed = volumes.managed_volumes(self.client) if in_cluster and level >= volumes.LEVEL else []
        owners = {volume["Name"]: volume["Hostname"] for volume in listed} if level >= volumes.LEVEL else None
        if owners is None and any(user.volumes for user in users):
            self.warnings.append(
                "volumes are not managed until all hosts are upgraded, so their services stay on one host"
            )
        folders = self._read_folders(existing, in_cluster and level >= stack_folders.LEVEL)
        users, keeping, warnings = stack_volumes.with_folders(users, folders, owners, level)
        self._given = {**self.desired["services"], **{short: it.mounted(self.name) for short, it in keeping.items()}}
        self.kept_folders = [entry for it in keeping.values() for entry in it.described()]
        staying = {self._full(short) for short in (*self.desired["inactive"], *self.unread_images)}
        staying.update(() if self.params["prune"] else (service["Spec"]["Name"] for service in self._orphans))
        mounted = {name for user in users for name in user.names}
        warnings += stack_folders.left_over(self.name, listed, mounted, keeping.values(), staying)
        decision = stack_volumes.decide(users, owners)
        self.warnings += [text for text in (*warnings, *decision.warnings) if text not in self.warnings]
        self._volume_labels = decision.labels
        managed = [it for it in users if decision.manages(it)]
        specs = {it.name: existing[self._full(it.name)]["Spec"] for it in users if self._full(it.name) in existing}
        self._adoptions = stack_volumes.adoptions(managed, specs, owners or {})
        self._volumes = {name for user in managed for name in user.names}
        return decision.pinned

    def _choose_hosts(self, existing: Json, staying: dict[str, str]) -> None:
        """Choose each fixed host: where the service's data are, else where the others are, else this one."""
        known = {
            short: owner or self._host_of(existing[self._full(short)])
            for short, owner in staying.items()
            if owner or self._full(short) in existing
        }
        home = next(filter(None, known.values()), "")
        if staying and not home:
            home = self._own_host()
        self._hosts = {short: known.get(short) or home for short in staying}

    def _read_folders(self, existing: Json, can_ask: bool) -> dict[str, Folders]:
        """Each service's folders without a named volume. `can_ask`: whether the agents tell what an image declares."""
        found, self.unread_images = {}, {}
        for short, given in self.desired["services"].items():
            current = (existing.get(self._full(short)) or {}).get("Spec")
            image = self._image_of(short, current) if can_ask and stack_folders.may_have_data(given) else None
            if image and image not in self._declared and (folders := declared_folders(self.client, image)) is not None:
                self._declared[image] = folders
            if image is not None and image not in self._declared:
                self.unread_images[short] = image
            found[short] = Folders.of(self._full(short), given, current, self._declared.get(image or ""))
        return found

    def _image_of(self, short: str, current: Json | None) -> str:
        """The image as the service will be pinned to it; "" before its build."""
        step, declared = self.desired["steps"][short], self.desired["services"][short]["image"]
        if step["build"]:
            built = self.images.found.get(step["build"])
            return f"{image_name(declared)}@{built['Id']}" if built else ""
        old = read(current, IMAGE) or ""
        is_same = old == declared if "@" in declared else image_name(old) == image_name(declared)
        change = Plan({}, after={} if is_same else {"image": declared})
        write(change.wanted, IMAGE, old if is_same else declared)
        self.services.pin(change, current, declared, self._resolve(step), platforms=[])
        return str(read(change.wanted, IMAGE))

    def _fetch_unread(self) -> None:
        """Only an engine can tell which folders an image declares. A name that no registry knows has no digest."""
        due = {image for short, image in self.unread_images.items() if self._full(short) in self._due}
        for image in sorted(it for it in due if "@" in it or (it and self.params["resolve_image"] == "never")):
            try:
                pull_image(self.services.client_for(image), image if "@" in image else image_name(image))
            except ClientError as error:
                self.warnings.append(f"cannot pull {image} to the manager: {error}")

    def _host_of(self, service: Json) -> str:
        if host := stack_volumes.former_host(service["Spec"]):
            return host
        tasks = [task for task in self._tasks([service], current=False) if task.get("NodeID")]
        tasks.sort(key=lambda task: (task["Status"]["State"] == "running", task["Version"]["Index"]))
        hosts = {node["ID"]: read(node, "Description.Hostname") for node in self.client.get("/nodes")}
        return str(hosts.get(tasks[-1]["NodeID"], "")) if tasks else ""

    def _own_host(self) -> str:
        own = read(self.ask("/info", {}), "Swarm.NodeID")
        usable = [
            (node["ID"] != own, read(node, "Description.Hostname"))
            for node in self.ask("/nodes", [])
            if read(node, "Spec.Availability") == "active" and read(node, "Status.State") == "ready"
        ]
        if own and not usable:
            raise ClientError("no node is active and ready, so there is no host for the stack's data")
        return str(min(usable)[1]) if usable else ""

    def _note_builds(self) -> None:
        for digest in self.images.missing():
            self.note(f"built image {', '.join(self.desired['builds'][digest]['tags'])}")

    def _declare(self, short: str, names: Json) -> None:
        given = self._given[short]
        if short in self._volume_labels:
            given = {**given, "labels": {**given["labels"], volumes.LABEL: self._volume_labels[short]}}
        if self._hosts.get(short):
            given = {**given, "placement": {**given["placement"], "constraints": [ON_HOST + self._hosts[short]]}}
        self.retry(lambda: self._service(self._full(short), given, names))

    def _pin(self, name: str, change: Plan, current: Json | None, params: Json) -> None:
        step = self.desired["steps"][name.removeprefix(f"{self.name}_")]
        if step["build"]:
            self._pin_build(change, current, params, self.images.found.get(step["build"]))
        else:
            self.services.pin(
                change, current, params["image"], self._resolve(step), read(params, "placement.platforms")
            )
        # Any update runs a job again, so new credentials alone are no reason for one.
        if not step["build"] and (change.changed or not params["mode"].endswith("-job")):
            self.services.log_in(change)

    def _resolve(self, step: Json) -> str:
        return "always" if step["pull"] else str(self.params["resolve_image"])

    def _second_writer(self, text: str) -> None:
        raise ClientError(text)

    def _pin_build(self, change: Plan, current: Json | None, params: Json, image: Json | None) -> None:
        name, old = image_name(params["image"]), read(current, IMAGE)
        new = f"{name}@{image['Id']}" if image else f"{name} (new build)"
        write(change.wanted, IMAGE, new)
        if new != old:
            change.before["image"], change.after["image"] = old, new
        if new != old and image and "Os" in image and read(params, "placement.platforms") is None:
            platform = {"os": image["Os"], "architecture": image["Architecture"]}
            write(change.wanted, PLATFORMS, platforms_of({"Platforms": [platform]}))

    def _repeat(self, service: Json) -> str:
        if not progress.is_finite(service):
            return str(super()._repeat(service))
        ended = progress.outcome(service, self._tasks([service]))
        if ended == progress.FAILED and "swarm.job.cron" not in (service["Spec"].get("Labels") or {}):
            return "repeated the failed run"
        return "" if ended else str(super()._repeat(service))

    def _tidy(self, names: Json) -> None:
        """Remove the old versions of secrets and configs, and with `prune` all that the files no longer have."""
        for service in self._orphans:
            if self.params["prune"]:
                self._remove_service(service)
            else:
                self.warnings.append(f"service {service['Spec']['Name']} is not in the files; prune removes it")
        if not self.params["wait"]:  # a rollback would need the old versions
            return
        services = self.ask("/services", [])
        for kind in KINDS:
            for item in self._mine(f"/{kind}s"):
                if self._name(item) not in names[f"{kind}s"].values() and not users_of(kind, item, services):
                    self._remove(kind, item)
        wanted = {entry["name"] for entry in self.desired["networks"].values()}
        for item in self._mine("/networks") if self.params["prune"] else ():
            if item["Name"] not in wanted and not networks.users_of(item["Id"], services):
                self._remove("network", item)

    # --- rolling out ----------------------------------------------------------------------------------------------

    def _tasks(self, services: list[Json], current: bool = True) -> list[Json]:
        filters = {"service": {service["ID"]: True for service in services}}
        filters.update({"_up-to-date": {"true": True}} if current else {})
        return list(self.client.get("/tasks", filters=filters)) if services else []

    def _roll_out(self, names: Json, observer: Observer) -> None:
        earlier = progress.ended_ids(self._tasks(self._mine("/services"), current=False))
        deadline = time.monotonic() + self.params["wait_timeout"]
        watches: dict[str, Watch] = {}
        statuses = dict.fromkeys(self._order, Status(progress.WAITING, ""))
        while True:
            for short in self._order:
                # An unchanged service is watched at once. A changed one also waits for its dependencies' dependencies.
                awaited = self._awaited(short, statuses) if self._full(short) in self._due else []
                if short not in watches and awaited:
                    statuses[short] = Status(progress.WAITING, f"waiting for {', '.join(awaited)}")
                elif short not in watches:
                    if self._full(short) in self._due:
                        self._declare(short, names)
                    watches[short] = Watch(self._full(short) in self.changed_services, earlier)
            services = self._observe(watches, statuses)
            observer(dict(statuses))
            if len(watches) == len(statuses) and not self.params["wait"]:
                return
            unready = [short for short, status in statuses.items() if status.state != progress.READY]
            if not unready:
                break
            failed = [short for short in unready if statuses[short].state == progress.FAILED]
            if failed or time.monotonic() > deadline:
                short = (failed or unready)[0]
                raise self._failure(services.get(short), short, statuses, earlier)
            time.sleep(POLL)
        self.rolled_out = [
            {"name": self._full(short), "running": status.running, "desired": status.desired}
            for short, status in statuses.items()
        ]

    def _adopt(self) -> None:
        for name, host in self._adoptions.items():
            # If that host is down or lacks the volume, the cluster searches for it, and says what it found.
            with contextlib.suppress(ApiError):
                self.client.post(f"{volumes.PATH}/{name}/adopt", {"Node": host})

    def _check_volumes(self) -> None:
        """Warn about volumes that need attention. A task that was already running does not show that."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while self._volumes and self.params["wait"]:
            found = [volume for volume in volumes.managed_volumes(self.client) if volume["Name"] in self._volumes]
            if time.monotonic() >= deadline or all(volume["State"] != "searching" for volume in found):
                self.warnings += [volume["Problem"] for volume in found if volume.get("Problem")]
                return
            time.sleep(POLL)

    def _read_urls(self) -> None:
        """Give new routes a moment to get their certificates, and warn about those that do not work."""
        routed = {self._full(short) for short, it in self.desired["services"].items() if HOST_LABEL in it["labels"]}
        deadline = time.monotonic() + (SETTLE_SECONDS if self.params["wait"] else 0)
        while routed:
            self.urls = urls_of(route_list(self.client)["Routes"], routed)
            if time.monotonic() >= deadline or all(entry["state"] != "pending" for entry in self.urls):
                break
            time.sleep(POLL)
        if self.params["wait"]:
            self.warnings += [f"{entry['url']}: {text}" for entry in self.urls for text in entry["problems"]]

    def _awaited(self, short: str, statuses: dict[str, Status]) -> list[str]:
        """Return the direct and indirect dependencies that are not up."""
        needed = set(self.desired["steps"][short]["after"])
        for other in reversed(self._order):
            needed.update(self.desired["steps"][other]["after"] if other in needed else ())
        return [it for it in self._order if it in needed and statuses[it].state not in (progress.UP, progress.READY)]

    def _observe(self, watches: dict[str, Watch], statuses: dict[str, Status]) -> Json:
        """Update the statuses and the addresses from one snapshot. Returns the watched services."""
        found = {service["Spec"]["Name"]: service for service in self._mine("/services", status=True)}
        if gone := [self._full(short) for short in watches if self._full(short) not in found]:
            raise ClientError(f"service {gone[0]} was removed during the deployment")
        services = {short: found[self._full(short)] for short in watches}
        tasks, nodes = self._tasks(list(services.values())), self.client.get("/nodes")
        for short, service in services.items():
            own = [task for task in tasks if task["ServiceID"] == service["ID"]]
            statuses[short] = watches[short].status(service, own, nodes, time.monotonic())
        self.addresses = addresses_of(list(services.values()), tasks, nodes)
        return services

    def _failure(
        self, service: Json | None, short: str, statuses: dict[str, Status], earlier: frozenset[str]
    ) -> ClientError:
        status = statuses[short]
        late = "" if status.state == progress.FAILED else f"not ready after {self.params['wait_timeout']} s; "
        lines = [f"service {self._full(short)}: {late}{status.text}"]
        lines += failure_of(self.client, service, earlier) if service else []
        if untouched := [self._full(it) for it, other in statuses.items() if other.state == progress.WAITING]:
            lines.append(f"left as they were: {', '.join(untouched)}")
        return ClientError("\n".join(lines))


def _image_ids(services: list[Json], spec: str) -> set[str]:
    return {(read(service, f"{spec}.{IMAGE}") or "").partition("@")[2] for service in services} - {""}
