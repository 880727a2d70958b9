"""The supported API versions, and the fields that older versions lack."""

from __future__ import annotations

import re
from typing import Any

from msgspec.structs import replace

from swarm_agent.model.errors import BadRequest
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.specs import ServiceSpec

ApiVersion = tuple[int, int]

NEWEST: ApiVersion = (1, 51)
"""The newest version implemented here. Clients get the older of this and the engine's version."""

OLDEST: ApiVersion = (1, 24)

_PREFIX = re.compile(r"/v(\d{1,4})\.(\d{1,4})(/.*)")


def split_version(path: str) -> tuple[ApiVersion | None, str]:
    """`/v1.41/services` as ((1, 41), "/services"); None without a prefix."""
    match = _PREFIX.fullmatch(path)
    if match is None:
        return None, path
    return (int(match[1]), int(match[2])), match[3]


def parse_version(text: str) -> ApiVersion | None:
    """`1.41` as (1, 41); None for anything else."""
    major, _, minor = text.partition(".")
    return (int(major), int(minor)) if major.isdecimal() and minor.isdecimal() else None


def show(version: ApiVersion) -> str:
    return f"{version[0]}.{version[1]}"


def check_version(asked: ApiVersion | None, newest: ApiVersion) -> ApiVersion:
    """Return the requested version, or `newest` if there is none. Raises BadRequest if it is unsupported."""
    if asked is None:
        return newest
    if asked < OLDEST:
        raise BadRequest(
            f"client version {show(asked)} is too old. Minimum supported API version is {show(OLDEST)}, "
            "please upgrade your client to a newer version"
        )
    if asked > newest:
        raise BadRequest(f"client version {show(asked)} is too new. Maximum supported API version is {show(newest)}")
    return asked


_CONTAINER = "task_template.container_spec"
_FIELDS: dict[type[Any], dict[str, ApiVersion]] = {
    InitRequest: {"default_addr_pool": (1, 39), "subnet_size": (1, 39), "data_path_port": (1, 40)},
    ServiceSpec: {
        "mode.replicated_job": (1, 41),
        "mode.global_job": (1, 41),
        "task_template.placement.max_replicas": (1, 40),
        "task_template.resources.limits.pids": (1, 41),
        "task_template.resources.swap_bytes": (1, 52),
        "task_template.resources.memory_swappiness": (1, 52),
        f"{_CONTAINER}.sysctls": (1, 40),
        f"{_CONTAINER}.configs.runtime": (1, 40),
        f"{_CONTAINER}.privileges.credential_spec.config": (1, 40),
        f"{_CONTAINER}.capability_add": (1, 41),
        f"{_CONTAINER}.capability_drop": (1, 41),
        f"{_CONTAINER}.ulimits": (1, 41),
        f"{_CONTAINER}.healthcheck.start_interval": (1, 44),
        f"{_CONTAINER}.privileges.seccomp": (1, 44),
        f"{_CONTAINER}.privileges.app_armor": (1, 44),
        f"{_CONTAINER}.privileges.no_new_privileges": (1, 44),
        f"{_CONTAINER}.oom_score_adj": (1, 46),
        f"{_CONTAINER}.mounts.tmpfs_options.options": (1, 46),
    },
}
"""The API version that introduced each field."""


def adjust(body: Any, version: ApiVersion) -> Any:
    """Drop the fields that the client's API version does not have. Move old clients' networks to the task template."""
    for path, since in _FIELDS.get(type(body), {}).items():
        if version < since:
            body = _without(body, path)
    if isinstance(body, ServiceSpec) and version < (1, 44) and body.networks:
        task = body.task_template
        body = replace(body, task_template=replace(task, networks=task.networks or body.networks), networks=[])
    return body


def _without(obj: Any, path: str) -> Any:
    """Reset the field at a dotted path to its default, in a struct or in each struct of a list."""
    if isinstance(obj, list):
        return [_without(item, path) for item in obj]
    name, _, rest = path.partition(".")
    old = getattr(obj, name)
    if old is None:
        return obj
    new = _without(old, rest) if rest else getattr(type(obj)(), name)
    return obj if new is old else replace(obj, **{name: new})
