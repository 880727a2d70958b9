"""Encryption between hosts: how the cluster or a network requests it, and how a node reports that it supports it."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.model.objects import Network, Node, NodeDescription, PluginDescription

LABEL = "swarm.encryption"  # of the cluster
ON, OFF = "on", "off"
OPTION = "encrypted"  # a network driver option; its value is ignored, as in Swarm
WIREGUARD = PluginDescription(type="Network", name="wireguard")
"""Listed among a node's plugins if it has WireGuard, in its kernel or as a program. `docker node inspect` shows it."""


def wants_encryption(labels: Mapping[str, str]) -> bool:
    """Whether a cluster with these labels must encrypt all traffic between its hosts."""
    return labels.get(LABEL) == ON


def is_encrypted(network: Network) -> bool:
    """Whether the network's traffic must be encrypted between hosts."""
    driver = network.spec.driver_configuration
    return driver is not None and OPTION in driver.options


def can_encrypt(node: Node) -> bool:
    """Whether the node supports encrypted networks."""
    return WIREGUARD in node.description.engine.plugins


def must_encrypt(node: Node) -> bool:
    """Whether the node sends the traffic of all overlay networks through WireGuard, or not at all."""
    told = node.description.encryption
    return told is not None and told.stage.sends


def described(description: NodeDescription, lacking: str) -> NodeDescription:
    """Add WireGuard to the description's plugins, unless `lacking` is set. An empty plugin list stays empty: it means
    that the engine did not respond."""
    engine = description.engine
    if lacking or not engine.plugins:
        return description
    plugins = sorted([*engine.plugins, WIREGUARD], key=lambda plugin: (plugin.type, plugin.name))
    return replace(description, engine=replace(engine, plugins=plugins))
