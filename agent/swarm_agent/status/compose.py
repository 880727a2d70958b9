"""A service as a compose file, for people who want to copy or compare it.

`docker stack deploy` creates the same service from it. Networks, volumes, secrets and configs are marked as external,
because they already exist.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping
from functools import partial
from typing import Any

import yaml
from msgspec.structs import replace

from swarm_agent.access.previews import locate_variables
from swarm_agent.manager.predicates import Mode, mode_of
from swarm_agent.model import specs
from swarm_agent.model.objects import Network, Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.variables import Variable, VariableRecord
from swarm_agent.store.view import Reader
from swarm_client.rules.values import format_duration

HIDDEN = "…"
_SHORTEST = 4  # a shorter value would be found in any label
_AMBIGUOUS = re.compile(r"([-+.\d][\w.+-]*|[yYnN])$")
"""Text that Docker's YAML may read as a number or a boolean, although PyYAML does not: 1e3, 0o7, y."""


def compose(view: Reader, service: Service, *, redact: bool = False) -> str:
    """Render the service as YAML. `redact`: hide what often has passwords: commands, and the values of variables and
    labels. If the stack has stored variables, all but the labels without such a value are always hidden."""
    spec, container = service.spec, service.spec.task_template.container
    networks = spec.task_template.networks or spec.networks
    names = {one.target: network_name(view, one.target) for one in networks}
    stack = locate_variables(view, spec.labels.get(STACK, ""))
    stored = [it.data or "" for it in view.find(Variable, stack=stack)]
    stored += [it.data for it in view.find(VariableRecord, stack=stack) if it.data]  # the service may still have these
    if stored or redact:
        hide = _without_values if redact else partial(_labels_without, stored=stored)
        container = replace(_without_commands(container), labels=hide(container.labels))
        spec = replace(spec, labels=hide(spec.labels))
    body = {
        **_container(container, redact_env=redact or bool(stored)),
        "networks": {names[one.target]: {"aliases": one.aliases or [spec.name]} for one in networks},
        "ports": _ports(spec),
        "secrets": [_file(one.secret_name, one.file) for one in container.secrets],
        "configs": [_file(one.config_name, one.file) for one in container.configs],
        "deploy": _deploy(spec),
    }
    volumes = [one.source for one in container.mounts if one.source and one.type in ("", "volume")]
    document = {
        "services": {spec.name: body},
        "networks": {name: {"external": True} for name in names.values()},
        "volumes": {name: {"external": True} for name in volumes},
        "secrets": {one.secret_name: {"external": True} for one in container.secrets},
        "configs": {one.config_name: {"external": True} for one in container.configs},
    }
    escaped = _escape_dollars(_without_empty(document))
    return yaml.dump(escaped, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=sys.maxsize)


def _without_commands(container: specs.ContainerSpec) -> specs.ContainerSpec:
    """A command may hold a value that is no longer stored, so all of it is hidden."""
    check = container.healthcheck
    command = [HIDDEN] if container.command else []
    healthcheck = replace(check, test=[check.test[0], HIDDEN]) if check and check.test[1:] else check
    return replace(container, command=command, args=[HIDDEN] if container.args else [], healthcheck=healthcheck)


def _without_values(labels: Mapping[str, str]) -> dict[str, str]:
    return {name: text and HIDDEN for name, text in labels.items()}


def _labels_without(labels: Mapping[str, str], stored: list[str]) -> dict[str, str]:
    values = [value for value in stored if len(value) >= _SHORTEST]
    return {name: HIDDEN if any(value in text for value in values) else text for name, text in labels.items()}


def network_name(view: Reader, target: str) -> str:
    """The name of a network that a spec gives by name or id."""
    network = view.get(Network, target)
    return network.spec.name if network is not None else target


def _container(spec: specs.ContainerSpec, *, redact_env: bool) -> dict[str, Any]:
    pairs = [entry.partition("=") for entry in spec.env]
    dns = spec.dns_config or specs.DNSConfig()
    return {
        "image": spec.image.partition("@")[0],
        "entrypoint": spec.command,
        "command": spec.args,
        "hostname": spec.hostname,
        "user": spec.user,
        "group_add": spec.groups,
        "working_dir": spec.dir,
        "environment": Texts({name: HIDDEN if redact_env and value else value for name, _, value in pairs}),
        "labels": _labels(spec.labels),
        "init": spec.init,
        "tty": spec.tty or None,
        "stdin_open": spec.open_stdin or None,
        "read_only": spec.read_only or None,
        "stop_signal": spec.stop_signal,
        "stop_grace_period": duration(spec.stop_grace_period),
        "cap_add": spec.capability_add,
        "cap_drop": spec.capability_drop,
        "sysctls": Texts(spec.sysctls),
        "ulimits": {one.name: {"soft": one.soft, "hard": one.hard} for one in spec.ulimits},
        "extra_hosts": [":".join((name, address)) for address, _, name in (one.partition(" ") for one in spec.hosts)],
        "dns": dns.nameservers,
        "dns_search": dns.search,
        "healthcheck": _health(spec.healthcheck or specs.HealthConfig()),
        "volumes": [_mount(one) for one in spec.mounts],
    }


def _labels(labels: Mapping[str, str]) -> Texts:
    """Drop the labels that `docker stack deploy` sets itself."""
    return Texts({name: text for name, text in labels.items() if not name.startswith("com.docker.stack.")})


def _health(check: specs.HealthConfig) -> dict[str, Any]:
    return {
        "test": check.test,
        "interval": duration(check.interval),
        "timeout": duration(check.timeout),
        "start_period": duration(check.start_period),
        "retries": check.retries or None,
    }


def _mount(mount: specs.Mount) -> dict[str, Any]:
    size = mount.tmpfs_options.size_bytes if mount.tmpfs_options is not None else 0
    return {
        "type": mount.type or "volume",
        "source": mount.source,
        "target": mount.target,
        "read_only": mount.read_only or None,
        "tmpfs": {"size": size} if size else None,
    }


def _file(name: str, file: Any) -> Any:
    if file is None or file.name in ("", name):
        return name
    return {"source": name, "target": file.name}


def _ports(spec: specs.ServiceSpec) -> list[dict[str, Any]]:
    ports = spec.endpoint_spec.ports if spec.endpoint_spec is not None else ()
    return [_port(port) for port in ports]


def _port(port: specs.PortConfig) -> dict[str, Any]:
    return {
        "target": port.target_port,
        "published": port.published_port or None,
        "protocol": port.protocol if port.protocol not in ("", "tcp") else None,
        "mode": port.publish_mode if port.publish_mode == "host" else None,
    }


def _deploy(spec: specs.ServiceSpec) -> dict[str, Any]:
    mode, replicated, job = mode_of(spec), spec.mode.replicated, spec.mode.replicated_job
    task = spec.task_template
    resources = task.resources or specs.ResourceRequirements()
    endpoint = spec.endpoint_spec.mode if spec.endpoint_spec is not None else ""
    replicas = replicated.replicas if replicated is not None else job.total_completions if job is not None else None
    return {
        "mode": mode.value if mode is not Mode.REPLICATED else None,
        "replicas": replicas,
        "endpoint_mode": endpoint if endpoint != "vip" else None,
        "labels": _labels(spec.labels),
        "placement": _placement(task.placement or specs.Placement()),
        "resources": {"limits": _resources(resources.limits), "reservations": _resources(resources.reservations)},
        "restart_policy": _restart(task.restart_policy or specs.RestartPolicy()),
        "update_config": _update(spec.update_config),
        "rollback_config": _update(spec.rollback_config),
    }


def _placement(placement: specs.Placement) -> dict[str, Any]:
    spread = [one.spread.spread_descriptor for one in placement.preferences if one.spread is not None]
    return {
        "constraints": placement.constraints,
        "preferences": [{"spread": one} for one in spread],
        "max_replicas_per_node": placement.max_replicas or None,
    }


def _resources(part: specs.Limits | specs.Resources | None) -> dict[str, Any] | None:
    if part is None:
        return None
    return {"cpus": f"{part.nano_cpus / 1e9:g}" if part.nano_cpus else None, "memory": part.memory_bytes or None}


def _restart(policy: specs.RestartPolicy) -> dict[str, Any]:
    return {
        "condition": policy.condition,
        "delay": duration(policy.delay),
        "max_attempts": policy.max_attempts,
        "window": duration(policy.window),
    }


def _update(config: specs.UpdateConfig | None) -> dict[str, Any] | None:
    if config is None:
        return None
    return {
        "parallelism": config.parallelism,
        "delay": duration(config.delay),
        "monitor": duration(config.monitor),
        "failure_action": config.failure_action,
        "max_failure_ratio": config.max_failure_ratio or None,
        "order": config.order,
    }


def duration(ns: int | None) -> str | None:
    """Format nanoseconds as a compose duration, such as "1m30s". Returns None for 0 or None."""
    return format_duration(ns) if ns else None


# --- YAML ------------------------------------------------------------------------------------------------------------


class Texts(dict[str, str]):
    """A mapping of user-supplied strings. Empty values are meaningful, so `_without_empty` keeps them."""


def _without_empty(value: Any) -> Any:
    """Remove empty values from mappings, recursively."""
    if isinstance(value, Mapping) and not isinstance(value, Texts):
        parts = {key: _without_empty(part) for key, part in value.items()}
        return {key: part for key, part in parts.items() if part not in ({}, [], "", None)}
    return [_without_empty(part) for part in value] if isinstance(value, list) else value


def _escape_dollars(value: Any) -> Any:
    """Double each $ in the values, because a single one starts a variable."""
    if isinstance(value, dict):
        return {key: _escape_dollars(part) for key, part in value.items()}
    if isinstance(value, list):
        return [_escape_dollars(part) for part in value]
    return value.replace("$", "$$") if isinstance(value, str) else value


class _Dumper(yaml.SafeDumper):
    """Quotes ambiguous text."""

    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        """The web page knows a hidden value by its double quotes."""
        return super().represent_scalar(tag, value, '"' if value == HIDDEN else style)


_Dumper.add_implicit_resolver("!ambiguous", _AMBIGUOUS, None)
