"""Removes what may hold the value of a variable, for the role `view`.

A Compose file can put a variable into any text. So a spec keeps only the texts that name or place things, which `ps`
and `explain` show: names, images, volumes, networks, ports, constraints, and most of the cluster's own labels.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from msgspec.structs import replace

from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import BackupPlan, BackupState
from swarm_agent.model.objects import Config, Network, Secret, Service, Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ContainerSpec, Driver, HealthConfig, Mount, ServiceSpec, TaskSpec, VolumeOptions
from swarm_agent.model.stack.deployments import KeptService, Retired
from swarm_agent.model.stack.variables import Variable, VariableRecord
from swarm_agent.model.volume.volumes import Volume
from swarm_client.rules.label_rules import Place
from swarm_client.rules.label_table import TABLE

from .labels import IMAGE

HIDDEN = "(hidden)"

_FREE_TEXT = (backup_labels.COMMAND, backup_labels.VERIFY_COMMAND, ".header.NAME")
_DIGESTS = ("swarm.cluster.content", "swarm.cluster.registry_login", "swarm.deploy.data")  # they confirm a guess


def _label(place: Place, name: str, text: str) -> str:
    """The result stays valid, so that routes and backup plans can still be read."""
    if name in (STACK, IMAGE):
        return text
    row = TABLE.find(name, place)
    if row is None or row.name.endswith((*_FREE_TEXT, *_DIGESTS)):
        return HIDDEN
    return text.partition("?")[0] if row.name.endswith((".forward_auth", ".forward_auth_sign_in")) else text


def _labels(place: Place, labels: Mapping[str, str]) -> dict[str, str]:
    return {name: _label(place, name, text) for name, text in labels.items()}


def _driver(driver: Driver | None) -> Driver | None:
    return driver and Driver(driver.name, dict.fromkeys(driver.options, HIDDEN))


def _mount(mount: Mount) -> Mount:
    options = mount.volume_options and VolumeOptions(
        labels=_labels(Place.MOUNT, mount.volume_options.labels),
        driver_config=_driver(mount.volume_options.driver_config),
    )
    source = HIDDEN if mount.type == "bind" else mount.source
    return Mount(type=mount.type, source=source, target=mount.target, read_only=mount.read_only, volume_options=options)


def _health(health: HealthConfig) -> HealthConfig:
    return health if health.test in ([], ["NONE"]) else replace(health, test=["CMD", HIDDEN])


def _container(spec: ContainerSpec) -> ContainerSpec:
    return ContainerSpec(
        image=spec.image,
        labels=_labels(Place.TASK, spec.labels),
        env=[f"{entry.partition('=')[0]}={HIDDEN}" for entry in spec.env if "=" in entry],
        tty=spec.tty,
        mounts=list(map(_mount, spec.mounts)),
        stop_grace_period=spec.stop_grace_period,
        healthcheck=spec.healthcheck and _health(spec.healthcheck),
        secrets=spec.secrets,
        configs=spec.configs,
    )


def _template(spec: TaskSpec) -> TaskSpec:
    container = spec.container_spec and _container(spec.container_spec)
    networks = [replace(it, driver_opts={}) for it in spec.networks]
    return replace(spec, container_spec=container, networks=networks, log_driver=_driver(spec.log_driver))


def _spec(spec: ServiceSpec) -> ServiceSpec:
    labels = _labels(Place.SERVICE, spec.labels)
    networks = [replace(it, driver_opts={}) for it in spec.networks]
    return replace(spec, labels=labels, task_template=_template(spec.task_template), networks=networks)


def _service(service: Service) -> Service:
    previous = service.previous_spec
    formers = [replace(former, labels=_labels(Place.SERVICE, former.labels)) for former in service.former_routes]
    return replace(service, spec=_spec(service.spec), previous_spec=previous and _spec(previous), former_routes=formers)


def _task(task: Task) -> Task:
    labels = _labels(Place.SERVICE, task.service_labels)
    attachments = [replace(it, network=_network(it.network)) for it in task.networks_attachments]
    return replace(task, spec=_template(task.spec), service_labels=labels, networks_attachments=attachments)


def _network(network: Network) -> Network:
    return replace(network, spec=replace(network.spec, labels=_labels(Place.NETWORK, network.spec.labels)))


def _blob(blob: Any) -> Any:
    return blob and replace(blob, spec=replace(blob.spec, labels=_labels(Place.SECRET, blob.spec.labels), data=""))


def _plan(plan: BackupPlan) -> BackupPlan:
    return replace(plan, command=plan.command and HIDDEN)


def _backups(state: BackupState) -> BackupState:
    return replace(state, plan=_plan(state.plan), former=[replace(it, plan=_plan(it.plan)) for it in state.former])


_WITHOUT_VALUES: dict[type, Callable[[Any], Any]] = {
    Service: _service,
    Task: _task,
    Network: _network,
    Secret: _blob,
    Config: _blob,
    Volume: lambda volume: replace(volume, labels=_labels(Place.MOUNT, volume.labels)),
    BackupState: _backups,
    KeptService: lambda kept: replace(kept, spec=_spec(kept.spec), networks={}),
    Retired: lambda retired: replace(retired, secret=_blob(retired.secret), config=_blob(retired.config)),
    Variable: lambda variable: replace(variable, data=None),
    VariableRecord: lambda record: replace(record, data=None),
}


def without_values(obj: Any) -> Any:
    return _WITHOUT_VALUES.get(type(obj), lambda same: same)(obj)
