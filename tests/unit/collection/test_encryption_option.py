"""The options `encryption` and `host_addresses` of swarm_cluster, against the real API."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.network.encryption import LABEL
from swarm_agent.model.objects import Node
from tests.unit.api.kit import NODE_ID, Door
from tests.unit.control.test_encryption_setting import PUBLIC, node

from .conftest import Module

ADDRESSES = ["10.1.1.1", PUBLIC]


def setting(door: Door) -> str | None:
    return door.store.view().cluster().spec.labels.get(LABEL)


async def install_wireguard(door: Door) -> None:
    await door.store.update(lambda tx: tx.update(replace(tx.get(Node, NODE_ID), description=node("a").description)))


async def test_a_new_cluster_is_encrypted_if_any_host_is_public(door: Door, module: Module) -> None:
    private = await module("swarm_cluster", check=True, host_addresses=["10.1.1.1", "eth1"])
    declined = await module("swarm_cluster", check=True, host_addresses=ADDRESSES, encryption=False)
    assert private["actions"] == declined["actions"] == ["created a cluster at its only address"]
    made = await module("swarm_cluster", host_addresses=ADDRESSES)
    assert made["actions"] == ["created an encrypted cluster at its only address"] and setting(door) == "on"
    assert (await module("swarm_cluster", labels={}))["changed"] is False


async def test_a_public_host_of_a_cluster_without_encryption_gets_a_warning(upgraded: Door, module: Module) -> None:
    told = await module("swarm_cluster", host_addresses=ADDRESSES)
    warnings = str(told["warnings"])
    assert told["changed"] is False and PUBLIC in warnings and "`swarm encryption on`" in warnings
    assert not (await module("swarm_cluster", host_addresses=["10.1.1.1", "10.1.1.2"])).get("warnings")


async def test_a_host_that_cannot_encrypt_is_named_also_in_check_mode(upgraded: Door, module: Module) -> None:
    told = await module("swarm_cluster", check=True, encryption=True)
    assert told["changed"] and "cannot encrypt" in str(told["warnings"])
    refused = await module("swarm_cluster", encryption=True, wait_timeout=0)
    assert refused["failed"] and "wireguard-go" in refused["msg"] and setting(upgraded) is None


async def test_the_module_fails_if_the_hosts_do_not_confirm(upgraded: Door, module: Module) -> None:
    await install_wireguard(upgraded)
    told = await module("swarm_cluster", check=True, encryption=True)
    assert told["diff"]["after"] == {"encryption": "on"} and setting(upgraded) is None
    late = await module("swarm_cluster", encryption=True, wait_timeout=0)
    assert late["failed"] and "not on" in late["msg"] and "after 0 s" in late["msg"] and setting(upgraded) == "on"
