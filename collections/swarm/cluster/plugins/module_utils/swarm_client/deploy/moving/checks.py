"""Compares a Compose project with the stack that would replace it. No I/O, and no finding quotes a variable's value."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence

from ...api.answers import Json
from ...api.parts import container_of
from ...api.schema import ServiceSpec
from ...resources.patch import read
from ...resources.publications import list_publications
from ...resources.survey import HostSurvey
from ...rules.findings import Finding, Kind, Severity
from ...rules.folders import clean_path, is_inside
from ...rules.markers import MARKERS
from ...rules.words import format_count, format_size, join_names
from ..changes import CreateNetwork, Plan
from ..data.kept_folders import FOLDER
from ..data.merges import format_paths
from ..data.project_folders import MOST_NAMED, PATH, read_mount_labels
from ..data.storage import read_fixed_host
from ..desired import Desired, Options, parse_environment
from ..state import SLOT, State, list_mounts
from ..traffic.loopback import check_moved_ports
from .files import list_unmounted
from .mounts import DataPlan, is_part_of, list_sent_files
from .project import PROJECT, SECRETS, Container, Files, Project
from .record import Record
from .settings import list_differences
from .states import find_state_change

_EVERYWHERE = ("", "0.0.0.0", "::")
MOVE = Kind(
    "move", Severity.CONSENT, "the project", "A host has a Compose project of this name. The stack replaces it."
)
VARIABLE = Kind(
    "move-variable", Severity.CONSENT, "`SERVICE.NAME`", "A variable differs from that of the Compose container."
)
FILE = Kind("move-file", Severity.CONSENT, "`SERVICE:PATH`", "A secret, a file or a folder differs from the server's.")
SETTING = Kind(
    "move-setting",
    Severity.CONSENT,
    "`SERVICE.KEY`, a service or a file",
    "A port, a setting, the state of a service or a compose file differs from the Compose project's.",
)
IMAGE = Kind("move-image", Severity.CONSENT, "the service", "The Compose container runs another version of the image.")
LEFT = Kind("move-without", Severity.CONSENT, "`SERVICE:PATH`", "The data of a Compose container's mount stays behind.")
REPLACE = Kind("move-over", Severity.CONSENT, "the volume", "The Compose project's data replaces that of a volume.")
NEIGHBOUR = Kind(
    "move-neighbour",
    Severity.CONSENT,
    "the other project or container",
    "It shares a network or a folder with the Compose project, but will not share it with the stack.",
)
SPACE = Kind("move-space", Severity.CONSENT, "the project", "The host lacks the room for the copies of the data.")
_TASK_ID = "com.docker.swarm.task.id"
_SAME_FILES = "Deploy with the compose files and the .env that the server's containers were started with."
_MANUAL = "See docs/how-to/from-compose.md."


def refuse_move(project: str, fact: str, remedy: str) -> Finding:
    """Return a finding that no consent can waive."""
    return Finding(MOVE, project, fact, remedy, Severity.ERROR)


def find_obstacle(desired: Desired, options: Options, hosts: list[HostSurvey]) -> Finding | None:
    """Return why this deployment cannot move the project that these hosts have."""
    fact = f"Compose has a project {desired.name} on {', '.join(it.hostname for it in hosts)}"
    if options.uses_key:
        remedy = "An access key cannot move it; an administrator must make the first deployment."
    elif len(hosts) > 1:
        remedy = "Only one can move. Run `docker compose down` on the hosts whose data you do not need."
    elif desired.named:
        remedy = "It can only move as a whole, so name no services."
    elif not options.wait:
        remedy = "A move must see the stack start, so let the deployment wait."
    else:
        return None
    return refuse_move(desired.name, fact, remedy)


def warn_of_namesakes(name: str, hosts: list[HostSurvey]) -> Iterator[Finding]:
    """Warn of a Compose project that stays beside the stack, because the stack exists or comes from a stack file."""
    for host in hosts:
        if active := [it.name for it in host.containers if it.project == name and (it.runs or it.starts_at_boot)]:
            fact = f"Compose also has a project {name} on {host.hostname}: {', '.join(active)}"
            yield Finding(MOVE, name, fact, "This deployment does not move it.").to_warning()


def list_doubtful_folders(state: State, plan: Plan) -> Iterator[tuple[str, str, str]]:
    """Yield the service, target and volume of each writable folder, unless it was imported for a first deployment."""
    imported = set() if state.departed else state.managed_names
    for short, change in plan.services.items():
        for mount in list_mounts(change.spec):
            volume = SLOT.sub("1", mount.get("Source", ""))
            is_folder = mount.get("Type") == "volume" and read_mount_labels(mount).keys() & {PATH, FOLDER}
            if is_folder and not mount.get("ReadOnly") and volume not in imported:
                yield short, mount["Target"], volume


def describe_lost_track(service: str, target: str, volume: str, hostname: str) -> Finding:
    """Return the finding for a folder of a project whose containers are gone."""
    fact = (
        f"the stack takes the named volumes that Compose has left on {hostname}, but no container shows where "
        f"{service} had its data in {target}, so volume {volume} may be empty or outdated"
    )
    remedy = (
        f"Fill it with `swarm volume import {volume} FOLDER`; `docker volume ls --filter dangling=true` lists the "
        "anonymous volumes. If the project has none, you can run `docker compose up -d`, and deploy again."
    )
    return Finding(LEFT, f"{service}:{target}", fact, remedy)


def _list_new_networks(plan: Plan) -> set[str]:
    return {it.name for it in plan.changes if isinstance(it, CreateNetwork)}


def describe_move(project: Project) -> Finding:
    """Return the finding that the user's consent to the move covers."""
    names = [it.name for it in project.containers]
    mounts = [f"{one.service}:{it['Destination']}" for one in project.containers for it in one.mounts if it["RW"]]
    fact = f"Compose has the project {project.name} on {project.hostname}: {', '.join(names) or 'no containers'}"
    data = f", with data in {', '.join(dict.fromkeys(mounts))}" if mounts else ""
    effect = (
        "A move stops these containers, and starts the stack with their data. If the stack answers as they did, it "
        "then removes them, with their logs."
    )
    return Finding(MOVE, project.name, fact + data, effect)


def describe_data(data: DataPlan) -> list[str]:
    """Return a sentence for each source that comes along."""
    kept = [f"The stack uses {source} in place." for source in sorted(data.in_place)]
    return [*kept, *(f"Volume {volume} gets a copy of {source}." for volume, source in data.copies.items())]


def check_move(
    desired: Desired, state: State, plan: Plan, project: Project, data: DataPlan, record: Record
) -> Iterator[Finding]:
    """Yield the move itself, and each way in which the stack would differ from the containers."""
    yield describe_move(project)
    files = list_sent_files(desired)
    for container in (it for it in project.containers if it.service in plan.services):
        yield from _compare_variables(container, plan.services[container.service].spec)
        yield from _compare_ports(container, plan.services[container.service].spec)
        yield from check_moved_ports(desired, container.service, _list_public_targets(container))
        yield from _compare_files(container, files[container.service], desired)
        yield from _compare_image(container, desired, state, project)
    for service in sorted({it.service for it in project.containers} & plan.services.keys()):
        yield from _compare_settings(service, desired, plan, project)
        if change := find_state_change(service, desired, plan, project, record):
            yield Finding(SETTING, f"{service}.state", *change)
    internal = {it["Name"] for it in project.networks if it.get("Internal")}
    for name in sorted(internal & {it["name"] for it in desired.networks.values() if not it.get("internal")}):
        yield Finding(SETTING, f"{name}.internal", f"network {name} is internal, but the stack's is not", _SAME_FILES)
    yield from _compare_merged_folders(desired, state, data)
    for service in sorted({it.service for it in project.containers if it.runs} - plan.needs.keys()):
        remedy = "If it has a profile, name that with --profile (profiles in Ansible)."
        yield Finding(SETTING, service, f"Compose runs the service {service}, but the stack would not", remedy)
    for left in data.left:
        fact = f"the data of {left.service} in {left.target} stays behind in {left.source}, because {left.reason}"
        yield Finding(LEFT, f"{left.service}:{left.target}", fact, "To bring it along, mount a named volume there.")
    yield from _check_volumes(state, project, data, record)
    yield from _check_placement(plan, project, data)
    yield from _check_neighbours(plan, project, data)


def _compare_variables(container: Container, spec: ServiceSpec) -> Iterator[Finding]:
    old = parse_environment([it for it in container.inspected["Config"]["Env"] or () if "=" in it])  # others are unset
    inherited = parse_environment(read(container.image, "Config.Env"))
    new = {name: value for name, value in inherited.items() if name in old}
    new |= parse_environment(container_of(spec).get("Env"))
    for name in sorted(it for it in {*old, *new} if old.get(it) != new.get(it)):
        change = "lose" if name not in new else "get the new" if name not in old else "get another value for the"
        fact = f"service {container.service} would {change} variable {name}"
        yield Finding(VARIABLE, f"{container.service}.{name}", fact, _SAME_FILES)


def compare_compose_files(project: Project, files: Sequence[str]) -> Iterator[Finding]:
    """Yield each override file that the containers were started with, and that is not among these files."""
    overrides = {path for it in project.containers for path in it.read_label("project.config_files").split(",")[1:]}
    for path in sorted(overrides):
        if (name := posixpath.basename(path)) not in map(posixpath.basename, files):
            yield Finding(SETTING, name, f"Compose has also read {path}, and this deployment has not", _SAME_FILES)


def _compare_settings(service: str, desired: Desired, plan: Plan, project: Project) -> Iterator[Finding]:
    spec, containers = plan.services[service].spec, project.list_containers(service)
    for key, container in list_differences(containers, spec, desired.services[service], project).items():
        fact = f"service {service} would get another value for `{key}` than its container {container.name} has"
        yield Finding(SETTING, f"{service}.{key}", fact, f"{_SAME_FILES} `docker inspect` shows the container's.")
    planned, working = desired.services[service].get("replicas"), sum(it.works for it in containers)
    if planned not in (None, len(containers), working):
        fact = f"service {service} would get {format_count(planned, 'task')}, but Compose has {len(containers)}"
        yield Finding(SETTING, f"{service}.replicas", fact, f"To keep the number, write `scale: {len(containers)}`.")


def _list_public_targets(container: Container) -> set[str]:
    """Return the container's ports that are published on all addresses, as 5432/tcp."""
    published = read(container.inspected, "HostConfig.PortBindings") or {}
    return {port for port, bindings in published.items() if any(it["HostIp"] in _EVERYWHERE for it in bindings or ())}


def _compare_ports(container: Container, spec: ServiceSpec) -> Iterator[Finding]:
    service = container.service
    addresses = {f"{it.number}/{it.protocol}": it.subnets for it in list_publications([spec])}
    for target, bindings in (read(container.inspected, "HostConfig.PortBindings") or {}).items():
        for binding in (it for it in bindings or () if it["HostPort"].isdecimal() and int(it["HostPort"])):
            port, address = f"{binding['HostPort']}/{target.partition('/')[2]}", binding["HostIp"]
            if port not in addresses:
                yield Finding(SETTING, f"{service}.{port}", f"service {service} would not publish {port}", _SAME_FILES)
            elif address not in _EVERYWHERE and not addresses[port]:
                fact = f"service {service} publishes {port} only on {address}, and would open it on all addresses"
                yield Finding(SETTING, f"{service}.{port}", fact, _SAME_FILES)


def _compare_files(container: Container, sent: dict[str, Files], desired: Desired) -> Iterator[Finding]:
    read_only = set(map(clean_path, desired.steps[container.service].get("read_only", ())))
    if SECRETS not in sent and (reason := container.unread.get(SECRETS)):
        fact = f"cannot tell which secrets the container of service {container.service} has: {reason}"
        yield Finding(FILE, f"{container.service}:{SECRETS}", fact, "Compare them with your project's by hand.")
    for target in list_unmounted(container, sent):
        if reason := container.unread.get(target):
            fact = f"cannot compare {target} of service {container.service} with its container's: {reason}"
            yield Finding(FILE, f"{container.service}:{target}", fact, "Compare it with your project's by hand.")
        elif container.files.get(target, sent[target]) != sent[target]:
            fact = f"service {container.service} would get another {target} than its container {container.name} has"
            yield Finding(FILE, f"{container.service}:{target}", fact, _SAME_FILES)
    for mount in (it for it in container.mounts if it["Destination"] in sent):
        target = mount["Destination"]
        if mount["RW"] and target not in read_only:
            fact = f"service {container.service} can write to {mount['Source']}, but would get a read-only copy"
            remedy = "If it only reads, add :ro. If it writes, as to SQLite, mount the server's absolute path instead."
            yield Finding(LEFT, f"{container.service}:{target}", fact, remedy)
        if reason := container.unread.get(target):
            fact = f"cannot compare {target} of service {container.service} with {mount['Source']}: {reason}"
            yield Finding(FILE, f"{container.service}:{target}", fact, "Compare it with your project's by hand.")
            continue
        old, new = container.files.get(target, {}), sent[target]
        inner = [it["Destination"] for it in container.mounts if it["Destination"].startswith(f"{target}/")]
        differing = (it for it in {*old, *new} if old.get(it) != new.get(it))
        if paths := sorted(it for it in differing if not any(is_inside(it, other) for other in inner)):
            fact = f"service {container.service} would not get {join_names(paths)} as in the server's {mount['Source']}"
            yield Finding(FILE, f"{container.service}:{target}", fact, "Copy the server's files into your project.")


def _compare_merged_folders(desired: Desired, state: State, data: DataPlan) -> Iterator[Finding]:
    """Yield the folders whose copies would get files from this machine. The server may have deleted those since."""
    for folder in (it for it in desired.folders if it["volume"] in data.copies and it["volume"] in state.volume_files):
        volume = folder["volume"]
        added = [it for it in state.volume_files[volume].changed if posixpath.basename(it) not in MARKERS]
        if not added:
            continue
        mounts = ((short, mount) for short, given in desired.services.items() for mount in given["mounts"])
        subjects = [f"{short}:{mount['target']}" for short, mount in mounts if mount.get("source") == volume]
        fact = (
            f"the stack would get {format_paths(folder['path'], added, MOST_NAMED)} from this machine, which the "
            f"server's {data.copies[volume]} does not have"
        )
        yield Finding(FILE, subjects[0], fact, "If they are old data, move them out of your project.")


def check_room(project: Project, measured: Sequence[Json]) -> Iterator[Finding]:
    """Yield a finding if the copies do not fit. `measured` has the host's answer for each."""
    size, room = sum(it["Size"] for it in measured), min((it["Room"] for it in measured), default=0)
    if size > room:
        fact = (
            f"the copies of the data need {format_size(size)}, but {project.hostname} has room for {format_size(room)}"
        )
        remedy = "Make room in Docker's data folder, or mount a large folder by its absolute path, which needs no copy."
        yield Finding(SPACE, project.name, fact, remedy)


def _compare_image(container: Container, desired: Desired, state: State, project: Project) -> Iterator[Finding]:
    """Compare a pulled image by its digest. Two builds always differ, so compare the versions that they declare."""
    service, old_id = container.service, container.inspected["Image"]
    if build := desired.steps[service]["build"]:
        old, new = (parse_environment(read(it, "Config.Env")) for it in (container.image, state.built.get(build)))
        if changed := [it for it in old if it.endswith(("_VERSION", "_MAJOR")) and new.get(it, old[it]) != old[it]]:
            fact = f"the build of service {service} has another {', '.join(changed)} than the image of Compose"
            yield Finding(IMAGE, service, fact, "Pin its base image to the version that runs.")
        return
    reference, pins = state.images[service].reference, container.image.get("RepoDigests") or []
    new_id = reference.partition("@")[2] or project.image_ids.get(reference)
    if new_id not in (old_id, *(it.partition("@")[2] for it in pins)):
        running = f"{container.inspected['Config']['Image']} ({old_id.removeprefix('sha256:')[:12]})"
        fact = f"service {service} would get the image {reference}, but Compose runs {running}"
        remedy = f"To keep that version, write `image: {pins[0]}`." if pins else "Name the version that runs."
        yield Finding(IMAGE, service, fact, remedy)


def _check_volumes(state: State, project: Project, data: DataPlan, record: Record) -> Iterator[Finding]:
    """Yield the volumes with data of their own. Only the user knows which side is newer."""
    owners = {it["Name"]: it["Hostname"] for it in state.volumes if it["Hostname"]}
    filled = {it for it in data.copies if it in owners or it in project.host_volumes} - set(record.disposable)
    elsewhere = {it for it in data.in_place if owners.get(it, project.hostname) != project.hostname}
    for name in sorted(filled | elsewhere):
        fact = (
            f"volume {name} already has data on {owners.get(name, project.hostname)}, which may be newer. The move "
            f"would set it aside, and take {data.copies.get(name, name)} of {project.hostname}"
        )
        yield Finding(REPLACE, name, fact, f"Compare them first; `swarm volume export {name} FOLDER` gets the former.")


def _check_placement(plan: Plan, project: Project, data: DataPlan) -> Iterator[Finding]:
    managed = {*data.copies, *(data.in_place & plan.volumes)}
    for short, change in plan.services.items():
        host = read_fixed_host(change.spec)
        if host not in ("", project.hostname) and any(it.get("Source") in managed for it in list_mounts(change.spec)):
            fact = f"service {short} must run on {host}, but its data is on {project.hostname}"
            yield refuse_move(project.name, fact, "Add the constraint after the move, and run `swarm volume move`.")


def _name_owner(listed: Json) -> str:
    return str((listed["Labels"] or {}).get(PROJECT) or listed["Names"][0].lstrip("/"))


def _check_neighbours(plan: Plan, project: Project, data: DataPlan) -> Iterator[Finding]:
    for other in project.others:
        if _name_owner(other) == project.name:
            fact = f"the one-off container {other['Names'][0].lstrip('/')} of {project.name} is running"
            yield refuse_move(project.name, fact, "Wait for it, or stop it.")
    joined = {name for it in project.containers for name in it.endpoints} - {"bridge", "host", "none"}
    for network in sorted(joined - project.cluster_networks):
        guests = [it for it in project.list_guests(network) if _TASK_ID not in (it["Labels"] or {})]
        for owner in sorted(set(map(_name_owner, guests)) - {project.name}):
            fact = f"{owner} shares the network {network} with {project.name}, and could not reach the stack on it"
            severity = Severity.ERROR if network in _list_new_networks(plan) else None  # the stack needs its name
            remedy = f"Connect it through a published port or an overlay, and disconnect it from {network}. {_MANUAL}"
            yield Finding(NEIGHBOUR, owner, fact, remedy, severity)
    for other in (it for it in project.others if not it["Names"][0].startswith("/swarm-")):  # the agent's own
        sources = [it.get("Name") or it.get("Source", "") for it in other["Mounts"] or ()]
        for volume, source in data.copies.items():
            if any(is_part_of(it, source) for it in sources):
                fact = f"{_name_owner(other)} mounts {source}, but the stack will use its copy in volume {volume}"
                remedy = "To keep sharing a folder, mount it by its absolute path."
                yield Finding(NEIGHBOUR, _name_owner(other), fact, remedy)
