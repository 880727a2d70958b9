"""Which set-aside copies `swarm disk prune` and the module swarm_disk delete, against the agent's API."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.volumes import starts
from swarm_agent.manager.volumes.set_aside import find_standing, judge_copy
from swarm_agent.model.backup.backup_api import TaskWait
from swarm_agent.model.objects import Node, NodeDescription, NodeStatus
from swarm_agent.model.volume.volume_messages import SetAside, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume, VolumeState
from swarm_client.operations import disks

from .test_history import shop  # noqa: F401

VOLUME = Volume(id="v", name="db", state=VolumeState.READY, node_id="a", generation=5, descends_from=4, emptied=2)
COPY = SetAside("c1", "db", "v", 4)


@pytest.mark.parametrize(
    ("volume", "copy", "standing"),
    [
        (VOLUME, COPY, "moved"),
        (VOLUME, replace(COPY, generation=3), "replaced"),
        (VOLUME, replace(COPY, generation=1), "last-copy"),
        (VOLUME, replace(COPY, generation=6), "last-copy"),
        (VOLUME, replace(COPY, volume_id=""), "last-copy"),
        (None, COPY, "last-copy"),
        (replace(VOLUME, node_id="silent"), COPY, "last-copy"),
        (replace(VOLUME, generation=6), COPY, "last-copy"),
        (replace(VOLUME, hold="another host has newer data"), COPY, "last-copy"),
        (replace(VOLUME, state=VolumeState.REMOVING), COPY, "last-copy"),
        (replace(VOLUME, state=VolumeState.ARRIVING), COPY, "in-use"),
    ],
)
def test_a_copy_is_dispensable_only_beside_confirmed_data(volume, copy, standing):
    assert find_standing(volume, copy, {"a": {"v": 5}})[0] == standing


async def test_a_last_copy_stays_and_bad_input_is_named(shop, module):  # noqa: F811
    node = Node(id="b", description=NodeDescription(hostname="b"), status=NodeStatus(state="ready"))
    objects = (node, VOLUME, HostVolumes(id="b", report=VolumeReport(set_aside=[COPY])))
    await shop.door.store.update(lambda tx: [tx.create(one) for one in objects])
    assert "Nothing was deleted" in await shop("disk prune --yes")
    for arguments, error in {
        "--yes --copy c1": "must stay",
        "--yes --copy typo": "no set-aside copy typo",
        "--yes --volume typo": "of volume typo",
        "--yes typo": "not found",
        "--yes --last-copy": "name its volume",
        "--last-copy --volume db": "--yes",
    }.items():
        assert error in await shop(f"disk prune {arguments}", code=1)
    assert (await shop.door.call("DELETE", "/swarm-agent/v1/set-aside/c1?node=b"))[0] == 409
    assert not (await module("swarm_disk", state="pruned"))["changed"]
    for empty in ({"node": ""}, {"volume": ""}, {"copies": []}):
        assert "is empty" in (await module("swarm_disk", state="pruned", **empty))["msg"]
    assert (await module("swarm_disk", state="pruned", copies=["c1"], last_copy=True, check=True))["changed"]


def test_replaced_data_is_not_shown_as_redundant():
    assert "nowhere else" in find_standing(VOLUME, replace(COPY, generation=3), {"a": {"v": 5}})[1]


@pytest.mark.parametrize(
    ("volume", "ids", "deleted"),
    [(None, None, ["moved"]), ("db", None, ["moved", "replaced"]), (None, ["replaced"], ["replaced"])],
)
def test_data_that_a_restore_has_replaced_goes_only_by_name(monkeypatch, volume, ids, deleted):
    copies = [{"ID": it, "Standing": it, "Volume": "db"} for it in ("moved", "replaced")]
    monkeypatch.setattr(disks, "_call_api", lambda *_: copies)
    assert [it["ID"] for it in disks.plan_prune(None, "b", volume, ids, last_copy=False).delete] == deleted


async def test_replaced_data_is_a_last_copy_while_the_service_does_not_run(shop, monkeypatch):  # noqa: F811
    await shop.door.store.update(
        lambda tx: [tx.create(VOLUME), tx.create(Node(id="a", status=NodeStatus(state="ready")))]
    )
    monkeypatch.setattr(starts, "waits", lambda *_: [TaskWait(reason="service pg does not run")])
    judged = judge_copy(shop.door.store.view(), "a", replace(COPY, generation=3), {"a": {"v": 5}}, "")
    assert judged.standing == "last-copy" and "pg does not run" in judged.reason
