"""The plan of site.yml for clones and for members that lost their managers. tests/operations runs it on hosts."""

from ansible_collections.swarm.cluster.plugins.module_utils.membership import membership_plan

from swarm_agent.model.levels import LevelReport
from swarm_agent.node.introspection import Introspection
from swarm_client.rules.reasons import EXPIRED

AS_IT_IS = {"availability": "", "labels": {}}
NODES = [{"id": id, "role": role, **AS_IT_IS} for id, role in (("1", "manager"), ("2", "worker"))]
MANAGER = {"local_state": "active", "control_available": True, "node_id": "1", "node_ids": ["1", "2"], "nodes": NODES}
CLONE = {"local_state": "error", "node_id": "", "clone": True}


def plan(**hosts):
    return membership_plan(hosts, ["m"], dict.fromkeys(hosts, AS_IT_IS))


def test_a_clone_joins_and_its_original_is_left_alone():
    found = plan(m=MANAGER, original={"local_state": "active", "node_id": "2"}, copy=CLONE)
    assert (found["problem"], found["newcomers"], found["differing"]) == ("", ["copy"], ["copy"])


def test_a_clone_never_creates_a_second_cluster():
    found = plan(m=CLONE)
    assert not found["found"] and "m (error)" in found["problem"]


def test_a_clone_that_is_not_known_yet_stops_the_run():
    twin = {"local_state": "active", "node_id": "2"}
    problem = plan(m=MANAGER, a=twin, b=twin)["problem"]
    assert "clone" in problem and ": a and b" in problem


def test_a_pending_host_is_reconnected_only_to_its_own_cluster():
    found = plan(m=MANAGER, w={"local_state": "pending", "node_id": "2"})
    assert (found["problem"], found["newcomers"], found["differing"]) == ("", ["w"], ["w"])
    assert "w (pending)" in plan(m=MANAGER, w={"local_state": "pending", "node_id": "9"})["problem"]


def test_an_active_worker_is_reconnected_if_it_knows_no_present_manager():
    def with_worker(node_id, *known):
        worker = {"local_state": "active", "node_id": node_id, "manager_addrs": known}
        return plan(m=MANAGER | {"manager_addrs": ["new:2377"]}, w=worker)

    found = with_worker("2", "lost:2377")
    assert (found["problem"], found["newcomers"], found["differing"]) == ("", ["w"], ["w"])
    assert with_worker("2", "lost:2377", "new:2377")["differing"] == []
    assert "different cluster" in with_worker("9", "lost:2377")["problem"]


def expired(node_id):
    return {"local_state": "error", "node_id": node_id, "expired": True, "error": "start the other managers"}


def test_a_member_with_an_expired_certificate_joins_again():
    found = plan(m=MANAGER, w=expired("2"))
    assert (found["problem"], found["newcomers"], found["differing"]) == ("", ["w"], ["w"])


def test_a_manager_with_an_expired_certificate_is_not_asked_if_another_works():
    found = plan(m=expired("2") | {"control_available": True}, other=MANAGER)
    assert (found["problem"], found["seed"], found["newcomers"]) == ("", "other", ["m"])


def test_only_a_removed_node_is_told_to_leave_after_an_expiry():
    assert "swarm leave --force" in plan(m=MANAGER, w=expired("9"))["problem"]
    for manager, advice in (
        (expired("1"), "m says: start the other managers"),
        ({"local_state": "locked"}, "First unlock m"),
        ({"local_state": "inactive"}, "Start the managers"),
    ):
        found = plan(m=manager, w=expired("2"))
        assert advice in found["problem"] and "leave" not in found["problem"] and not found["found"]


async def test_the_module_joins_with_the_token_alone_and_does_not_leave(door, module, monkeypatch):
    node, options = door.node, {"state": "joined", "join_token": "SWMTKN-w", "remote_addrs": ["10.1.1.1:2377"]}
    node.local_state, node.node_id, node.error = "error", "2", "the certificate has expired"
    monkeypatch.setattr(type(node), "fault", property(lambda it: (it.error, EXPIRED if it.error else "")))
    assert (await module("swarm_info"))["expired"] is True
    assert (await module("swarm_cluster", check=True, **options))["actions"] == ["replaced the expired certificate"]

    async def join(request):
        node.joined.append(request)
        node.local_state, node.error = "active", ""

    monkeypatch.setattr(node, "join", join)
    told = await module("swarm_cluster", advertise_addr="10.1.1.2", **options)
    assert (told["changed"], told["node_id"]) == (True, "2")
    assert [(one.join_token, one.advertise_addr, one.availability) for one in node.joined] == [("SWMTKN-w", "", "")]


async def test_a_host_that_remembers_an_old_level_may_reconnect_and_leave(door, module, monkeypatch):
    monkeypatch.setattr(Introspection, "level", lambda _self: LevelReport(7, 7))
    door.node.local_state, door.node.node_id = "pending", "2"
    joined = await module("swarm_cluster", check=True, state="joined", remote_addrs=["10.1.1.1:2377"])
    assert joined["actions"] == ["reconnected to the managers at 10.1.1.1:2377"]
    assert (await module("swarm_cluster", check=True, state="left"))["actions"] == ["left the cluster"]
    assert "0.10.0" in (await module("swarm_cluster", check=True))["msg"]
