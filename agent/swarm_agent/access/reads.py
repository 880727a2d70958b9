"""What a key sees of each kind of stored object. What it does not see does not exist for it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Any

from msgspec.structs import replace

from swarm_agent.images.references import image_reference
from swarm_agent.model.backup.backups import BackupState, JointPause
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.backup.offsite import Offsite
from swarm_agent.model.backup.proofs import ProofState
from swarm_agent.model.image.image_copies import ImageRecord, key_of
from swarm_agent.model.image.tags import ImageTag, TagChecks
from swarm_agent.model.kinds import KINDS, Kind
from swarm_agent.model.notification import notify_settings
from swarm_agent.model.notification.notifications import AlertReceiver
from swarm_agent.model.objects import Cluster, Config, FeatureLevel, Network, Node, Secret, Service, Task
from swarm_agent.model.routing import router_settings, routes
from swarm_agent.model.routing.certificates import Certificate, Issuers
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.service.ends import EndRecord
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import CAConfig, TaskDefaults
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_agent.model.stack.deployments import Deployment, KeptService, Retired
from swarm_agent.model.stack.logs import LogPurge
from swarm_agent.model.stack.previews import Preview, PreviewSetup
from swarm_agent.model.stack.releases import Release, ReleaseStep
from swarm_agent.model.stack.variables import Variable, VariableExpiry, VariableRecord
from swarm_agent.model.volume.project_folders import images_of
from swarm_agent.model.volume.volume_messages import VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume
from swarm_agent.store.tables import T
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.label_rules import Place
from swarm_client.rules.label_table import TABLE

from . import values
from .fields import privileges
from .ownership import OF_STACKS, Owners, VolumeNames, stack_of, volume_mounts
from .references import SHADOWED

_PRIVATE_SETTINGS = (
    notify_settings.PREFIX,
    router_settings.ACME_CONTACT,
    router_settings.ACME_EAB_ID,
    router_settings.ACME_EAB_SECRET,
)


class Scope:
    """One grant, and one state of the whole store."""

    def __init__(self, grant: Grant, whole: Reader) -> None:
        self.grant, self.whole, self.owners = grant, whole, Owners(whole)
        self.has_values = grant.role == "deploy"

    def has(self, stack: str | None) -> bool:
        return bool(stack) and stack in self.grant.stacks

    def owns(self, obj: Any) -> bool:
        return self.has(stack_of(self.whole, obj))

    @cached_property
    def services(self) -> list[Service]:
        return list(filter(self.owns, self.whole.all(Service)))

    @cached_property
    def images(self) -> set[str]:
        """The keys of the images of the stacks' services and kept deployments."""
        kept = (image for it in self.whole.all(Deployment) if self.owns(it) for image in it.images)
        running = (image for it in self.services for image in images_of(it.spec.task_template))
        return {key_of(image_reference(image)) for image in (*kept, *running)}

    @cached_property
    def _borrowed(self) -> set[str]:
        """What the grant allows or the stacks use now, as KIND=NAME."""
        used = (it for service in self.services for it in privileges(self.owners, service))
        return {*self.grant.allow, *(f"{it.kind}={it.value}" for it in used if it.may_stay and it.extent != SHADOWED)}

    @cached_property
    def _mounted(self) -> set[VolumeNames]:
        mounts = ((mount, it.spec.name) for it in self.services for mount in volume_mounts(it.spec))
        return {VolumeNames.of(mount, service) for mount, service in mounts if self._borrows_volume(mount.source)}

    def _borrows_volume(self, name: str) -> bool:
        return not self._borrowed.isdisjoint((f"volume={name}", f"volume-ro={name}"))

    def may_use_volume(self, name: str) -> bool:
        """Whether the stacks have, mount or may mount a volume, which needs no record."""
        is_own = self.has(self.owners.volume(name))
        return is_own or self._borrows_volume(name) or any(it.has(name) for it in self._mounted)

    def knows(self, obj: Any) -> bool:
        """Whether the key may know of an object of a stack's kind. Other stacks' services stay hidden even if used."""
        if self.owns(obj) or (isinstance(obj, Network) and obj.spec.ingress):
            return True
        if isinstance(obj, Volume):
            return self.may_use_volume(obj.name)
        return isinstance(obj, Network | Secret | Config) and f"{obj.KIND}={obj.spec.name}" in self._borrowed

    def shown(self, obj: Any) -> Any:
        """The object as the key sees it, or None."""
        kind = type(obj)
        if kind not in SHOWN or (kind in OF_STACKS and not self.knows(obj)):
            return None
        shown = SHOWN[kind](self, obj)
        return shown if self.has_values or shown is None else values.without_values(shown)


def _whole(_scope: Scope, obj: Any) -> Any:
    return obj


def _hidden(_scope: Scope, _obj: Any) -> None:
    return None


def _only(obj: Any, *names: str, **changed: Any) -> Any:
    """A copy with just these fields, so that a later field stays hidden."""
    kept = {name: getattr(obj, name) for name in ("id", "version", "created_at", "updated_at", *names)}
    return type(obj)(**kept, **changed)


def _cluster(_scope: Scope, cluster: Cluster) -> Any:
    known = {name: text for name, text in cluster.spec.labels.items() if TABLE.find(name, Place.CLUSTER) is not None}
    labels = {name: text for name, text in known.items() if not name.startswith(_PRIVATE_SETTINGS)}
    spec = replace(cluster.spec, labels=labels, ca_config=CAConfig(), task_defaults=TaskDefaults())
    return _only(cluster, "default_addr_pool", "subnet_size", "data_path_port", "encryption", spec=spec)


def _node(_scope: Scope, node: Node) -> Any:
    """Attachments, routes and faults name other stacks' networks and folders."""
    return _only(node, "spec", "status", "manager_status", description=replace(node.description, ports=[]))


def _service(scope: Scope, service: Service) -> Service:
    """The previous spec is another stack's if an administrator has relabelled the service."""
    previous = service.previous_spec
    is_own = previous is not None and scope.has(stack_in(previous.labels))
    return replace(service, previous_spec=previous if is_own else None, registry_auth="")


def _task(scope: Scope, task: Task) -> Task | None:
    if not scope.has(stack_in(task.service_labels)):
        return None
    attachments = [replace(it, network=_network(scope, it.network)) for it in task.networks_attachments]
    return replace(task, networks_attachments=attachments, registry_auth="", log_driver=None)


def _network(scope: Scope, network: Network) -> Network:
    return network if scope.owns(network) else replace(network, spec=replace(network.spec, labels={}))


def _secret(_scope: Scope, secret: Secret) -> Secret:
    return replace(secret, spec=replace(secret.spec, data=""))


def _retired(scope: Scope, retired: Retired) -> Retired:
    return replace(retired, secret=retired.secret and _secret(scope, retired.secret))


def _volume(scope: Scope, volume: Volume) -> Volume:
    return volume if scope.owns(volume) else replace(volume, labels={})


def _host_volumes(scope: Scope, host: HostVolumes) -> HostVolumes:
    def usable(entries: Iterable[Any]) -> list[Any]:
        return [it for it in entries if scope.may_use_volume(it.name)]

    report = host.report
    found = [replace(it, containers=[], writers=[]) for it in usable(report.volumes)]
    return replace(host, report=VolumeReport(found, usable(report.set_aside), usable(report.moves), report.surveyed))


def _image(scope: Scope, record: ImageRecord) -> ImageRecord | None:
    return record if record.id in scope.images else None


def _certificate(scope: Scope, certificate: Certificate) -> Certificate | None:
    wanted = (routes.routing(it.spec.labels) for it in scope.services)
    is_served = any(it is not None and certificate.id in it.hosts for it in wanted)
    return replace(certificate, private_key="", order=None) if is_served else None


def _router(scope: Scope, router: RouterState) -> RouterState:
    """The proxy's error may quote any stack's part of its configuration."""
    report, ids = router.report, tuple(it.id for it in scope.services)
    problems = {key: text for key, text in report.problems.items() if key.startswith(ids)}
    error = report.error and "the proxy has an error; an administrator can read it"
    return replace(router, report=replace(report, problems=problems, error=error))


SHOWN: dict[Kind, Callable[[Scope, Any], Any]] = {
    # The kinds of stacks.
    Service: _service,
    Task: _task,
    Network: _network,
    Secret: _secret,
    Config: _whole,
    Volume: _volume,
    BackupState: _whole,
    ProofState: _whole,
    Deployment: _whole,
    Release: lambda scope, release: release if scope.has_values else None,  # it quotes logs
    KeptService: _whole,
    VariableExpiry: _whole,
    Retired: _retired,
    Variable: _whole,
    VariableRecord: _whole,
    EndRecord: _whole,
    Maintenance: _whole,
    # The cluster's kinds.
    FeatureLevel: _whole,
    Cluster: _cluster,
    Node: _node,
    HostVolumes: _host_volumes,
    ImageRecord: _image,
    Certificate: _certificate,
    Issuers: lambda _, issuers: _only(issuers, "ca_cert"),
    RouterState: _router,
    JointPause: _hidden,
    Offsite: _hidden,
    DefaultBackups: _whole,  # it names the secret, which is no stack's
    TagChecks: _hidden,
    ImageTag: _hidden,  # api/tags.py shows a key those of its services
    AlertReceiver: _hidden,
    AccessKey: _hidden,
    LogPurge: _hidden,
    ReleaseStep: _hidden,
    PreviewSetup: _hidden,  # api/previews.py shows a key its own
    Preview: _hidden,
}


class KeyReader(Reader):
    """The store as a key sees it. Its objects lack parts, so never write one back."""

    def __init__(self, grant: Grant, whole: Reader) -> None:
        super().__init__(whole._tables, {}, whole.index)
        self.whole, self.scope = whole, Scope(grant, whole)

    def _shown(self, objects: Iterable[T | None]) -> list[T]:
        return [it for it in map(self.scope.shown, objects) if it is not None]

    def get(self, kind: type[T], id_: str) -> T | None:
        return next(iter(self._shown([self.whole.get(kind, id_)])), None)

    def all(self, kind: type[T]) -> list[T]:
        return self._shown(self.whole.all(kind))

    def find(self, kind: type[T], **where: str) -> list[T]:
        ((index, key),) = where.items()
        return [it for it in self._shown(self.whole.find(kind, **where)) if key in KINDS[kind].indexes[index](it)]


class DryRun(Tx):
    """A copy of a transaction that is never committed. It lacks the objects of other stacks, and has all else whole."""

    def __init__(self, grant: Grant, tx: Tx) -> None:
        super().__init__(tx._tables, tx.overlay, tx._version, tx.now)
        self.scope = Scope(grant, tx.before())

    def _has(self, obj: Any) -> bool:
        """The key's volumes may need the password of the default backups. Its own rules keep it from using that."""
        if isinstance(obj, Secret) and obj.spec.name in [it.password_secret for it in self.all(DefaultBackups)]:
            return True
        return type(obj) not in OF_STACKS or (type(obj), obj.id) in self.written or self.scope.knows(obj)

    def get(self, kind: type[T], id_: str) -> T | None:
        found = super().get(kind, id_)
        return found if self._has(found) else None

    def all(self, kind: type[T]) -> list[T]:
        return list(filter(self._has, super().all(kind)))

    def find(self, kind: type[T], **where: str) -> list[T]:
        return list(filter(self._has, super().find(kind, **where)))
