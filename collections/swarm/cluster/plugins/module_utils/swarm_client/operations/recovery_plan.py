"""Plans and describes the recovery from lost nodes. No I/O; the caller passes the time.

A successor takes a lost node's labels, and perhaps its name. Services that have waited for that node then start at
once. So the plan also looks for their data outside managed volumes, which would begin empty.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence

from ..api.answers import Json
from ..api.parts import constraints_of, container_of, labels_of, replicas_of, spec_of, volume_options_of
from ..api.schema import ImageSafety, Service, ServiceSpec
from ..resources.backup_jobs import Backup
from ..resources.blobs import NAMESPACE
from ..rules.remedies import DISASTERS_PAGE, Action
from ..rules.words import format_age, format_stamp, parse_stamp
from .volume_recovery import LostVolume, Way

_EQUALS = re.compile(r"\s*([\w.-]+)\s*==\s*(.*?)\s*")
_NAMES = ("node.id", "node.hostname")
_OF_THE_SYSTEM = re.compile(r"/((dev|proc|sys|run|var/run)(/.*)?)?")


def is_lost(node: Json) -> bool:
    """Return whether the managers count the node as down."""
    return bool(node["state"] == "down")


def select_inherited_labels(node: Json) -> dict[str, str]:
    """Return the labels that a successor gets. `swarm.*` labels describe one machine, or come from the inventory."""
    return {name: text for name, text in node["labels"].items() if not name.startswith("swarm.")}


# --- constraints -----------------------------------------------------------------------------------------------------


def _parse_equality(constraint: str) -> tuple[str, str]:
    """Return the key and the value of a constraint with `==`. Only a label's name is case-sensitive."""
    found = _EQUALS.fullmatch(constraint)
    if not found:
        return "", ""
    key = found[1]
    return key.lower() if key.lower() in _NAMES else key, found[2].lower()


def _meets_constraint(node: Json, constraint: str) -> bool:
    key, value = _parse_equality(constraint)
    known = {"node.id": node["id"], "node.hostname": node["hostname"]}
    known |= {f"node.labels.{name}": text for name, text in node["labels"].items()}
    return key in known and known[key].lower() == value


def find_pinning_constraints(spec: ServiceSpec, lost: Json, living: Sequence[Json]) -> list[str]:
    """Return the constraints of a service that the lost node has met, and that no living one meets."""
    met = [it for it in constraints_of(spec) if _meets_constraint(lost, it)]
    return [it for it in met if not any(_meets_constraint(node, it) for node in living)]


def find_exclusions(spec: ServiceSpec, lost: Json, living: Sequence[Json]) -> list[str]:
    """Return the constraints with `!=` that name the lost node, and no living one."""

    def excludes_node(node: Json, constraint: str) -> bool:
        opposite = constraint.replace("!=", "==")
        return "!=" in constraint and _parse_equality(opposite)[0] in _NAMES and _meets_constraint(node, opposite)

    constraints = constraints_of(spec)
    return [it for it in constraints if excludes_node(lost, it) and not any(excludes_node(node, it) for node in living)]


def rewrite_constraints(
    spec: ServiceSpec, lost: Json, successor: Json, living: Sequence[Json], *, is_shared: bool
) -> list[str]:
    """Return the service's constraints with the successor in place of the lost node.

    A successor of several hosts is not excluded, because the service may have run on the other hosts."""
    stale = find_pinning_constraints(spec, lost, living) + ([] if is_shared else find_exclusions(spec, lost, living))
    names = {"node.id": successor["id"], "node.hostname": successor["hostname"]}

    def rewrite_constraint(constraint: str) -> str:
        key, operator = _parse_equality(constraint.replace("!=", "=="))[0], "!=" if "!=" in constraint else "=="
        return f"{key}{operator}{names[key]}" if constraint in stale and key in names else constraint

    return [rewrite_constraint(constraint) for constraint in constraints_of(spec)]


def _list_unmanaged_data(service: Service, managed: Collection[str]) -> list[str]:
    """Return the service's writable volumes and bind mounts that have no backups."""
    found = []
    for mount in container_of(spec_of(service)).get("Mounts") or []:
        source = mount.get("Source") or ""
        if not source or mount.get("ReadOnly"):
            continue
        if mount.get("Type") == "volume":
            is_managed = source in managed or ("{{" in source and labels_of(service).get("swarm.volumes") == "managed")
            driver = volume_options_of(mount).get("DriverConfig") or {}
            options = driver.get("Options") or {}
            is_elsewhere = driver.get("Name", "local") != "local" or options.get("o", "bind") != "bind"
            found += [] if is_managed or is_elsewhere else [f"volume {source}"]
        elif mount.get("Type", "bind") == "bind" and not _OF_THE_SYSTEM.fullmatch(source):
            found.append(f"folder {source}")
    return found


def find_pinned_services(
    services: Iterable[Service], lost: Json, living: Sequence[Json], managed: Collection[str], has_successor: bool
) -> list[Json]:
    """Return the services that could run only on the lost node."""
    found = []
    for service in services:
        constraints = find_pinning_constraints(service["Spec"], lost, living)
        if not constraints:
            continue
        is_stopped = replicas_of(service["Spec"]) == 0
        found.append(
            {
                "name": service["Spec"]["Name"],
                "lost": lost["hostname"],
                "constraints": constraints,
                "follows": has_successor,
                "data": [] if is_stopped else _list_unmanaged_data(service, managed),
            }
        )
    return found


# --- volumes and images ----------------------------------------------------------------------------------------------


def make_volume_entry(found: LostVolume, lost: Json, now: float, awaits_successor: bool, advice: str) -> Json:
    """Return the plan's entry for one volume. `found` is the leader's plan for it.

    A successor that has not joined yet may be the only node that can take the volume, so until then a lack of nodes is
    no problem. Otherwise `advice` is added to that problem."""
    backup = found.snapshot
    if backup is None or (not found.node_id and backup.hostname == lost["hostname"]):
        backup = Backup(id="")
    if found.way is Way.ADOPT:
        problem, awaits_successor = "", False
    elif found.search_failure:
        problem = f"its backups cannot be read: {found.search_failure}"
    elif not backup.id:
        problem = found.lack or ("no backup of it was found" if found.configured else "it has no backups")
    elif backup.dump:
        problem = "its backup is a dump, which you must load manually"
    elif found.mix:
        problem = found.problem
    elif awaits_successor:
        problem = ""
    else:
        problem = f"{found.problem}; {advice}" if found.problem and advice and not found.node_id else found.problem
    return {
        "name": found.volume,
        "generation": found.generation,
        "lost": lost["hostname"],
        "host": "" if awaits_successor else found.hostname,
        "node_id": "" if awaits_successor else found.node_id,
        "intact": found.intact,
        "backup": backup.id,
        "time": backup.time,
        "order": [backup.generation, backup.number, backup.time],
        "age": max(int(now - parse_stamp(backup.time)), 0) if backup.id else 0,
        "problem": problem,
        "warnings": list(found.warnings),
    }


def advise_host(lost: Json, living: Sequence[Json]) -> str:
    """Return advice for a volume that has a backup, but no suitable host."""
    advice = f"for a new server with the old one's labels, use {Action.REPLACE_HOST(lost['hostname'])}"
    if inactive := [node["hostname"] for node in living if node["availability"] != "active"]:
        return f"to let {inactive[0]} accept tasks, use {Action.ACTIVATE_HOST(inactive[0])}; {advice}"
    return advice


def is_worse(entry: Json, other: Json) -> bool:
    """Return whether the first plan for a volume gives it older data than the second, or none."""
    if entry.get("intact") or other.get("intact"):
        return not entry.get("intact")
    return not other["problem"] and bool(entry["problem"] or list(entry["order"]) < list(other["order"]))


def find_imageless_services(images: Iterable[ImageSafety], services: Iterable[Service]) -> dict[str, str]:
    """Map each service whose built image or content no host has to its project, or to "" if it has none."""
    names = {name for image in images if image["State"] == "missing" for name in image["Services"]}
    return {it["Spec"]["Name"]: labels_of(it).get(NAMESPACE, "") for it in services if it["Spec"]["Name"] in names}


# --- the whole plan --------------------------------------------------------------------------------------------------


def make_plan(
    nodes: list[Json],
    volumes: list[Json],
    services: list[Json],
    notes: list[str],
    imageless: dict[str, str],
    abandon: bool,
) -> Json:
    """Return the plan in the format that the module returns."""
    lines = [line for volume in volumes for line in _describe_volume(volume)]
    lines += [_describe_service(service) for service in services]
    lines += notes + describe_lost_images(imageless)
    lines += [f"Node {node['id']} ({node['hostname']}) is removed." for node in nodes if node["role"]]
    if any(not volume["problem"] and not volume["intact"] for volume in volumes):
        lines.append("All changes after each backup are lost. The lost hosts must stay switched off.")
    return {
        "nodes": [{key: node[key] for key in ("id", "hostname", "role")} for node in nodes],
        "volumes": volumes,
        "services": services,
        "projects": list_projects(imageless),
        "refusals": [] if abandon else _list_refusals(volumes, services),
        "lines": lines,
    }


def _list_refusals(volumes: list[Json], services: list[Json]) -> list[str]:
    found = [f"volume {it['name']} cannot be recovered: {it['problem']}" for it in volumes if it["problem"]]
    found += [
        f"service {it['name']} would start without its {' and '.join(it['data'])}. To keep it from starting, run "
        + str(Action.DOCKER(f"service scale {it['name']}=0"))
        for it in services
        if it["follows"] and it["data"]
    ]
    advice = f"To continue without this data, add {Action.ABANDON_VOLUMES()}. See {DISASTERS_PAGE}."
    return [*found, advice] if found else []


def list_setbacks(volumes: Iterable[Json], agreed: Json) -> list[str]:
    """Return what has become worse since the user agreed to a plan."""
    shown, found = {it["name"]: it for it in agreed.get("volumes", ())}, []
    for volume in volumes:
        before = shown.get(volume["name"])
        if before is None:
            found.append(f"volume {volume['name']} was not in the plan")
        elif is_worse(volume, before):
            now = volume["problem"] or f"its newest reachable backup is from {format_stamp(volume['time'])}"
            promised = (
                describe_backup(before) if before.get("intact") else f"the backup of {format_stamp(before['time'])}"
            )
            found.append(f"volume {volume['name']} cannot get {promised}: {now}")
    return found


def _describe_volume(volume: Json) -> list[str]:
    if volume["problem"]:
        fate = f"is NOT recovered: {volume['problem']}. Its tasks keep waiting."
    else:
        fate = f"goes to {volume['host'] or 'the new host'}, from {describe_backup(volume)}."
    return [f"Volume {volume['name']} {fate}", *(f"  Warning: {text}" for text in volume["warnings"])]


def _describe_service(service: Json) -> str:
    name, constraints = service["name"], " and ".join(service["constraints"])
    if not service["follows"]:
        return f"Service {name} cannot run until you change its constraint {constraints}."
    empty = f", WITHOUT its {' and '.join(service['data'])}, which the cluster has no backup of" * bool(service["data"])
    return f"Service {name} ({constraints}) goes to the host that replaces {service['lost']}{empty}."


def describe_exclusions(services: Iterable[Service], lost: Json, living: Sequence[Json]) -> list[str]:
    """Return a line for each service that will be excluded from the lost node's successor."""
    return [
        f"Service {it['Spec']['Name']} ({' and '.join(found)}) is excluded from the host that replaces "
        f"{lost['hostname']}."
        for it in services
        if (found := find_exclusions(it["Spec"], lost, living))
    ]


def describe_backup(volume: Json) -> str:
    """Describe the data that a volume gets."""
    if volume.get("intact"):
        return f"the data that {volume['host']} has"
    return f"backup {volume['backup'][:8]} of {format_stamp(volume['time'])} ({format_age(volume['age'])} old)"


def list_projects(imageless: dict[str, str]) -> list[str]:
    """Return the projects that need a deployment."""
    return sorted(set(imageless.values()) - {""})


def describe_lost_images(imageless: dict[str, str]) -> list[str]:
    """Return lines that say how to replace the lost images."""
    lines = [
        f"Project {project} needs `swarm deploy`: no host has the built image or the files of "
        f"{', '.join(sorted(name for name, its in imageless.items() if its == project))}."
        for project in list_projects(imageless)
    ]
    if lines:
        lines.append(f"  If you had loaded an image by hand, load it again first: {Action.LOAD_IMAGE('IMAGE')}")
    loose = sorted(name for name, project in imageless.items() if not project)
    return lines + [f"Service {name} cannot start until you build its image again on a manager." for name in loose]
