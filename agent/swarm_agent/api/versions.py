"""The supported API versions, and the fields that older versions lack."""

from __future__ import annotations

import json
import re
from functools import cache
from typing import Any
from urllib.parse import parse_qsl, urlencode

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


def raise_version(target: str, version: ApiVersion) -> str:
    """Return a request's path and query with a newer version in place of its own."""
    asked, rest = split_version(target)
    path, _, query = rest.partition("?")
    if path == "/images/json" and asked == (1, 24):  # later versions would ignore its `filter`, and list all images
        parameters = dict(parse_qsl(query))
        if pattern := parameters.pop("filter", ""):
            rest = f"{path}?{urlencode(parameters | {'filters': _add_reference(parameters.get('filters'), pattern)})}"
    return f"/v{show(version)}{rest}"


def _add_reference(filters: str | None, pattern: str) -> str:
    """Filters are a JSON object whose values are all lists, or all objects. The engine reports malformed ones."""
    try:
        given = dict(json.loads(filters or "{}"))
    except (TypeError, ValueError):
        return filters or ""
    has_lists = any(isinstance(values, list) for values in given.values())
    return json.dumps({"reference": [pattern] if has_lists else {pattern: True}, **given})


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


def adjust(body: Any, version: ApiVersion, *, has_all_fields: bool = False) -> Any:
    """Drop the fields that the client's API version does not have. Move old clients' networks to the task template."""
    kind: Any = type(body)
    if not has_all_fields:
        body = _without(body, _newer(kind, version))
    if isinstance(body, ServiceSpec) and version < (1, 44) and body.networks:
        task = body.task_template
        body = replace(body, task_template=replace(task, networks=task.networks or body.networks), networks=[])
    return body


@cache
def _newer(kind: type[Any], version: ApiVersion) -> dict[str, Any]:
    """The fields introduced after a version, as a tree: {"resources": {"swap_bytes": {}}}."""
    tree: dict[str, Any] = {}
    for path, since in _FIELDS.get(kind, {}).items():
        if version < since:
            branch = tree
            for name in path.split("."):
                branch = branch.setdefault(name, {})
    return tree


@cache
def _empty(kind: type[Any]) -> Any:
    """The struct with all fields at their defaults."""
    return kind()


def _without(obj: Any, fields: dict[str, Any]) -> Any:
    """Reset the given tree of fields to their defaults in a struct or a list of structs. Copies only structs that
    change, because few requests set these fields."""
    if not obj or not fields:
        return obj
    if isinstance(obj, list):
        return [_without(item, fields) for item in obj]
    kind: Any = type(obj)
    empty, changes = _empty(kind), {}
    for name, inner in fields.items():
        old = getattr(obj, name)
        new = _without(old, inner) if inner else getattr(empty, name)
        if new is not old and new != old:
            changes[name] = new
    return replace(obj, **changes) if changes else obj
