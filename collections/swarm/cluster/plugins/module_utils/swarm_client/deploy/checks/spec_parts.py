"""Divides a service's spec into the parts that a line of a compose file can set, each as a text. No I/O."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping

from ...api.answers import Json
from ...api.parts import container_of, file_name_of, labels_of, ports_of, volume_options_of
from ...api.schema import ServiceSpec
from ...resources import blobs
from ...resources.patch import read
from ..changes import CreateBlob, DeclareService, Plan
from ..data.project_folders import PATH, read_mount_labels
from ..desired import parse_environment
from ..state import State, list_mounts

Parts = dict[str, str]
_CONTAINER = "TaskTemplate.ContainerSpec"
FIELDS = {
    "build": f"{_CONTAINER}.Image",
    "command": f"{_CONTAINER}.Args",
    "entrypoint": f"{_CONTAINER}.Command",
    "healthcheck": f"{_CONTAINER}.Healthcheck",
    "user": f"{_CONTAINER}.User",
    "group_add": f"{_CONTAINER}.Groups",
    "hostname": f"{_CONTAINER}.Hostname",
    "working_dir": f"{_CONTAINER}.Dir",
    "extra_hosts": f"{_CONTAINER}.Hosts",
    "dns": f"{_CONTAINER}.DNSConfig",
    "cap_add": f"{_CONTAINER}.CapabilityAdd",
    "cap_drop": f"{_CONTAINER}.CapabilityDrop",
    "read_only": f"{_CONTAINER}.ReadOnly",
    "sysctls": f"{_CONTAINER}.Sysctls",
    "logging": "TaskTemplate.LogDriver",
    "restart": "TaskTemplate.RestartPolicy",
    "network_mode": "TaskTemplate.Networks",
    "mem_limit": "TaskTemplate.Resources.Limits.MemoryBytes",
    "cpus": "TaskTemplate.Resources.Limits.NanoCPUs",
    "scale": "Mode.Replicated.Replicas",
    "deploy.replicas": "Mode.Replicated.Replicas",
    "deploy.resources.limits.memory": "TaskTemplate.Resources.Limits.MemoryBytes",
    "deploy.resources.limits.cpus": "TaskTemplate.Resources.Limits.NanoCPUs",
    "deploy.resources.reservations": "TaskTemplate.Resources.Reservations",
    "deploy.placement.constraints": "TaskTemplate.Placement.Constraints",
}
"""The field of a spec for each key of a service that is one part."""
REST, WHOLE = "further settings", "settings"
"""The part with all that has no part of its own, and the whole spec as a part."""
BLOBS = ("secret ", "config ", "file ")
_NOT_IN_REST = {
    *(field for key, field in FIELDS.items() if key not in ("network_mode", "restart", "dns")),
    *(f"{_CONTAINER}.{name}" for name in ("Env", "Labels", "Mounts", "Secrets", "Configs")),
    *("Name", "Labels", "EndpointSpec.Ports", "TaskTemplate.ForceUpdate", "TaskTemplate.Placement.Platforms"),
}


def read_both_versions(change: DeclareService, state: State, plan: Plan) -> tuple[Parts, Parts]:
    """Return the parts of a service as it is deployed, and as it is planned. A new service has no deployed parts."""
    configs = _read_configs(state)
    configs |= {it.name: it.wanted.data for it in plan.changes if isinstance(it, CreateBlob) and it.kind == "config"}
    planned_blobs = _read_blobs(change.spec, configs)
    planned = read_settings(change.spec) | planned_blobs
    if change.current:
        return read_settings(change.current["Spec"]) | _read_blobs(change.current["Spec"], configs), planned
    departed = state.departed.get(change.name)  # its secrets and configs are gone, so they count as unchanged
    return (read_settings(departed["Spec"]) | planned_blobs if departed else {}), planned


def read_other_services(state: State, names: set[str]) -> list[Parts]:
    """Return the parts of the stack's deployed and departed services, except for those with these names."""
    configs = _read_configs(state)
    running = [it["Spec"] for name, it in state.services.items() if name not in names]
    departed = [it["Spec"] for name, it in state.departed.items() if name not in names]
    return [*(read_settings(spec) | _read_blobs(spec, configs) for spec in running), *map(read_settings, departed)]


def _read_configs(state: State) -> dict[str, bytes]:
    return {name: base64.b64decode(it["Spec"].get("Data", "")) for name, it in state.blobs["config"].items()}


def _spell_rest(spec: ServiceSpec) -> str:
    def drop_parts(fields: Mapping[str, object], prefix: str) -> Json:
        kept = {key: it for key, it in fields.items() if prefix + key not in _NOT_IN_REST}
        return {key: drop_parts(it, f"{prefix}{key}.") if isinstance(it, dict) else it for key, it in kept.items()}

    options = [(mount, volume_options_of(mount)) for mount in list_mounts(spec)]
    mounts = [
        [it.get("ReadOnly"), it.get("TmpfsOptions"), volume.get("DriverConfig"), volume.get("Subpath")]
        for it, volume in options
    ]
    secrets = [blobs.strip_version(it["SecretName"]) for it in container_of(spec).get("Secrets") or []]
    return _spell_value([drop_parts(spec, ""), mounts, secrets])


def read_settings(spec: ServiceSpec) -> Parts:
    """Return the parts of a spec, without its secrets and configs."""
    labels = {**labels_of(spec), **(container_of(spec).get("Labels") or {})}
    parts = {key: _spell_value(read(spec, field)) for key, field in FIELDS.items()}
    parts |= {REST: _spell_rest(spec), WHOLE: _spell_value(spec)}
    parts["image"] = parts["build"].partition("@")[0]
    addresses = [labels.get(f"swarm.publish.{name}") for name in ("ports", "addresses")]
    parts["ports"] = _spell_value([ports_of(spec), *addresses])
    parts |= {f"label {name}": text for name, text in labels.items()}
    parts |= {f"variable {name}": value for name, value in parse_environment(container_of(spec).get("Env")).items()}
    for mount in list_mounts(spec):
        folder = read_mount_labels(mount).get(PATH)
        parts[f"mount at {mount['Target']}"] = folder or mount.get("Source", "")
    return parts


def _read_blobs(spec: ServiceSpec, configs: dict[str, bytes]) -> Parts:
    """Return the content of each config, and the version of each secret."""
    labels = labels_of(spec)
    secrets = [it["SecretName"] for it in container_of(spec).get("Secrets") or []]
    for label in blobs.list_naming_labels("secret", labels):
        secrets += map(str.strip, labels[label].split(","))
    parts = {f"secret {blobs.strip_version(name)}": name for name in secrets}
    for name in (labels[label] for label in blobs.list_naming_labels("config", labels)):
        parts[f"config {blobs.strip_version(name)}"] = configs.get(name, b"").decode(errors="surrogateescape")
    for entry in container_of(spec).get("Configs") or []:
        content = configs.get(entry["ConfigName"], b"").decode(errors="surrogateescape")
        config = blobs.strip_version(entry["ConfigName"])
        parts[f"config {config}"] = parts[f"file {file_name_of(entry)}"] = content
    return parts


def _spell_value(value: object) -> str:
    """Return a text that does not depend on the order of keys, or on whether empty fields are left out."""
    if isinstance(value, dict):
        value = [f"{key}={text}" for key in sorted(value) if (text := _spell_value(value[key]))]
    if isinstance(value, list):
        return " " + "".join(f"{_spell_value(item)} " for item in value) if value else ""
    return value if isinstance(value, str) else json.dumps(value) if value else ""


def has_same_value(value: str, deployed: str, planned: str) -> bool:
    """Return whether a value is in both texts between the same characters. Then something else has changed."""
    pattern = re.compile(f"(?=(.{re.escape(value)}.))", re.DOTALL)
    before, after = (set(pattern.findall(f"\0{text}\0")) for text in (deployed, planned))
    return bool(value and after) and (after <= before or value == deployed)
