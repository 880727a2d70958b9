"""Normalizes a service spec to the form that is stored and returned.

Swarm stores specs in protobuf, so omitted enums come back as the name of their zero value ("any", "pause",
"stop-first", "vip", "tcp", "ingress", "default"). Nothing else is filled in. Tools that compare specs rely on exactly
this behavior. Most unknown enum values are refused.
"""

from __future__ import annotations

import random

from msgspec.structs import replace

from swarm_agent.model import specs
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.volume.project_folders import CONTENT

from .names import random_name

CONDITIONS = ("", "none", "on-failure", "any")
FAILURE_ACTIONS = ("", "pause", "continue", "rollback")
ORDERS = ("", "stop-first", "start-first")
PROTOCOLS = ("tcp", "udp", "sctp")
PUBLISH_MODES = ("ingress", "host")
ISOLATIONS = ("default", "process", "hyperv")
MOUNT_TYPES = ("bind", "volume", "tmpfs", "npipe", "cluster", CONTENT)
PROPAGATIONS = ("", "rprivate", "private", "rshared", "shared", "rslave", "slave")
SECCOMP_MODES = ("", "default", "unconfined", "custom")
APPARMOR_MODES = ("", "default", "disabled")


def normalize_service(spec: specs.ServiceSpec, rng: random.Random) -> specs.ServiceSpec:
    """Return the spec in its stored form. Raises BadRequest for unknown enum values and conflicting modes."""
    return replace(
        spec,
        name=spec.name or random_name(rng),
        task_template=normalize_task(spec.task_template),
        mode=_mode(spec.mode),
        update_config=_update(spec.update_config),
        rollback_config=_update(spec.rollback_config),
        endpoint_spec=_endpoint(spec.endpoint_spec),
    )


def normalize_task(task: specs.TaskSpec) -> specs.TaskSpec:
    if task.runtime not in ("", "container"):
        raise BadRequest("unsupported runtime")
    _not_negative(task.force_update, "TaskTemplate.ForceUpdate")
    if task.container_spec is None:
        raise BadRequest("mismatched Runtime and *Spec fields")
    container = _container(task.container_spec)
    restart = _restart(task.restart_policy)
    placement = _placement(task.placement)
    return replace(task, container_spec=container, restart_policy=restart, placement=placement, runtime="container")


def _container(spec: specs.ContainerSpec) -> specs.ContainerSpec:
    for reference in spec.configs:
        if reference.file is None and reference.runtime is None:
            raise BadRequest("invalid Config: either File or Runtime should be set")
        if reference.file is not None and reference.runtime is not None:
            raise BadRequest("invalid Config: cannot specify both File and Runtime")
    privileges = spec.privileges
    if privileges is not None:
        if privileges.credential_spec is not None:
            _credentials(privileges.credential_spec)
        if privileges.seccomp is not None and privileges.seccomp.mode not in SECCOMP_MODES:
            raise BadRequest("unrecognized Seccomp mode")
        if privileges.seccomp is not None and privileges.seccomp.profile and privileges.seccomp.mode != "custom":
            raise BadRequest("Seccomp.Profile is only allowed when Seccomp.Mode is custom")
        if privileges.app_armor is not None and privileges.app_armor.mode not in APPARMOR_MODES:
            raise BadRequest("unrecognized AppArmor mode")
    isolation = _enum(spec.isolation, ISOLATIONS)
    return replace(spec, isolation=isolation, mounts=[_mount(mount) for mount in spec.mounts])


def _credentials(spec: specs.CredentialSpec) -> None:
    given = [f'"{name}"' for name in ("config", "file", "registry") if getattr(spec, name)]
    if not given:
        raise BadRequest(
            'invalid CredentialSpec: must either provide "file", "registry", or "config" for credential spec'
        )
    if len(given) > 1:
        names = " and ".join(given) if len(given) == 2 else f"{', '.join(given[:-1])}, and {given[-1]}"
        raise BadRequest(f"invalid CredentialSpec: cannot specify both {names} credential specs")


def _mount(mount: specs.Mount) -> specs.Mount:
    kind = mount.type.lower()
    if kind and kind not in MOUNT_TYPES:
        raise BadRequest(f'invalid MountType: "{mount.type}"')
    options = mount.bind_options
    if options is not None:
        if options.propagation not in PROPAGATIONS:
            raise BadRequest(f'invalid MountPropagation: "{options.propagation}"')
        # Drop empty bind options. Non-empty ones get the default propagation if they have none.
        propagation = options.propagation or "rprivate"
        options = None if options == specs.BindOptions() else replace(options, propagation=propagation)
    return replace(mount, type=kind or "bind", bind_options=options)


def _restart(policy: specs.RestartPolicy | None) -> specs.RestartPolicy | None:
    if policy is None:
        return None
    _not_negative(policy.max_attempts, "RestartPolicy.MaxAttempts")
    if policy.condition not in CONDITIONS:
        raise BadRequest(f'invalid RestartCondition: "{policy.condition}"')
    return replace(policy, condition=policy.condition or "any", max_attempts=policy.max_attempts or 0)


def _placement(placement: specs.Placement | None) -> specs.Placement | None:
    if placement is None:
        return None
    _not_negative(placement.max_replicas, "Placement.MaxReplicas")
    return replace(placement, preferences=[item for item in placement.preferences if item.spread is not None])


def _update(config: specs.UpdateConfig | None) -> specs.UpdateConfig | None:
    if config is None:
        return None
    _not_negative(config.parallelism, "UpdateConfig.Parallelism")
    if config.failure_action not in FAILURE_ACTIONS:
        raise BadRequest(f"unrecognized update failure action {config.failure_action}")
    if config.order not in ORDERS:
        raise BadRequest(f"unrecognized update order {config.order}")
    return replace(config, failure_action=config.failure_action or "pause", order=config.order or "stop-first")


def _endpoint(spec: specs.EndpointSpec | None) -> specs.EndpointSpec | None:
    if spec is None:
        return None
    if spec.mode not in ("", "vip", "dnsrr"):
        raise BadRequest(f'invalid resolution mode: "{spec.mode}"')
    return specs.EndpointSpec(mode=spec.mode or "vip", ports=[_port(port) for port in spec.ports])


def _port(port: specs.PortConfig) -> specs.PortConfig:
    for number in (port.target_port, port.published_port):
        if not 0 <= number <= 65535:
            raise BadRequest(f"invalid port number: {number}")
    return replace(port, protocol=_enum(port.protocol, PROTOCOLS), publish_mode=_enum(port.publish_mode, PUBLISH_MODES))


def _enum(word: str, words: tuple[str, ...]) -> str:
    """The word in lower case. As in protobuf's name tables, unknown values fall back to the first one."""
    return word.lower() if word.lower() in words else words[0]


def _mode(mode: specs.ServiceMode) -> specs.ServiceMode:
    given = [item for item in (mode.global_, mode.replicated, mode.replicated_job, mode.global_job) if item is not None]
    if len(given) > 1:
        raise BadRequest("must specify only one service mode")
    if mode.global_ is not None or mode.global_job is not None:
        return mode
    if mode.replicated_job is not None:
        concurrent = mode.replicated_job.max_concurrent
        concurrent = 1 if concurrent is None else concurrent
        total = mode.replicated_job.total_completions
        job = specs.ReplicatedJob(max_concurrent=concurrent, total_completions=concurrent if total is None else total)
        return specs.ServiceMode(replicated_job=job)
    replicas = mode.replicated.replicas if mode.replicated is not None else None
    return specs.ServiceMode(replicated=specs.Replicated(replicas=1 if replicas is None else replicas))


def _not_negative(number: int | None, where: str) -> None:
    """For fields that are unsigned in the API."""
    if number is not None and number < 0:
        raise BadRequest(f"invalid JSON: Expected a number that is not negative, got {number} - at {where}")
