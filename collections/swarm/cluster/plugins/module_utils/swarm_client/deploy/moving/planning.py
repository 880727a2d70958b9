"""Finds the Compose project that a deployment would replace, and plans the stack as if its data had arrived."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_network

from ...api.answers import Json
from ...api.client import Client
from ...api.errors import ClientError
from ...api.node_client import NodeClient
from ...api.parts import labels_of, runs_as_job
from ...api.reading import Access
from ...resources.patch import read
from ...resources.survey import HostSurvey
from ...rules.folders import SCRATCH
from ..changes import Plan
from ..data import merges
from ..data.anonymous_volumes import is_anonymous
from ..desired import Desired, Options
from ..plan.planning import make_plan
from ..reading import locate_volumes
from ..state import State, VolumeFiles
from . import checks, heritage, sidecars
from .host import ComposeHost
from .mounts import DataPlan, list_sent_files, plan_data
from .move import Move
from .project import PROJECT, Project
from .record import Record, RecordStore


def plan_with_move(client: Client, desired: Desired, state: State, options: Options) -> tuple[State, Plan, Move | None]:
    """Return a deployment's plan, the state that it assumes, and its move, if any. Raises ClientError."""
    hosts = [it for it in state.survey if _has_project(it, desired.name)]
    may_be_moving = state.survey and (hosts or not state.services) and not options.uses_key and not desired.stack_file
    record = RecordStore(client, desired.name).read() if may_be_moving else None
    if record:
        hosts += [it for it in state.survey if it.node_id == record.node and it not in hosts]
    if may_be_moving and not hosts:
        return state, _plan_without_containers(client, desired, state, options), None
    if not hosts or desired.stack_file or (state.services and not (record and record.is_copied)):
        return state, _plan_beside(desired, state, options, hosts), None
    if obstacle := checks.find_obstacle(desired, options, hosts):
        plan = make_plan(desired, state, options)
        plan.findings.append(obstacle)
        return state, plan, None

    node, hostname = hosts[0].node_id, hosts[0].hostname
    host = ComposeHost(NodeClient(client, node, hostname), desired.name, node, hostname)
    project = host.read_project()
    if not project.containers and not state.services:
        raise ClientError(
            f"the containers of {desired.name} on {hostname} were removed during its move, so its volumes may lack "
            f"data. Run `docker compose up -d` there, check the data, and deploy again. To take the volumes as they "
            f"are, remove the configs {desired.name}.move-* with `swarm docker config rm`."
        )
    record = record if record and record.node == node else Record(node)
    if record.is_copied and record.list_restarted(project):  # either side may have the newer data now
        if state.services:
            return state, _plan_beside(desired, state, options, hosts), None
        record = replace(record, is_copied=False, disposable=[])
    move = Move(client, desired, options, host, project, record, DataPlan())
    state = assume_host(desired, state, project)
    return _plan_rest(move, state) if record.is_copied else _plan_whole(move, state)


def _has_project(host: HostSurvey, name: str) -> bool:
    return any(it.project == name and it.has_run and not it.is_one_off for it in host.containers)


def _plan_beside(desired: Desired, state: State, options: Options, hosts: list[HostSurvey]) -> Plan:
    plan = make_plan(desired, state, options)
    plan.findings += checks.warn_of_namesakes(desired.name, hosts)
    return plan


def _plan_without_containers(client: Client, desired: Desired, state: State, options: Options) -> Plan:
    """Plan a new stack. After `docker compose down`, it would find the named volumes but none of the folders."""
    plan = make_plan(desired, state, options)
    folders = list(checks.list_doubtful_folders(state, plan))
    named = {name for step in desired.steps.values() for name in step["volumes"]} - {it[2] for it in folders}
    unmanaged = named - state.managed_names if folders else set()
    for answers in locate_volumes(Access(client, options.lenient, options.timeout), unmanaged).values():
        for host in (it for it in answers if (read(it, "Volume.Labels") or {}).get(PROJECT) == desired.name):
            plan.findings += [checks.describe_lost_track(*folder, host["Hostname"]) for folder in folders]
    return plan


def assume_host(desired: Desired, state: State, project: Project) -> State:
    """Return the state with what the containers show: the host of all local data, and the VOLUMEs of unread images."""
    here = [{"Hostname": project.hostname, "Volume": {"Driver": "local", "Options": None}}]
    volume_hosts = {name: here for step in desired.steps.values() for name in step["local"]}
    for name, answers in state.volume_hosts.items():
        volume_hosts[name] = [it for it in answers if it["Hostname"] == project.hostname] or answers
    images = dict(state.images)
    for container in project.containers:
        if container.service in images and images[container.service].is_unread:
            folders = [it["Destination"] for it in container.mounts if is_anonymous(it)]
            images[container.service] = replace(images[container.service], folders=folders)
    return replace(state, volume_hosts=volume_hosts, images=images)


def _plan_rest(move: Move, state: State) -> tuple[State, Plan, Move]:
    state = replace(state, compose_subnets=())  # they were checked while Compose ran
    project = move.host.add_files(move.project, list_sent_files(move.desired))
    state = replace(state, moved_files=heritage.collect_private_files(project))
    plan = make_plan(move.desired, state, move.options)
    move = _plan_own_data(move, state, plan)
    plan.findings.append(checks.describe_move(move.project))
    plan.notes.append("Compose is stopped and the stack has its data, so nothing is copied again.")
    return state, plan, move


def _plan_whole(move: Move, state: State) -> tuple[State, Plan, Move]:
    desired = move.desired
    unpinned = [it.reference for it in state.images.values() if it.reference and "@" not in it.reference]
    project = move.host.add_details(move.project, unpinned, list_sent_files(desired))
    data = plan_data(project, desired, make_plan(desired, state, move.options), is_only_host=len(state.nodes) == 1)
    move = replace(move, project=project, data=data)
    state = replace(state, volume_files=state.volume_files | _preview_merges(move))
    state = replace(state, compose_subnets=list_subnets(project, move.record))
    state = replace(state, moved_files=heritage.collect_private_files(project))
    plan = make_plan(desired, state, move.options)
    move = _plan_own_data(move, state, plan)
    found = checks.check_move(desired, state, plan, project, data, move.record)
    plan.findings += (it for it in found if not sidecars.follows_advice(it, project, desired, plan))
    plan.findings += checks.compare_compose_files(project, move.options.origin.files)
    plan.findings += checks.check_room(project, _measure_copies(move))
    plan.notes += checks.describe_data(data)
    return state, plan, move


def _plan_own_data(move: Move, state: State, plan: Plan) -> Move:
    """Find the containers with files outside their mounts. Their tasks start on the same host, with a copy of them."""
    copied = set()
    for container in (it for it in move.project.containers if it.service in plan.services):
        spec = plan.services[container.service].spec
        own = move.host.find_own_files(container, labels_of(spec).get(SCRATCH, ""))
        if own.paths and not runs_as_job(spec):
            copied.add(container.id)
            heritage.place_beside_files(container, own, plan, move.project, len(state.nodes) == 1)
    return replace(move, with_own_files=copied)


def list_subnets(project: Project, record: Record) -> tuple[str, ...]:
    """Return the IPv4 subnets that the containers leave. An earlier attempt may have removed their networks."""
    networks = [*project.networks, *record.networks.values()]
    subnets = {entry.get("Subnet", "") for it in networks for entry in read(it, "IPAM.Config") or ()}
    for container in project.containers:
        for name, endpoint in container.endpoints.items():
            if endpoint.get("IPAddress") and name not in ("bridge", *project.cluster_networks):
                subnets.add(str(ip_network(f"{endpoint['IPAddress']}/{endpoint['IPPrefixLen']}", strict=False)))
    return tuple(sorted(it for it in subnets if "." in it))


def _measure_copies(move: Move) -> list[Json]:
    """Return the host's answer for each copy. If a move has stopped Compose, only trying gets the site back."""
    if move.record.containers and not any(it.runs for it in move.project.containers):
        return []
    return [move.host.call_original("measure", volume, source) for volume, source in move.data.copies.items()]


def _preview_merges(move: Move) -> dict[str, VolumeFiles]:
    """Compare the project's files with the server's, so that a conflict stops the plan while Compose still runs."""
    found = {}
    for folder in move.desired.folders:
        volume = folder["volume"]
        if volume in move.data.copies and folder["listing"]:
            answer = move.host.call_original("preview", volume, move.data.copies[volume], folder["listing"])
            found[volume] = merges.parse_preview(answer, folder)
    return found
