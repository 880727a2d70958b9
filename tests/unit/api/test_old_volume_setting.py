"""A client of release 0.10 turns managed volumes off by removing the cluster's label, and only if it sees one."""

import json

import pytest

from swarm_agent.manager.control import volume_defaults
from swarm_agent.manager.level_raiser import LevelRaiser
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import FeatureLevel
from swarm_client.rules.levels import OLDEST

from .keyed_kit import request


@pytest.fixture
async def upgraded(swarm, monkeypatch):
    """A cluster whose level has just risen."""

    def lower(tx):
        if tx.get(FeatureLevel, FeatureLevel.ID):
            tx.delete(FeatureLevel, FeatureLevel.ID)
        tx.create(FeatureLevel(id=FeatureLevel.ID, level=OLDEST))

    await swarm.store.update(lower)
    monkeypatch.setattr("swarm_agent.manager.control.levels.reachable", lambda _view: CURRENT)
    await LevelRaiser(swarm.store, lambda _node: True).reconcile()
    return swarm


async def read_swarm(door):
    swarm = (await door.call("GET", "/swarm"))[1]
    return f"/swarm/update?version={swarm['Version']['Index']}", swarm["Spec"]


async def test_an_upgraded_cluster_shows_its_default_and_refuses_the_removal(upgraded):
    path, spec = await read_swarm(upgraded)
    assert spec["Labels"].pop("swarm.volumes") == "managed"
    head, _, body = (await upgraded.raw(request("POST", path, spec))).partition(b"\r\n\r\n")
    assert b" 400 " in head and "upgrade the command" in json.loads(body)["remedy"]
    assert upgraded.store.view().cluster_labels()["swarm.volumes"] == "managed"


async def test_the_present_client_turns_the_default_off(upgraded):
    path, spec = await read_swarm(upgraded)
    assert b" 200 " in await upgraded.raw(request("POST", path, spec | {"Labels": {"swarm.volumes": "local"}}))
    assert not volume_defaults.is_default_on(upgraded.store.view())


async def test_a_client_of_docker_may_replace_all_labels_and_the_default_stays_on(upgraded):
    path, spec = await read_swarm(upgraded)
    headers = {"User-Agent": "docker-sdk-python/7.1.0"}
    assert (await upgraded.call("POST", path, spec | {"Labels": {"a": "b"}}, headers=headers))[0] == 200
    assert volume_defaults.is_default_on(upgraded.store.view())
