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


async def test_encryption_is_turned_on_before_a_public_host_joins(upgraded: Door, module: Module) -> None:
    await install_wireguard(upgraded)
    assert not (await module("swarm_cluster", host_addresses=["10.1.1.1", "10.1.1.2"]))["changed"]
    told = await module("swarm_cluster", check=True, host_addresses=ADDRESSES)
    assert told["diff"]["after"] == {"encryption": "on"} and setting(upgraded) is None
    for _run in range(2):  # the host never confirms, so the play never reaches the join
        late = await module("swarm_cluster", host_addresses=ADDRESSES, wait_timeout=0)
        assert late["failed"] and "not on" in late["msg"] and setting(upgraded) == "on"


async def test_a_public_host_needs_the_owners_choice_if_a_member_cannot_encrypt(upgraded: Door, module: Module) -> None:
    refused = await module("swarm_cluster", host_addresses=ADDRESSES, wait_timeout=0)
    assert refused["failed"] and "swarm_cluster_encryption" in refused["msg"] and setting(upgraded) is None
    await module("swarm_cluster", encryption=False)
    told = await module("swarm_cluster", host_addresses=ADDRESSES)
    assert not told["changed"] and not told.get("warnings") and setting(upgraded) == "off"
    assert (await module("swarm_info"))["encryption"] == "off"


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
