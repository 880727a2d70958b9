"""Expands the short syntax of keys to their long syntax. Each function takes a node and raises ValueError."""

from __future__ import annotations

import ipaddress
import re
import shlex
from collections.abc import Callable
from typing import Any

from .nodes import Node, suggestion
from .scalars import flag, text

PROPAGATIONS = ("rprivate", "private", "rshared", "shared", "rslave", "slave")
_PORT = re.compile(r"(?:(?:(?P<ip>.*):)?(?P<published>[0-9-]*):)?(?P<target>[0-9-]+)(?:/(?P<protocol>\w*))?")
_MOUNT_OPTIONS: dict[str, tuple[str, str, Any]] = {
    "ro": ("", "read_only", True),
    "rw": ("", "read_only", False),
    **dict.fromkeys(("nocopy", "volume-nocopy"), ("volume", "nocopy", True)),
    **{word: ("bind", "selinux", word) for word in "zZ"},
    **{word: ("bind", "propagation", word) for word in PROPAGATIONS},
    **{word: ("", "consistency", word) for word in ("consistent", "cached", "delegated")},
}


def single(node: Node) -> list[Node]:
    """One value stands for a list of one."""
    return [node] if node.value != "" else []


def under(key: str) -> Callable[[Node], dict[str, Node]]:
    """Return an expansion in which the value stands for this key."""
    return lambda node: {key: node}


def words(node: Node) -> list[str]:
    """Split a command as a shell does."""
    try:
        return shlex.split(text(node))
    except ValueError as error:
        raise ValueError(f"cannot split the command into words: {str(error).lower()}") from None


def shell_test(node: Node) -> list[str]:
    """A health check that is a string runs in a shell."""
    return ["CMD-SHELL", text(node)]


def _list(node: Node) -> list[Node]:
    if not isinstance(node.value, list) and node.value != "":
        raise ValueError("expected a list or a mapping, not a single value")
    return [item for item in node if item.value is not None]


def pairs(node: Node) -> dict[str, Node]:
    """Expand a list of NAME=VALUE. A NAME alone has no value."""
    found = {}
    for item in _list(node):
        if isinstance(item.value, dict):
            raise ValueError(f'the item in line {item.line} is not NAME=VALUE; put text that contains ": " in quotes')
        name, sign, value = text(item).partition("=")
        found[name] = item.wrap(value if sign else None)
    return found


def names(node: Node) -> dict[str, Node]:
    """Expand a list of names to a mapping without settings."""
    return {text(item): item.wrap(None) for item in _list(node)}


def dependencies(node: Node) -> dict[str, Node]:
    """Expand a list of services."""
    return {text(item): item.wrap({"condition": "service_started", "required": True}) for item in _list(node)}


def hosts(node: Node) -> dict[str, list[Node]]:
    """Expand a list of NAME=ADDRESS or NAME:ADDRESS."""
    found: dict[str, list[Node]] = {}
    for item in _list(node):
        name, _sign, address = text(item).partition("=" if "=" in text(item) else ":")
        if not name or not address:
            raise ValueError(f"{text(item)!r} is not NAME:ADDRESS")
        found.setdefault(name, []).extend(item.wrap(one) for one in address.split(","))
    return found


def limits(node: Node) -> dict[str, Node]:
    """One number is both the soft and the hard limit."""
    return {"soft": node, "hard": node}


def external(node: Node) -> bool | str | None:
    """Parse `external`. The older form `external: {name: NAME}` gives the name."""
    if not isinstance(node.value, dict):
        return flag(node)
    if any(name != "name" and not name.startswith("x-") for name in node.value):
        raise ValueError("write true, false or {name: NAME}")
    return text(node["name"]) or True


def all_gpus(node: Node) -> list[dict[str, str]]:
    """Expand `gpus: all`."""
    if node.value != "all":
        raise ValueError("write all, or a list such as [{count: 1}]")
    return [{"count": "all"}]


def device(node: Node) -> dict[str, str]:
    """Expand HOST[:CONTAINER][:PERMISSIONS]."""
    source, *rest = text(node).split(":")
    if len(rest) > 2:
        raise ValueError(f"{text(node)!r} is not HOST[:CONTAINER][:PERMISSIONS]")
    permissions = rest.pop() if len(rest) == 2 or (rest and re.fullmatch("[rwm]+", rest[0])) else "rwm"
    return {"source": source, "target": rest[0] if rest else source, "permissions": permissions}


def port_range(given: str) -> range:
    """Parse PORT or FIRST-LAST."""
    match = re.fullmatch(r"([0-9]{1,5})(?:-([0-9]{1,5}))?", given)
    if not match or not int(match[1]) <= int(match[2] or match[1]) <= 65535:
        raise ValueError(f"{given!r} is not a port or a range of ports up to 65535")
    return range(int(match[1]), int(match[2] or match[1]) + 1)


def published(node: Node) -> str | None:
    """Check a published port, which may be a range."""
    if not text(node):
        return None
    found = port_range(text(node))
    return f"{found[0]}-{found[-1]}" if len(found) > 1 else str(found[0])


def address(node: Node) -> str | None:
    """Check an IP address, which may be in brackets."""
    given = text(node).strip("[]")
    try:
        return str(ipaddress.ip_address(given)) if given else None
    except ValueError:
        raise ValueError(f"{given!r} is not an IP address") from None


def ports(node: Node) -> list[dict[str, Any]]:
    """Expand [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL], where the ports may be ranges."""
    match = _PORT.fullmatch(text(node).strip())
    if not match:
        raise ValueError(f"{text(node)!r} is not [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]")
    targets = port_range(match["target"])
    outside: list[Any] = [match["published"]] * len(targets)
    if match["published"] and len(targets) > 1:
        outside = list(port_range(match["published"]))
    if len(outside) != len(targets):
        raise ValueError(f"{text(node)!r}: the two ranges have different lengths")
    common = {"host_ip": match["ip"], "protocol": match["protocol"] or "tcp"}
    return [{"target": target, "published": port, **common} for port, target in zip(outside, targets, strict=True)]


def mount(node: Node) -> dict[str, Any]:
    """Expand [SOURCE:]TARGET[:OPTION,…]."""
    given = text(node)
    if re.match(r"[A-Za-z]:[\\/].*:/", given):
        raise ValueError(f"{given!r} has a Windows path; write it relative to the compose file")
    parts = given.split(":")
    if len(parts) > 3 or not all(parts):
        raise ValueError(f"{given!r} is not [SOURCE:]TARGET[:OPTIONS]")
    if len(parts) == 1:
        return {"type": "volume", "target": given}
    entry: dict[str, Any] = {"type": "bind" if given[0] in "./~" else "volume", "source": parts[0], "target": parts[1]}
    for word in parts[2].split(",") if len(parts) == 3 else []:
        if word not in _MOUNT_OPTIONS:
            raise ValueError(f"{given!r}: unknown option {word!r}{suggestion(word, _MOUNT_OPTIONS)}")
        group, key, value = _MOUNT_OPTIONS[word]
        (entry.setdefault(group, {}) if group else entry)[key] = value
    return entry
