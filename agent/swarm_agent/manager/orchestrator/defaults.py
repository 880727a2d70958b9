"""Swarm's defaults for fields that a spec omits.

Specs are stored without these defaults, so read them through these functions. Durations are nanoseconds.
"""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model import specs
from swarm_agent.model.objects import Cluster, Service
from swarm_agent.model.specs import RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig
from swarm_agent.model.times import SECOND

STOP_TIMEOUT = 60 * SECOND
"""How long a replacement waits for its predecessor to stop before it starts anyway (SwarmKit's value)."""


def restart_policy(spec: TaskSpec) -> RestartPolicy:
    """The restart policy with defaults. No `max_attempts` means no limit; no `window` means the whole history."""
    policy = spec.restart_policy or RestartPolicy()
    delay = specs.RESTART_DELAY if policy.delay is None else policy.delay
    return replace(policy, condition=policy.condition or "any", delay=delay, max_attempts=policy.max_attempts or 0)


def update_config(service: Service, *, rollback: bool = False) -> UpdateConfig:
    """How the service is updated or rolled back. `parallelism` 0 means all slots at once."""
    return _update_defaults(service.spec.rollback_config if rollback else service.spec.update_config)


def _update_defaults(config: UpdateConfig | None) -> UpdateConfig:
    config = config or UpdateConfig(parallelism=1)
    return replace(
        config,
        failure_action=config.failure_action or "pause",
        monitor=config.monitor or specs.MONITOR,
        order=config.order or "stop-first",
    )


def history_limit(cluster: Cluster | None, spec: TaskSpec) -> int:
    """How many tasks a slot keeps, the live one included; negative: all. A service that limits its restart attempts
    keeps no more than one task for each, as in Swarm."""
    limit = None if cluster is None else cluster.spec.orchestration.task_history_retention_limit
    limit = specs.TASK_HISTORY_LIMIT if limit is None else limit
    attempts = restart_policy(spec).max_attempts
    return attempts + 1 if attempts and not 0 <= limit <= attempts else limit


def with_defaults(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with the defaults filled in, for the API's `insertDefaults`."""
    task = spec.task_template
    container = task.container_spec
    if container is not None:
        grace = specs.STOP_GRACE_PERIOD if container.stop_grace_period is None else container.stop_grace_period
        container = replace(container, stop_grace_period=grace, dns_config=container.dns_config or specs.DNSConfig())
    resources = task.resources or specs.ResourceRequirements()
    restart = restart_policy(task)
    placement = task.placement or specs.Placement()
    task = replace(task, container_spec=container, resources=resources, restart_policy=restart, placement=placement)
    update = _update_defaults(spec.update_config)
    rollback = _update_defaults(spec.rollback_config)
    return replace(spec, task_template=task, update_config=update, rollback_config=rollback)
