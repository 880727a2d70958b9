"""Encrypted networks: how a network requests encryption, and how a node reports that its kernel supports it."""

from __future__ import annotations

from msgspec.structs import replace

from .objects import Network, Node, NodeDescription, PluginDescription

OPTION = "encrypted"  # a network driver option; its value is ignored, as in Swarm
WIREGUARD = PluginDescription(type="Network", name="wireguard")
"""Listed among a node's plugins if its kernel has WireGuard. `docker node inspect` shows it."""


def is_encrypted(network: Network) -> bool:
    """Whether the network's traffic must be encrypted between hosts."""
    driver = network.spec.driver_configuration
    return driver is not None and OPTION in driver.options


def can_encrypt(node: Node) -> bool:
    """Whether the node supports encrypted networks."""
    return WIREGUARD in node.description.engine.plugins


def described(description: NodeDescription, lacking: str) -> NodeDescription:
    """Add WireGuard to the description's plugins, unless `lacking` is set. An empty plugin list stays empty: it means
    that the engine did not respond."""
    engine = description.engine
    if lacking or not engine.plugins:
        return description
    plugins = sorted([*engine.plugins, WIREGUARD], key=lambda plugin: (plugin.type, plugin.name))
    return replace(description, engine=replace(engine, plugins=plugins))
