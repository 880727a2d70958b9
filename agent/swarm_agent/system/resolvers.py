"""Reads which DNS servers this host and its engine use. DHCP, VPNs and operators change them at any time. Blocking."""

from __future__ import annotations

import os
from collections.abc import Sequence
from ipaddress import ip_address
from itertools import pairwise
from pathlib import Path

import msgspec

from swarm_client.rules.address_choice import is_address

RESOLV_CONF = Path("/etc/resolv.conf")
RESOLVED_CONF = Path("/run/systemd/resolve/resolv.conf")  # the servers behind systemd-resolved's 127.0.0.53
_RESOLVED_STUB = "127.0.0.53"
DAEMON_JSON = Path("/etc/docker/daemon.json")
ENGINE_PID = Path("/run/docker.pid")
ENGINE_RESOLVER = "127.0.0.11"  # the engine's resolver inside each container on a user-defined network
MARK = f"# The cluster's DNS; what it does not know, it asks the engine's at {ENGINE_RESOLVER}."
"""The line by which the agent knows a container's resolv.conf as its own."""


class _DaemonOptions(msgspec.Struct, rename="kebab"):
    dns: list[str] | None = None
    dns_search: list[str] | None = None
    dns_opts: list[str] | None = None
    host_gateway_ip: str = ""
    host_gateway_ips: list[str] | None = None


def nameservers(text: str) -> list[str]:
    """The valid IP addresses on "nameserver" lines, without duplicates."""
    lines = (line.split() for line in text.splitlines())
    return _addresses([words[1] for words in lines if len(words) >= 2 and words[0] == "nameserver"])


def of_file(path: Path) -> list[str]:
    """The servers in a resolv.conf; none if it cannot be read."""
    return nameservers(_read(path).decode(errors="replace"))


def of_engine(daemon_json: Path = DAEMON_JSON, pid_file: Path = ENGINE_PID) -> list[str]:
    """The engine's option `dns`, from its command line or its configuration file. Its API does not show the option."""
    return _addresses(_engine_options(daemon_json, pid_file).dns or [])


def read_host_gateway(daemon_json: Path = DAEMON_JSON, pid_file: Path = ENGINE_PID) -> str:
    """The address that the engine's options give to `host-gateway`; "" if they leave it to the default bridge."""
    return next(iter(_addresses(_engine_options(daemon_json, pid_file).host_gateway_ips or [])), "")


def for_containers() -> list[str]:
    """The IPv4 servers that a container can ask itself: those of the engine or the host that are not on loopback."""
    for servers in (of_engine(), of_file(RESOLV_CONF), of_file(RESOLVED_CONF)):
        addresses = [ip_address(server) for server in servers]
        if usable := [str(address) for address in addresses if address.version == 4 and not address.is_loopback]:
            return usable
    return []


def default_search(daemon_json: Path = DAEMON_JSON, pid_file: Path = ENGINE_PID) -> tuple[list[str], list[str]]:
    """The search domains and the resolver's options that the engine gives a container which sets none."""
    engine = _engine_options(daemon_json, pid_file)
    is_resolved = of_file(RESOLV_CONF) == [_RESOLVED_STUB] and RESOLVED_CONF.exists()
    text = _read(RESOLVED_CONF if is_resolved else RESOLV_CONF).decode(errors="replace")
    search, options = _read_search_and_options(text)
    return engine.dns_search or search, engine.dns_opts or options


def _read_search_and_options(text: str) -> tuple[list[str], list[str]]:
    """Read a resolv.conf as the engine does: the last `search` or `domain` counts, and all `options` add up."""
    search: list[str] = []
    options: list[str] = []
    for line in text.splitlines():
        match line.split():
            case ["search" | "domain", *domains] if domains:
                search = domains
            case ["options", *more]:
                options += more
    return search, options


def sets_ndots(options: Sequence[str]) -> bool:
    """Whether the options have `ndots`. The engine's resolver then gives an empty answer for a name without a dot,
    such as a service's, instead of forwarding the query."""
    return any(option.startswith("ndots:") for option in options)


def direct_servers(given: Sequence[str], options: Sequence[str]) -> list[str]:
    """The servers of a container that asks this host's DNS first, and another while the agent is down. musl asks both
    at once and takes the first answer, so the second must not be an engine that gives empty answers."""
    return list(given[:2]) if sets_ndots(options) else [given[0], ENGINE_RESOLVER]


def _engine_options(daemon_json: Path, pid_file: Path) -> _DaemonOptions:
    pid = _read(pid_file).strip()
    command = os.fsdecode(_read(Path(f"/proc/{int(pid)}/cmdline"))) if pid.isdigit() else ""
    words = command.replace("=", "\0").split("\0")
    path = next(map(Path, reversed(_values(words, "--config-file"))), daemon_json)
    try:
        in_file = msgspec.json.decode(_read(path), type=_DaemonOptions)
    except msgspec.DecodeError:  # the file is missing, or the engine would not start with it either
        in_file = _DaemonOptions()
    servers = [server for value in _values(words, "--dns") for server in value.split(",")] or in_file.dns
    search = _values(words, "--dns-search") or in_file.dns_search
    options = _values(words, "--dns-opt") or in_file.dns_opts
    gateways = [*_values(words, "--host-gateway-ip"), in_file.host_gateway_ip, *(in_file.host_gateway_ips or ())]
    return _DaemonOptions(dns=servers, dns_search=search, dns_opts=options, host_gateway_ips=gateways)


def _values(words: Sequence[str], flag: str) -> list[str]:
    return [value for word, value in pairwise(words) if word == flag]


def _addresses(texts: Sequence[str]) -> list[str]:
    return list(dict.fromkeys(filter(is_address, texts)))


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""
