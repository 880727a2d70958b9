"""What a spec takes from other stacks, or from the administrators.

A cause says that a thing is not the stack's. It never says whose it is, or whether it exists.
"""

from __future__ import annotations

import dataclasses
import re
from urllib.parse import urlsplit

from swarm_agent.images.references import repository as image_repository
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import CLUSTER, BackupState
from swarm_agent.model.kinds import Kind
from swarm_agent.model.network.addresses import DEFAULT_DATA_PATH_PORT, DEFAULT_GOSSIP_PORT, DEFAULT_MANAGEMENT_PORT
from swarm_agent.model.objects import Config, Network, Node, Secret, Service
from swarm_agent.model.routing import routes
from swarm_agent.model.service import extensions
from swarm_agent.model.service.runs import RUN_OF
from swarm_agent.model.specs import ConfigReference, Mount, NetworkAttachmentConfig, PortConfig, SecretReference
from swarm_agent.model.stack.access import Grant
from swarm_agent.model.volume.kept_folders import is_kept
from swarm_agent.model.volume.volumes import Volume

from . import images, shared_names
from .host import Found, is_tmpfs_volume
from .ownership import Checked, Owners, VolumeNames, declared_for, find_mounts, stack_of, volume_mounts
from .privileges import Privilege, never

_IN_LABEL, SHADOWED = "in a label", "in a label, behind the stack's own"
"""Extents. A stack that only names a secret in a label cannot go on to mount it."""

_VERSION = re.compile(r"_v[0-9]+$")
_FIRST_OPEN_PORT = 1024
_AGENT_PORTS = (2375, 2376, DEFAULT_MANAGEMENT_PORT, 7080, DEFAULT_GOSSIP_PORT, 7953)  # also the engine's, page, DNS
_NEAR_HOST = re.compile(r"(.*\.)?localhost\.?|(0|127|169\.254)\.[0-9.]+|0x[0-9a-f]+|[0-9]+|(::|fe80:).*")


def _foreign(subject: Checked, kind: str, name: str, owner: str, extent: str = "") -> Found:
    if owner != subject.stack:
        cause = f"{kind.removesuffix('-ro')} {name} does not belong to stack {subject.stack}"
        yield Privilege(kind, name, cause, extent, owner)


def _by_name(subject: Checked, kind: Kind, name: str, extent: str = "") -> Found:
    if (owner := subject.owners.named(kind, name)) is None:
        owner = subject.owners.free_name(name, subject.stack)
    return _foreign(subject, kind.KIND, name, owner, extent)


def own_name(subject: Checked, kind: Kind) -> Found:
    """A run is named after its service. One grant covers all versions of a secret or config."""
    of_run = subject.service.labels.get(RUN_OF)
    if of_run and re.fullmatch(rf"{re.escape(of_run[:50])}-run-[a-z0-9]{{8}}", subject.name):
        return
    if subject.owners.free_name(subject.name, subject.stack) != subject.stack:
        has_prefix = subject.name.startswith((f"{subject.stack}_", f"{subject.stack}."))
        fault = "is taken" if has_prefix else f"does not begin with {subject.stack}_"
        name = _VERSION.sub("", subject.name) if kind in (Secret, Config) else subject.name
        yield Privilege("name", name, f"the name {subject.name} {fault}", kind.KIND)


def image(subject: Checked, reference: str) -> Found:
    name = image_repository(reference)
    if cause := images.refusal(Grant(stacks=[subject.stack]), reference):
        is_malformed = images.refusal(Grant(allow=[f"image={name}"]), reference)
        yield never(cause) if is_malformed else Privilege("image", name, cause, reference)


def network(subject: Checked, target: str) -> Found:
    """A stored spec has ids, and a plan has names."""
    reader = subject.owners.reader
    if (found := reader.get(Network, target)) is not None:
        yield from _foreign(subject, "network", found.spec.name, stack_of(reader, found))
    elif target != "none":
        yield from _foreign(subject, "network", target, subject.owners.named(Network, target) or "")


def aliases(subject: Checked, attachments: list[NetworkAttachmentConfig]) -> Found:
    """On a borrowed network, the tasks must not answer to the full name of another stack's service."""
    owners = subject.owners
    yield from shared_names.check_aliases(subject)
    for attachment in (it for it in attachments if any(network(subject, it.target))):
        for alias in attachment.aliases:
            name = alias.lower().removeprefix("tasks.")
            if (owner := owners.named(Service, name)) is None:
                owner = owners.free_name(name, subject.stack) or subject.stack
            if owner != subject.stack:
                yield Privilege("name", alias, f"the alias {alias} is taken", "alias", owner)


def _blob(subject: Checked, kind: Kind, id_: str, name: str) -> Found:
    """The id decides what a task gets."""
    found = subject.owners.reader.get(kind, id_)
    if found is None:
        return _by_name(subject, kind, name)
    return _foreign(subject, kind.KIND, found.spec.name, stack_of(subject.owners.reader, found))


def secrets(subject: Checked, given: list[SecretReference]) -> Found:
    return (found for it in given for found in _blob(subject, Secret, it.secret_id, it.secret_name))


def configs(subject: Checked, given: list[ConfigReference]) -> Found:
    return (found for it in given for found in _blob(subject, Config, it.config_id, it.config_name))


def in_label(subject: Checked, kind: Kind, name: str) -> Found:
    """A label means STACK_NAME, or else NAME. Both count, because the key could remove the first one later."""
    owners, first = subject.owners, f"{subject.stack}_{name}"
    yield from _by_name(subject, kind, first, _IN_LABEL)
    if owners.named(kind, name) is not None or owners.free_name(name, subject.stack):
        yield from _by_name(subject, kind, name, _IN_LABEL if owners.named(kind, first) is None else SHADOWED)


def dependencies(subject: Checked, _text: str) -> Found:
    needs = extensions.dependencies(subject.service.labels)
    return (it for need in needs for it in _by_name(subject, Service, need.name))


def run_of(subject: Checked, name: str) -> Found:
    return _by_name(subject, Service, name)


# --- volumes and their backups ---------------------------------------------------------------------------------------


def volume(subject: Checked, mount: Mount, *, has_driver: bool) -> Found:
    """A new volume must get the stack's label. Else a later stack with that name would take it for its own."""
    owners, names = subject.owners, VolumeNames.of(mount, subject.name)
    has_labels = mount.volume_options is not None and bool(mount.volume_options.labels)
    kind = "volume-ro" if mount.read_only and not has_labels else "volume"  # labels claim it, and bring files into it
    if ".Node.Hostname" in mount.source:
        reason = f"volume {mount.source} has a hostname in its name, so it could be another stack's volume"
        yield Privilege(kind, mount.source, reason, names.first)
    for name in owners.expand_names(names):
        owner = owners.volume(name)
        if owner is None:
            owner = owners.free_name(name, subject.stack) if declared_for(mount) else ""
        if owner == subject.stack and owners.has_driver(name) and not has_driver and not _was_tmpfs(owners, name):
            yield Privilege(kind, mount.source, f"a host defines volume {name} with a driver or options")
        # With the service's name in it, the same source is another volume for each service.
        for found in _foreign(subject, kind, mount.source, owner, names.first):
            # A key could have declared the name while it was free, and waited for the other stack to come.
            is_squatted = bool(declared_for(mount)) and owners.free_name(name, subject.stack) not in ("", subject.stack)
            is_clash = is_squatted and name.startswith(f"{subject.stack}_")
            cause = f"the name of volume {mount.source} is reserved for another stack" if is_clash else found.cause
            yield dataclasses.replace(found, cause=cause, may_stay=not is_squatted, is_name_clash=is_clash)


def _was_tmpfs(owners: Owners, name: str) -> bool:
    """Return whether all stored specs define the volume as a tmpfs. A new spec proves nothing, because an engine keeps
    the options of a volume that exists."""
    mounts = [mount for spec in owners.known_specs for mount in find_mounts(spec, name)]
    return bool(mounts) and all(map(is_tmpfs_volume, mounts))


def repository(subject: Checked, text: str) -> Found:
    """The agents reach a repository from their hosts, as root."""
    place = text.strip().rstrip("/")
    if place == CLUSTER:
        return
    if place.startswith("/") or _NEAR_HOST.fullmatch(_server_of(place)):
        yield Privilege("backup-repository", place, f"the backup repository {place} is on the host")
        return
    for used, owner in subject.owners.repositories:
        ours, theirs = _location(place), _location(used)
        if owner != subject.stack and (ours.startswith(theirs) or theirs.startswith(ours)):
            yield Privilege("backup-repository", place, f"the backup repository {place} is taken", owner=owner)


def _location(place: str) -> str:
    return re.sub("^s3:(https?://)?|^sftp://([^@/]*@)?", "", place.lower()) + "/"


def _server_of(place: str) -> str:
    try:
        return urlsplit(f"//{_location(place)}").hostname or ""
    except ValueError:  # the control functions refuse such a label
        return ""


def retention(subject: Checked, _text: str) -> Found:
    """The next backup deletes what a stricter rule does not keep. The stored plan outlives the service."""
    defaults = {backup_labels.REPOSITORY: CLUSTER, backup_labels.PASSWORD: "default"}
    reader, plan = subject.owners.reader, backup_labels.plan_of(defaults | subject.service.labels)
    if plan is None:
        return
    mounts = [
        it for it in volume_mounts(subject.service) if not plan.targets or it.target in plan.targets or is_kept(it)
    ]
    covered = [VolumeNames.of(mount, subject.name) for mount in mounts]
    for record in (it for it in reader.all(Volume) if any(names.has(it.name) for names in covered)):
        state = reader.get(BackupState, record.id)
        if state is None or not (state.snapshots or state.last or state.former or state.offsite):
            continue
        before = state.plan.keep
        if not before or any(plan.keep.get(period, 0) < count for period, count in before.items()):
            cause = f"label {backup_labels.KEEP} would delete backups of volume {record.name} that are kept now"
            yield Privilege("retention", record.name, cause, may_stay=False)


# --- ports and host names --------------------------------------------------------------------------------------------


def is_reserved(port: int) -> bool:
    """Whether a key needs a grant for this port in every cluster."""
    return port < _FIRST_OPEN_PORT or port in _AGENT_PORTS or abs(port - DEFAULT_DATA_PATH_PORT) <= 1


def _ports_of_hosts(subject: Checked) -> set[int]:
    reader, cluster = subject.owners.reader, subject.owners.reader.cluster()
    vxlan = (cluster.data_path_port if cluster is not None else 0) or DEFAULT_DATA_PATH_PORT
    managers = [it.manager_status.addr.rpartition(":")[2] for it in reader.all(Node) if it.manager_status is not None]
    return {vxlan - 1, vxlan, vxlan + 1, *(int(port) for port in managers if port.isdecimal())}


def ports(subject: Checked, given: list[PortConfig]) -> Found:
    """A published port takes the traffic from whatever listens there on a host, such as sshd or a router."""
    labels, of_hosts = subject.service.labels, _ports_of_hosts(subject)
    for port in (it for it in given if it.published_port):
        number, protocol = port.published_port, port.protocol or "tcp"
        value = f"{number}/{protocol}"
        addresses = extensions.port_addresses(labels, subject.service.endpoint_spec, port)
        has_ipv6 = extensions.answers_over_ipv6(labels, subject.service.endpoint_spec, port)
        extent = str((port.publish_mode or "ingress", addresses, extensions.publish_nodes(labels), has_ipv6))
        if is_reserved(number) or number in of_hosts:
            yield Privilege("port", value, f"port {value} is reserved for the hosts and their routers", extent)
        elif any(value in node.description.ports for node in subject.owners.reader.all(Node)):
            yield Privilege("port", value, f"a program of a host listens on port {value}", extent)
        for owner in subject.owners.ports.get((number, protocol), set()) - {subject.stack}:
            cause = f"port {value} is taken, and services can share a port only in host mode or by address"
            yield Privilege("port", value, cause, extent, owner)


def routing(subject: Checked, _text: str) -> Found:
    """All routes of the service. A path on another's name would get that site's cookies."""
    wanted = routes.routing(subject.service.labels)
    if wanted is None:
        return
    for host, path in wanted.claims:
        if host.startswith("*"):
            yield Privilege("host", host, f"the name {host} is a wildcard", path)
        for owner in subject.owners.host_name(host) - {subject.stack}:
            cause = f"the name {host} is taken, and two routes cannot have the same name and path"
            yield Privilege("host", host, cause, path, owner)
    for name in {*wanted.secrets, *(route.rules.basic_auth for route in wanted.routes)} - {""}:
        yield from in_label(subject, Secret, name)
    for name in wanted.error_pages:
        yield from in_label(subject, Config, name)
    for name in {route.rules.forward_auth.service for route in wanted.routes if route.rules.forward_auth is not None}:
        yield from in_label(subject, Service, name)
