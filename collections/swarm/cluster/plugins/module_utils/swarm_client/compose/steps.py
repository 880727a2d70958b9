"""Works out what a deployment needs to know about each service, beyond its options."""

from __future__ import annotations

import functools
from typing import Any

from ..deploy.desired import Step
from .mounts import is_plain_volume, is_tied_to_host
from .networking import list_ipv4_ports, list_opened_ports
from .nodes import Node
from .order import read_links, to_cluster_name

_KEYS = {
    "CapabilityAdd": "cap_add",
    "CapabilityDrop": "cap_drop",
    "Configs": "configs",
    "Dir": "working_dir",
    "GenericResources": "deploy.resources",
    "Healthcheck": "healthcheck",
    "Hostname": "hostname",
    "Hosts": "extra_hosts",
    "Image": "image",
    "Labels": "deploy.labels labels links",
    "LogDriver": "logging",
    "Mode": "deploy.mode deploy.replicas scale",
    "Mounts": "volumes tmpfs",
    "Networks": "networks network_mode",
    "OomScoreAdj": "oom_score_adj",
    "Placement": "deploy.placement",
    "Ports": "ports",
    "Privileges": "security_opt",
    "Resources": "deploy.resources cpus mem_limit mem_reservation",
    "Secrets": "secrets",
    "StopSignal": "stop_signal",
    "Sysctls": "sysctls",
    "Ulimits": "ulimits",
    **{f"swarm.task.{key}": key for key in ("depends_on", "devices", "gpus", "ipc", "pid", "privileged", "runtime")},
}
"""For each field or label of a spec that the cluster may refuse, the keys that set it."""


def make_step(
    service: Node, params: dict[str, Any], after: dict[str, str], build: str | None, local: list[str]
) -> Step:
    """Return a service's deployment step. `local` are its host resources, from one_machine.py."""
    is_placed = bool(params["placement"]["constraints"]) or params.get("mode", "").startswith("global")
    plain = [mount["source"] for mount in params["mounts"] if is_plain_volume(mount)]
    fixed = [mount for mount in params["mounts"] if is_tied_to_host(mount) and not is_plain_volume(mount)]
    tied = bool(params.get("devices") or fixed or set(local) - set(plain))
    followed = [to_cluster_name(name) for name, entry in service["depends_on"].items() if entry.get("restart")]
    return Step(
        after=after,
        restarts_with=[short for short in followed if short in after],
        failure_action=service["deploy"]["update_config"].get("failure_action", ""),
        build=build,
        pull=service.get("pull_policy", "").startswith(("always", "daily", "weekly", "every_", "refresh")),
        never_pulls=service.get("pull_policy") == "never" and not build and "@" not in params["image"],
        links=read_links(service),
        stays=not is_placed and (tied or bool(plain)),
        tied=tied and not is_placed,
        volumes=plain,
        # The project's own have the stack's label.
        external=[mount["source"] for mount in params["mounts"] if is_plain_volume(mount) and "labels" not in mount],
        local=local,
        opened_ports=list_opened_ports(service),
        ipv4_ports=list_ipv4_ports(service),
        places=_locate_fields(service),
    )


def _locate_fields(service: Node) -> dict[str, str]:
    """Return the file and line that set each field. A field that several keys set uses the service's own line."""
    found = {"": service.locate_message("")}
    for part, keys in _KEYS.items():
        nodes = [functools.reduce(Node.__getitem__, key.split("."), service) for key in keys.split()]
        if len(written := list(filter(None, nodes))) == 1:
            found[part] = written[0].locate_message("")
    labels = (*service["labels"].items(), *service["deploy"]["labels"].items())
    found |= {name: node.locate_message("") for name, node in labels if name.startswith(("swarm.", "com.docker."))}
    return found
