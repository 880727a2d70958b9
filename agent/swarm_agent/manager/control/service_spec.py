"""Service spec validation that needs no cluster state."""

from __future__ import annotations

import re

from swarm_agent.manager.predicates import mode_of
from swarm_agent.model import limits
from swarm_agent.model.base import MAX_INT64
from swarm_agent.model.errors import InvalidArgument, UnknownError, concerning
from swarm_agent.model.routing import answer_checks
from swarm_agent.model.service import extensions
from swarm_agent.model.specs import ContainerSpec, EndpointSpec, HealthConfig, ServiceMode, ServiceSpec, TaskSpec
from swarm_agent.model.volume.merged_folders import FILES, files_of
from swarm_agent.model.volume.project_folders import CONTENT
from swarm_client.rules import constraints

from .names import validate_name

MILLISECOND = 1_000_000
MIN_NANO_CPUS = 1_000_000
MIN_MEMORY = 4 * 1024 * 1024

_HOST = r"(?:(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9])(?:\.(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9]))*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?"  # fmt: skip  # noqa: E501
_PATH_PART = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_IMAGE = re.compile(
    rf"(?:{_HOST}/)?{_PATH_PART}(?:/{_PATH_PART})*"
    r"(?::[\w][\w.-]{0,127})?(?:@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,})?",
    re.ASCII,
)
_IMAGE_ID = re.compile(r"[a-f0-9]{64}")
MAX_IMAGE = limits.IMAGE.most


def validate(spec: ServiceSpec) -> None:
    """Check a normalized spec. Raises InvalidArgument, or UnknownError for constraints, with Swarm's texts."""
    validate_name(spec.name)
    job = mode_of(spec).is_job
    _labels(spec, job=job)
    _task(spec.task_template)
    _mode(spec.mode)
    if spec.update_config is not None:
        if job:
            raise InvalidArgument("Jobs may not have an update config")
        _not_negative("update-delay", spec.update_config.delay)
        _not_negative("update-monitor", spec.update_config.monitor)
        if not 0 <= spec.update_config.max_failure_ratio <= 1:
            raise InvalidArgument("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1")
    if spec.endpoint_spec is not None:
        _endpoint(spec.endpoint_spec)
    _bound_ports(spec)


def _bound_ports(spec: ServiceSpec) -> None:
    """A mistyped number must not leave the port open on all addresses."""
    ports = spec.endpoint_spec.ports if spec.endpoint_spec is not None else []
    declared = {extensions.bound_port(port) for port in ports if port.publish_mode != "host"}
    if unknown := extensions.bound_ports(spec.labels).keys() - declared:
        published, target, protocol = min(unknown)
        raise InvalidArgument(
            f"label {extensions.PUBLISH_PORTS}: the service does not publish {published or ''}:{target}/{protocol} "
            "in ingress mode"
        )


@concerning("Labels")
def _labels(spec: ServiceSpec, *, job: bool) -> None:
    try:
        extensions.check(spec.labels, job=job)
        answer_checks.check_label(spec)
    except ValueError as error:
        raise InvalidArgument(str(error)) from None


@concerning("Placement")
def _placement(task: TaskSpec) -> None:
    try:
        constraints.parse_constraints(task.placement.constraints if task.placement is not None else ())
    except constraints.ConstraintError as error:
        raise UnknownError(str(error)) from None


def _task(task: TaskSpec) -> None:
    for part in (task.resources.limits, task.resources.reservations) if task.resources is not None else ():
        if part is not None:
            _resources(part.nano_cpus, part.memory_bytes)
    if task.restart_policy is not None:
        _not_negative("restart-delay", task.restart_policy.delay)
        _not_negative("restart-window", task.restart_policy.window)
    _placement(task)
    container = task.container_spec
    if container is None:
        raise InvalidArgument("TaskSpec: missing runtime")
    _secrets(container)
    _configs(container)
    _image(container)
    _mounts(container)
    if container.healthcheck is not None:
        _health(container.healthcheck)


@concerning("Resources")
def _resources(nano_cpus: int, memory_bytes: int) -> None:
    if nano_cpus and nano_cpus < MIN_NANO_CPUS:
        raise InvalidArgument(f"invalid cpu value {nano_cpus / 1e9:g}: Must be at least 0.001")
    if memory_bytes and memory_bytes < MIN_MEMORY:
        raise InvalidArgument(f"invalid memory value {memory_bytes}: Must be at least 4MiB")


def _not_negative(option: str, duration: int | None) -> None:
    if duration is not None and duration < 0:
        raise InvalidArgument(f"TaskSpec: {option} cannot be negative")


@concerning("Mode")
def _mode(mode: ServiceMode) -> None:
    if mode.replicated is not None and not 0 <= (mode.replicated.replicas or 0) <= MAX_INT64:
        raise InvalidArgument("Number of replicas must be non-negative")
    if mode.replicated_job is not None:
        if not 0 <= (mode.replicated_job.max_concurrent or 0) <= MAX_INT64:
            raise InvalidArgument("Maximum concurrent jobs must not be negative")
        if not 0 <= (mode.replicated_job.total_completions or 0) <= MAX_INT64:
            raise InvalidArgument("Total completed jobs must not be negative")


@concerning("Image")
def _image(container: ContainerSpec) -> None:
    if not container.image:
        raise InvalidArgument("ContainerSpec: image reference must be provided")
    if not valid_image(container.image):
        raise InvalidArgument(f'ContainerSpec: "{container.image}" is not a valid repository/tag')


@concerning("Mounts")
def _mounts(container: ContainerSpec) -> None:
    targets = set()
    for mount in container.mounts:
        if mount.target in targets:
            raise InvalidArgument(f"ContainerSpec: duplicate mount point: {mount.target}")
        if mount.type == CONTENT and not valid_image(mount.source):
            raise InvalidArgument(
                f"ContainerSpec: the mount at {mount.target} has the type {CONTENT}, so its source must be an image, "
                f'but "{mount.source}" is not a valid repository/tag'
            )
        if (files := files_of(mount)) and not valid_image(files):
            raise InvalidArgument(
                f'ContainerSpec: the label {FILES} has "{files}", which is not a valid repository/tag'
            )
        targets.add(mount.target)


def valid_image(image: str) -> bool:
    """True for a valid image reference: [HOST[:PORT]/]PATH[:TAG][@DIGEST], but not a bare image id."""
    return len(image) <= MAX_IMAGE and _IMAGE.fullmatch(image) is not None and not _IMAGE_ID.fullmatch(image)


@concerning("Healthcheck")
def _health(health: HealthConfig) -> None:
    for name, value in (
        ("Interval", health.interval),
        ("Timeout", health.timeout),
        ("StartPeriod", health.start_period),
        ("StartInterval", health.start_interval),
    ):
        if value and value < MILLISECOND:
            raise InvalidArgument(f"ContainerSpec: {name} in HealthConfig cannot be less than 1ms")
    if health.retries < 0:
        raise InvalidArgument("ContainerSpec: Retries in HealthConfig cannot be negative")


@concerning("Secrets")
def _secrets(container: ContainerSpec) -> None:
    targets: dict[str, str] = {}
    for ref in container.secrets:
        if not ref.secret_id or not ref.secret_name:
            raise InvalidArgument("malformed secret reference")
        if ref.file is None:
            raise InvalidArgument("malformed secret reference, no target provided")
        _target("secret", ref.file.name, ref.secret_name, targets)


@concerning("Configs")
def _configs(container: ContainerSpec) -> None:
    targets: dict[str, str] = {}
    runtime = set()
    for ref in container.configs:
        if not ref.config_id or not ref.config_name:
            raise InvalidArgument("malformed config reference")
        if ref.file is not None:
            _target("config", ref.file.name, ref.config_name, targets)
        else:
            runtime.add(ref.config_id)
    credentials = container.privileges.credential_spec if container.privileges is not None else None
    if credentials is not None and credentials.config and credentials.config not in runtime:
        raise InvalidArgument(
            f"CredentialSpec references config '{credentials.config}', but that config isn't in config references "
            "with RuntimeTarget"
        )


def _target(kind: str, file: str, name: str, targets: dict[str, str]) -> None:
    if not file:
        raise InvalidArgument(f"malformed file {kind} reference, invalid target file name provided")
    if file in targets:
        raise InvalidArgument(f"{kind} references '{targets[file]}' and '{name}' have a conflicting target: '{file}'")
    targets[file] = name


@concerning("Ports")
def _endpoint(spec: EndpointSpec) -> None:
    published = set()
    for port in spec.ports:
        if spec.mode == "dnsrr" and port.publish_mode == "ingress":
            raise InvalidArgument("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
        if not port.published_port:
            continue
        key = (port.published_port, port.protocol)
        if key in published:
            raise InvalidArgument("EndpointSpec: duplicate published ports provided")
        published.add(key)
