"""Reads the MTU from a network's driver options (pure)."""

from __future__ import annotations

from swarm_agent.model.objects import Network

MTU_OPTION = "com.docker.network.driver.mtu"
LOWEST_MTU = 576  # the packet size that every IPv4 host must accept


def mtu_of(network: Network) -> int | None:
    """Return the MTU that the user asked for, or None."""
    text = _read_options(network).get(MTU_OPTION, "")
    return int(text) if text.isdecimal() and int(text) >= LOWEST_MTU else None


def describe_ignored_mtu(network: Network) -> list[str]:
    """Return a warning for each option that is meant to set the MTU, if none of them does."""
    if mtu_of(network) is not None:
        return []
    return [
        f"network {network.spec.name}: the option {name}={value} is ignored; "
        f"to set the MTU, set {MTU_OPTION} to a number of at least {LOWEST_MTU}"
        for name, value in _read_options(network).items()
        if name.lower().endswith("mtu")
    ]


def _read_options(network: Network) -> dict[str, str]:
    driver = network.spec.driver_configuration
    return driver.options if driver else {}
