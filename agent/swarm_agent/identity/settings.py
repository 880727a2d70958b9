"""The host's settings in `/etc/swarm-agent/agent.toml`. Every setting has a default; few need changing."""

from __future__ import annotations

import contextlib
import dataclasses
import difflib
import os
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_agent.model.network.addresses import DEFAULT_GOSSIP_PORT, DEFAULT_MANAGEMENT_PORT

BALANCERS = ("auto", "ipvs", "iptables")
LOG_LEVELS = ("debug", "info", "warning", "error", "critical")
OTHER_LOG_LEVELS = ("notset", "warn", "fatal")  # Python's further names
LONGEST_SOCKET = 107  # bytes in the path of a unix socket
MOST_DAYS = 1_000_000
MOST_RESERVE = 10_000  # megabytes
CONTAINER_RESERVE = 16  # megabytes; the default on a host that is a Docker container, which shares another host's disk
CONTAINER_KIND = Path("/run/systemd/container")
DEFAULT_FILE = Path("/etc/swarm-agent/agent.toml")


class SettingsError(Exception):
    """The settings file is invalid. The message says where and why."""


@dataclass(frozen=True, slots=True)
class Settings:
    """Paths, sockets and ports of the agent on this host."""

    socket: Path = Path("/run/swarm-agent/docker.sock")  # the agent's API socket, which clients connect to
    socket_group: str = "docker"  # the group that may use the API socket besides root
    engine_socket: Path = Path("/run/docker.sock")  # the Docker Engine's own socket
    state_dir: Path = Path("/var/lib/swarm-agent")  # persistent state: certificates, raft log and snapshots
    run_dir: Path = Path("/run/swarm-agent")  # secrets and configs of tasks, on a tmpfs
    gossip_port: int = DEFAULT_GOSSIP_PORT  # udp and tcp port for gossip; must be the same on all hosts
    management_port: int = DEFAULT_MANAGEMENT_PORT  # managers' tcp port, unless init or join sets another
    dns_port: int = 7953  # udp and tcp port on 127.0.0.1 for DNS queries from the host itself; 0: off
    metrics_addr: str = ""  # HOST:PORT for GET /metrics, e.g. 127.0.0.1:9323; empty: only on the API socket
    balancer: str = "auto"  # for VIPs and published ports: "ipvs", "iptables", or "auto" (IPVS if available)
    unused_image_days: int = 7  # days until unused images that the cluster fetched are deleted
    log_days: int = 7  # retention in days of task logs and of the router's log of failed requests
    log_megabytes: int = 1000  # disk space limit for retained logs, after compression
    reserve_megabytes: int = 500  # space reserved on each disk for repairs, at most a tenth of the disk; 0: none
    log_level: str = "info"  # the lowest severity that the agent logs


def split_metrics_addr(address: str) -> tuple[str, int] | None:
    """The host and port of HOST:PORT, or None for other text."""
    host, _, port = address.rpartition(":")
    if host and host.isprintable() and port.isdecimal() and len(port) <= 5 and int(port) < 65536:
        return host.strip("[]"), int(port)
    return None


def _is_path(text: str) -> bool:
    return bool(text) and text.isprintable()


Rule = tuple[Callable[[Any], object], str]
"""A test of a value of the right type, and what it demands."""

_FOLDER: Rule = (_is_path, "the path of a folder")
_SOCKET: Rule = (
    lambda text: _is_path(text) and len(os.fsencode(text)) <= LONGEST_SOCKET,
    f"the path of a socket, at most {LONGEST_SOCKET} bytes long",
)
_PORT: Rule = (lambda port: 0 < port < 65536, "a port from 1 to 65535")

RULES: dict[str, Rule] = {
    "socket": _SOCKET,
    "socket_group": (str.isprintable, "the name of a group"),
    "engine_socket": (lambda text: _SOCKET[0](text) and "://" not in text, _SOCKET[1] + ", without unix://"),
    "state_dir": _FOLDER,
    "run_dir": _FOLDER,
    "gossip_port": _PORT,
    "management_port": _PORT,
    "dns_port": (lambda port: 0 <= port < 65536, "a port from 1 to 65535, or 0 for none"),
    "metrics_addr": (lambda text: not text or split_metrics_addr(text), "HOST:PORT, such as 127.0.0.1:9323, or empty"),
    "balancer": (lambda text: text in BALANCERS, f"one of {', '.join(BALANCERS)}"),
    "unused_image_days": (lambda days: 0 <= days <= MOST_DAYS, f"a number of days from 0 to {MOST_DAYS}"),
    "log_days": (lambda days: 0 <= days <= MOST_DAYS, f"a number of days from 0 to {MOST_DAYS}"),
    "log_megabytes": (lambda size: size > 0, "a number of megabytes above 0"),
    "reserve_megabytes": (lambda size: 0 <= size <= MOST_RESERVE, f"a number of megabytes from 0 to {MOST_RESERVE}"),
    "log_level": (lambda text: text.lower() in LOG_LEVELS + OTHER_LOG_LEVELS, f"one of {', '.join(LOG_LEVELS)}"),
}
DISTINCT = (("socket", "engine_socket"), ("gossip_port", "management_port"), ("gossip_port", "dns_port"),
            ("management_port", "dns_port"))  # fmt: skip
"""Settings that cannot share a value."""


def load(path: Path = DEFAULT_FILE) -> Settings:
    """Read the file; a missing file means the defaults. Raises SettingsError if it is unreadable or invalid."""
    try:
        values = tomllib.loads(path.read_text())
    except FileNotFoundError:
        values = {}
    except OSError as error:
        raise SettingsError(f"cannot read {path}: {error.strerror}") from None
    except (tomllib.TOMLDecodeError, UnicodeDecodeError) as error:
        raise SettingsError(f"{path}: {error}") from None
    with contextlib.suppress(OSError):
        if CONTAINER_KIND.read_text().strip() == "docker":
            values.setdefault("reserve_megabytes", CONTAINER_RESERVE)
    defaults = dataclasses.asdict(Settings())
    for key, value in values.items():
        if key not in defaults:
            guess = "".join(f" (did you mean {near}?)" for near in difflib.get_close_matches(key, defaults, n=1))
            raise SettingsError(f"{path}: unknown setting {key!r}{guess}; use one of {', '.join(sorted(defaults))}")
        wanted = str if isinstance(defaults[key], Path) else type(defaults[key])
        if type(value) is not wanted:
            raise SettingsError(f"{path}: {key} must be of type {wanted.__name__}, not {value!r}")
        valid, demand = RULES[key]
        if not valid(value):
            raise SettingsError(f"{path}: {key} must be {demand}, not {value!r}")
    settings = Settings(**{key: type(defaults[key])(value) for key, value in values.items()})
    for one, other in DISTINCT:
        if getattr(settings, one) == getattr(settings, other):
            raise SettingsError(f"{path}: {one} and {other} must differ, but both are {getattr(settings, one)}")
    return settings
