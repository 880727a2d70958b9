"""The routes of managed volumes, and what the service routes and `explain` say about volumes."""

from __future__ import annotations

import re

import pytest

from swarm_agent.model.objects import Node, NodeDescription, NodeStatus
from swarm_agent.model.volume.volume_messages import Found, Marker, MarkerState, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume, VolumeState
from swarm_client.api.errors import ClientError

from .test_swarmctl_door import ctl

PATH = "/swarm-agent/v1/volumes"


def service(name, source, **labels):
    mounts = [{"Type": "volume", "Source": source, "Target": "/data"}]
    return {"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "app", "Mounts": mounts}}}


@pytest.fixture
async def cluster(swarm):
    """Volume db on host a; host b has a plain volume of that name."""

    def write(tx):
        for name, marker in (("a", Marker("v", 1, MarkerState.OPEN)), ("b", None)):
            tx.create(Node(id=name, description=NodeDescription(hostname=name), status=NodeStatus(state="ready")))
            tx.create(HostVolumes(id=name, report=VolumeReport(volumes=[Found("db", marker=marker, size=5)])))
        tx.create(Volume(id="v", name="db", state=VolumeState.READY, node_id="a", hostname="a", generation=1))

    await swarm.store.update(write)
    return swarm


async def test_a_move_starts_once_and_can_be_cancelled(cluster):
    _, first = await cluster.call("POST", f"{PATH}/db/move", {"Node": "b"})
    _, again = await cluster.call("POST", f"{PATH}/db/move", {"Node": "b"})
    assert (first["State"], first["Move"]["Target"], again["Move"]["ID"]) == ("moving", "b", first["Move"]["ID"])
    assert "swarm volume move db --cancel" in (await cluster.call("DELETE", f"{PATH}/db"))[1]["message"]
    await cluster.call("DELETE", f"{PATH}/db/move")
    _, [listed] = await cluster.call("GET", PATH)
    assert (listed["Hostname"], listed["Size"], listed["LastMove"]["Error"]) == ("a", 5, "a user cancelled the move")


async def test_other_data_is_adopted_only_with_consent(cluster):
    assert "--force" in (await cluster.call("POST", f"{PATH}/db/adopt", {"Node": "b"}))[1]["message"]
    _, adopted = await cluster.call("POST", f"{PATH}/db/adopt", {"Node": "b", "Force": True})
    assert (adopted["Hostname"], adopted["Generation"], adopted["State"]) == ("b", 2, "arriving")


async def test_a_volume_in_use_is_not_deleted_and_explain_names_it(cluster):
    status, created = await cluster.call(
        "POST", "/services/create", service("pg", "db", **{"swarm.volumes": "managed"})
    )
    assert (status, created["Warnings"]) == (201, None)
    assert "used by pg" in (await cluster.call("DELETE", f"{PATH}/db"))[1]["message"]
    assert "managed volume db is ready on a" in (await cluster.call("GET", "/swarm-agent/v1/explain/pg"))[1]["Facts"]
    await cluster.call("DELETE", "/services/pg")
    assert (await cluster.call("DELETE", f"{PATH}/db?keep_data=yse"))[0] == 400
    await cluster.call("DELETE", f"{PATH}/db?keep_data=1")
    assert (await cluster.call("GET", f"{PATH}/db"))[1]["State"] == "releasing"
    assert await cluster.call("GET", f"{PATH}/DB") == (404, {"message": "managed volume DB not found"})


async def test_a_service_without_the_label_is_warned(cluster):
    _, plain = await cluster.call("POST", "/services/create", service("one", "other"))
    _, sharing = await cluster.call("POST", "/services/create", service("two", "db"))
    assert re.search(r"volume other .*not managed", plain["Warnings"][0])
    assert re.search(r"\ba; .*swarm volume release db", sharing["Warnings"][0])


async def test_the_settings_give_new_services_the_label_except_on_nfs(cluster):
    async def label_of(spec):
        assert (await cluster.call("POST", "/services/create", spec))[0] == 201
        return (await cluster.call("GET", f"/services/{spec['Name']}"))[1]["Spec"]["Labels"].get("swarm.volumes")

    async def settings(line=""):
        return (await ctl(cluster, "volume", "settings", *line.split())).splitlines()

    remote = service("remote", "share")
    [mount] = remote["TaskTemplate"]["ContainerSpec"]["Mounts"]
    mount["VolumeOptions"] = {"DriverConfig": {"Name": "local", "Options": {"type": "nfs", "device": ":/share"}}}
    assert await settings() == ["default: local", "keep-old: 7d"]  # below level 9
    assert await settings("--default managed --keep-old 2d") == ["default: managed", "keep-old: 2d"]
    assert (await label_of(service("one", "first")), await label_of(remote)) == ("managed", None)
    with pytest.raises(ClientError, match=r"keep_old: .*soon"):
        await settings("--default local --keep-old soon")
    assert await settings() == ["default: managed", "keep-old: 2d"]
    assert await settings("--default local") == ["default: local", "keep-old: 2d"]
    assert await label_of(service("two", "second")) is None
