"""The host's settings in `/etc/swarm-agent/agent.toml`. Every setting has a default; few need changing."""

from __future__ import annotations

import dataclasses
import tomllib
from dataclasses import dataclass
from pathlib import Path

from swarm_agent.model.addresses import DEFAULT_GOSSIP_PORT, DEFAULT_MANAGEMENT_PORT

BALANCERS = ("auto", "ipvs", "iptables")
DEFAULT_FILE = Path("/etc/swarm-agent/agent.toml")


class SettingsError(Exception):
    """The settings file is invalid. The message says where and why."""


@dataclass(frozen=True, slots=True)
class Settings:
    """Paths, sockets and ports of the agent on this host."""

    socket: Path = Path("/run/swarm-agent/docker.sock")  # the front door: the Engine API for users
    socket_group: str = "docker"  # who may use it besides root, as with the engine's own socket
    engine_socket: Path = Path("/run/docker.sock")  # the Docker Engine's own socket
    state_dir: Path = Path("/var/lib/swarm-agent")  # certificates, log, snapshots: survives restarts
    run_dir: Path = Path("/run/swarm-agent")  # secrets and configs of tasks: a tmpfs
    gossip_port: int = DEFAULT_GOSSIP_PORT  # udp and tcp, must be the same on all hosts
    management_port: int = DEFAULT_MANAGEMENT_PORT  # tcp, managers; used unless the request names another port
    dns_port: int = 7953  # udp and tcp on 127.0.0.1: names for the host itself; 0: off
    metrics_addr: str = ""  # HOST:PORT for GET /metrics, e.g. 127.0.0.1:9323; empty: only on the API socket
    balancer: str = "auto"  # for VIPs and published ports: "ipvs", "iptables", or "auto" (IPVS if available)
    unused_image_days: int = 7  # days until unused images from other hosts are removed
    log_level: str = "info"


def load(path: Path = DEFAULT_FILE) -> Settings:
    """Read the file; a missing file means the defaults. Raises SettingsError if it is unreadable or invalid."""
    try:
        values = tomllib.loads(path.read_text())
    except FileNotFoundError:
        return Settings()
    except OSError as error:
        raise SettingsError(f"cannot read {path}: {error.strerror}") from None
    except (tomllib.TOMLDecodeError, UnicodeDecodeError) as error:
        raise SettingsError(f"{path}: {error}") from None
    defaults = dataclasses.asdict(Settings())
    for key, value in values.items():
        if key not in defaults:
            raise SettingsError(f"{path}: unknown setting {key!r}; use one of {', '.join(sorted(defaults))}")
        wanted = str if isinstance(defaults[key], Path) else type(defaults[key])
        if type(value) is not wanted:
            raise SettingsError(f"{path}: {key} must be of type {wanted.__name__}, not {value!r}")
    if values.get("balancer", "auto") not in BALANCERS:
        raise SettingsError(f"{path}: balancer must be one of {', '.join(BALANCERS)}, not {values['balancer']!r}")
    return Settings(**{key: type(defaults[key])(value) for key, value in values.items()})
