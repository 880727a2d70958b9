# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Keeps imported services with their data. No I/O.

Swarm leaves a copy of a volume on each host where its task has ever run, and only the last one is current. So a volume
with one writer becomes a managed volume on that host. What cannot be managed (a bind mount, a volume with several
writers) pins its service to the host. If neither is possible, the user must consent.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath

from .swarm_client.api.answers import Json
from .swarm_client.api.parts import (
    constraints_of,
    container_of,
    labels_of,
    replicas_of,
    runs_globally,
    volume_options_of,
)
from .swarm_client.api.schema import Driver, Mount, Node, ServiceSpec
from .swarm_client.resources.constraints import meets_constraints
from .swarm_client.rules.findings import Finding, Kind, Severity

DATA = Kind("import-data", Severity.CONSENT, "a volume or a folder", "A task could start on empty or older data.")
ANONYMOUS = Kind("import-anonymous", Severity.CONSENT, "SERVICE:FOLDER", "An anonymous volume's files stay behind.")

_SYSTEM_PATH = re.compile(r"/(run|var/run|dev|proc|sys)(/|$)")
_COPY = "Import the service with swarm_adopt_replicas=0, and start it after you have copied its data."


@dataclass(frozen=True)
class Target:
    """The cluster that imports."""

    nodes: dict[str, Node]  # by hostname
    copies: dict[str, set[str]] = field(default_factory=dict)  # by volume: the hosts that have one of this name
    external: frozenset[str] = frozenset()  # volumes that the hosts define with a driver or options
    owners: dict[str, str] = field(default_factory=dict)  # by managed volume: its host
    services: dict[str, ServiceSpec] = field(default_factory=dict)  # specs by name
    folders: dict[str, str] = field(default_factory=dict)  # of the external volumes that only bind a host's folder

    def find_hosts(self, spec: ServiceSpec) -> set[str]:
        """Return the hosts that meet a service's constraints."""
        return {name for name, node in self.nodes.items() if meets_constraints(node, constraints_of(spec))}


@dataclass(frozen=True)
class Use:
    """A slot's mount of data on a host's disk. `host` is empty if the slot has never run."""

    service: str
    source: str  # a volume's name, or a path
    host: str
    can_be_managed: bool

    @property
    def is_volume(self) -> bool:
        return not self.source.startswith("/")


@dataclass
class DataPlan:
    """How one service stays with its data."""

    adoptions: dict[str, str] = field(default_factory=dict)  # the host of each volume
    pin: str = ""  # a hostname
    findings: list[Finding] = field(default_factory=list)


def list_own_tasks(export: Json, spec: ServiceSpec) -> list[Json]:
    """Return the exported tasks of a service."""
    return [task for task in export.get("tasks") or [] if task["Service"] == spec["Name"]]


def list_uses(export: Json, spec: ServiceSpec) -> Iterator[Use]:
    """Yield the data that each slot of a service has on its host."""
    if labels_of(spec).get("swarm.volumes") == "local":
        return
    job = (spec.get("Mode") or {}).get("ReplicatedJob") or {}
    at_once = replicas_of(spec) or job.get("MaxConcurrent") or 1
    written = [it["Source"] for other in export.get("services") or [] for it in _list_mounts(other) if _holds_data(it)]
    for mount in (it for it in _list_mounts(spec) if _holds_data(it) or _reads_data(it, written)):
        source = mount["Source"]
        has_one_writer = at_once == 1 or ".Task.Slot" in source or bool(mount.get("ReadOnly"))
        is_per_node = runs_globally(spec) or ".Node." in source
        can_be_managed = mount.get("Type") == "volume" and has_one_writer and not is_per_node
        for task in list_own_tasks(export, spec) or [{"Slot": 1, "Hostname": ""}]:
            yield Use(spec["Name"], _expand(source, spec, task), task["Hostname"], can_be_managed)


def locate_use(use: Use, export: Json, target: Target) -> Use:
    """Complete a use with what the hosts show: the folder behind its volume, or the volume's only copy."""
    if folder := target.folders.get(use.source):
        return replace(use, source=folder, can_be_managed=False)
    former, copies = {node["Hostname"] for node in export.get("nodes") or []}, target.copies.get(use.source, set())
    if not use.host and len(copies) == 1 and copies <= former <= target.nodes.keys():
        return replace(use, host=min(copies))
    return use


def find_bound_folder(options: dict[str, str] | None) -> str:
    """Return the host's folder that a volume's driver options bind, or ""."""
    flags = (options or {}).get("o", "").split(",")
    return options.get("device", "") if options and {"bind", "rbind"}.intersection(flags) else ""


def _list_mounts(spec: ServiceSpec) -> Iterator[Mount]:
    for mount in container_of(spec).get("Mounts") or []:
        folder = find_bound_folder(_driver_of(mount).get("Options"))
        yield {**mount, "Type": "bind", "Source": folder} if folder else mount


def _driver_of(mount: Mount) -> Driver:
    return volume_options_of(mount).get("DriverConfig") or {}


def _reads_data(mount: Mount, written: list[str]) -> bool:
    """Return whether a bind mount shows a folder that a service writes to, or a part of it."""
    path = PurePosixPath(mount.get("Source") or ".")
    return path.is_absolute() and any(path.is_relative_to(it) for it in written if it != "/")


def _holds_data(mount: Mount) -> bool:
    if not mount.get("Source"):
        return False
    if mount.get("Type") == "volume":
        driver = _driver_of(mount)
        return driver.get("Name") in (None, "", "local") and not driver.get("Options")
    return mount.get("Type", "bind") == "bind" and not mount.get("ReadOnly") and not _SYSTEM_PATH.match(mount["Source"])


def _expand(source: str, spec: ServiceSpec, task: Json) -> str:
    """Fill in the templates whose values are the same in both clusters."""
    values = {".Service.Name": spec["Name"], ".Task.Slot": task["Slot"], ".Node.Hostname": task["Hostname"]}
    return re.sub(r"\{\{\s*(\S+?)\s*\}\}", lambda found: str(values.get(found[1]) or found[0]), source)


def plan_data(export: Json, spec: ServiceSpec, all_uses: list[Use], target: Target) -> DataPlan:
    """Plan for the data of one service. `all_uses` also has those of the other services."""
    plan = DataPlan(findings=list(_check_anonymous(export, spec)))
    own = [use for use in all_uses if use.service == spec["Name"] and use.source not in target.external]
    hosts = {use.host for use in own}
    for use in own:
        if finding := _check_copy(export, use, all_uses, target):
            plan.findings.append(finding)
        if use.source in target.owners or not _is_present(use, target) or runs_globally(spec):
            continue
        sharing = [other for other in all_uses if other.source == use.source]
        homes = {other.host for other in sharing if other in own}
        if all(other.can_be_managed and other.host in (use.host, "") for other in sharing):
            plan.adoptions[use.source] = use.host
        elif target.find_hosts(spec) <= homes:
            continue
        elif len(hosts) == 1:
            plan.pin = use.host
        else:
            fact = f"service {use.service} has {use.source} on {_join(homes)}, but its tasks can start on other hosts"
            plan.findings.append(Finding(DATA, use.source, fact, "Constrain the service, and export again."))
    return plan


def _is_present(use: Use, target: Target) -> bool:
    if use.is_volume:
        return use.host in target.copies.get(use.source, ())
    return use.host in target.nodes and "{{" not in use.source


def _check_copy(export: Json, use: Use, all_uses: list[Use], target: Target) -> Finding | None:
    """Return why the cluster's copy may not be the slot's current data."""
    name, copies = use.source, target.copies.get(use.source, set())
    homes = {other.host for other in all_uses if other.source == name and other.host}
    choose = f"Choose the current copy with: swarm volume adopt {name} HOST"
    last_used = f"service {use.service} last used {name} on {use.host}"
    if owner := target.owners.get(name):
        is_contested = use.host != owner and use.host in copies
        fact = f"{last_used}, but the managed volume is on {owner}"
        return Finding(DATA, name, fact, choose) if is_contested else None
    if not use.host:
        fact = f"the export does not say where service {use.service} used volume {name}, which is on {_join(copies)}"
        return Finding(DATA, name, fact, choose) if copies - homes else None
    if not _is_present(use, target):
        instead = f"has only another copy, on {_join(copies)}" if copies else "does not have that data"
        return Finding(DATA, name, f"{last_used}, and this cluster {instead}", _COPY)
    active = {node["Hostname"] for node in export.get("nodes") or [] if node["Availability"] == "active"}
    if rivals := (copies - homes) & active:
        fact = f"{last_used}, but Swarm was free to move it to the copy on {_join(rivals)} after the export"
        return Finding(DATA, name, fact, f"Pause Swarm's nodes before the export. {choose}")
    return None


def _check_anonymous(export: Json, spec: ServiceSpec) -> Iterator[Finding]:
    for task in list_own_tasks(export, spec):
        for folder, volume in task.get("Anonymous", {}).items():
            fact = (
                f"service {spec['Name']} gets an empty {folder}: its files are in the anonymous volume {volume} "
                f"on {task['Hostname']}"
            )
            remedy = "Copy them into a named volume, mount it there, and export again."
            yield Finding(ANONYMOUS, f"{spec['Name']}:{folder}", fact, remedy)


def _join(hosts: set[str]) -> str:
    return ", ".join(sorted(hosts))
