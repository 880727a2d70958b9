"""The role manager: which members leave raft, which manager leads, and the manager status of node objects."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.raft_roster import RaftRoster, plan
from swarm_agent.model.errors import leave_warning
from swarm_agent.model.objects import Fault, ManagerStatus, Node
from swarm_agent.model.specs import NodeSpec
from swarm_agent.raft.settings import MemberStatus, Status
from tests.memory_store import memory_store


def member(id_, *, active=True, voter=True, match=10):
    return MemberStatus(id_, f"10.0.0.{id_}:2377", voter, active, match)


def led_by_1(*members):
    return Status(id=1, term=1, leader=1, leads=True, first=1, last=10, committed=10, applied=10, members=members)


def node(id_, role="manager", availability="active", *, raft_id=None, reachability="reachable"):
    raft_id = id_ if raft_id is None else raft_id
    status = ManagerStatus(leader=id_ == 1, reachability=reachability, addr=f"10.0.0.{id_}:2377") if raft_id else None
    return Node(
        id=f"n{id_}", spec=NodeSpec(role=role, availability=availability), manager_status=status, raft_id=raft_id
    )


THREE = led_by_1(member(1), member(2), member(3))


def test_a_consistent_cluster_needs_no_change():
    found = plan([node(1), node(2), node(3), node(4, "worker", raft_id=0)], THREE)
    assert (found.remove, found.successor, found.nodes) == (0, 0, ())


@pytest.mark.parametrize("nodes", [[node(1), node(2), node(3, "worker")], [node(1), node(2)]], ids=["demoted", "gone"])
def test_a_demoted_or_deleted_member_is_removed(nodes):
    assert plan(nodes, THREE).remove == 3


def test_a_member_that_the_quorum_needs_is_not_removed():
    found = plan([node(1), node(2), node(3, "worker")], led_by_1(member(1), member(2, active=False), member(3)))
    assert found.remove == 0


def test_a_learner_that_is_just_joining_is_left_alone():
    assert plan([node(1)], led_by_1(member(1), member(2, voter=False))).remove == 0


def test_a_demoted_leader_hands_over_to_the_one_with_the_longest_log():
    nodes = [node(1, "worker"), node(2), node(3)]
    assert plan(nodes, led_by_1(member(1), member(2, match=9), member(3))).successor == 3
    # Member 3 is down, so the quorum needs the demoted leader.
    assert plan(nodes, led_by_1(member(1), member(2, match=9), member(3, active=False))).successor == 0


def test_a_drained_leader_hands_over_to_a_manager_that_is_not_drained():
    drained = node(1, availability="drain")
    assert plan([drained, node(2, availability="drain"), node(3)], THREE).successor == 3
    assert plan([drained, node(2), node(3)], led_by_1(member(1), member(2, active=False), member(3))).successor == 3


def test_a_leader_that_reboots_hands_over_and_does_not_get_the_lead_back():
    def rebooting(id_):
        return replace(node(id_), spec=replace(node(id_).spec, labels={"swarm.cluster.reboot": "boot"}))

    assert plan([rebooting(1), node(2, availability="drain"), node(3, availability="drain")], THREE).successor
    assert not plan([node(1, availability="drain"), rebooting(2), node(3, availability="drain")], THREE).successor


def test_drained_managers_lead_when_there_are_no_others():
    """Managers are often drained permanently, so that they run no tasks."""
    nodes = [node(id_, availability="drain") for id_ in (1, 2, 3)]
    assert plan(nodes, THREE).successor == 0
    assert plan([node(1, availability="drain")], led_by_1(member(1))).successor == 0
    dead = led_by_1(member(1), member(2), member(3, active=False))
    assert plan([*nodes[:2], node(3)], dead).successor == 0  # the one that is not drained does not answer


def test_members_are_removed_before_leadership_is_handed_over():
    found = plan([node(1, "worker"), node(2), node(3, "worker")], THREE)
    assert (found.remove, found.successor) == (3, 0)


def test_node_objects_get_the_reachability_and_address_of_members():
    moved = MemberStatus(3, "10.9.9.9:2377", True, True, 10)
    found = plan([node(1), node(2), node(3)], led_by_1(member(1), member(2, active=False), moved))
    assert {n.id: (n.manager_status.reachability, n.manager_status.addr) for n in found.nodes} == {
        "n2": ("unreachable", "10.0.0.2:2377"),
        "n3": ("reachable", "10.9.9.9:2377"),
    }


def test_a_former_member_has_no_manager_status():
    found = plan([node(1), node(2), node(3, "worker")], led_by_1(member(1), member(2)))
    assert [(n.id, n.manager_status, n.raft_id) for n in found.nodes] == [("n3", None, 0)]


async def test_stopping_the_roster_removes_its_listener():
    """A manager may gain and lose leadership many times over the years."""
    store, raft = memory_store(), Listening()
    for _ in range(3):
        control = RaftRoster(store, raft)
        await control.start()
        assert len(raft.listeners) == 1
        await control.stop()
    assert raft.listeners == []
    await store.close()


async def test_a_node_that_becomes_a_member_during_a_reconcile_stays_a_member():
    """Example: a restored manager. Its node object has the raft id from the lost cluster until it takes over."""
    store = memory_store()
    await store.update(lambda tx: tx.create(node(1, raft_id=7)))

    class Overtaken:
        view = store.view

        async def update(self, change):
            await store.update(lambda tx: tx.update(replace(tx.get(Node, "n1"), raft_id=1)))
            return await store.update(change)

    await RaftRoster(Overtaken(), Listening(led_by_1(member(1)))).reconcile()
    assert store.view().get(Node, "n1").raft_id == 1
    await store.close()


class Listening:
    """The part of raft that the role manager uses."""

    def __init__(self, status=THREE):
        self.listeners = []
        self._status = status

    def on_membership(self, callback):
        self.listeners.append(callback)
        return lambda: self.listeners.remove(callback)

    def status(self):
        return self._status


@pytest.mark.parametrize(
    ("reachable", "unreachable", "words"),
    [
        (1, 0, "Removing the last manager erases all current state of the swarm."),
        (2, 0, "Removing this node leaves 1 managers out of 2. Without a Raft quorum your swarm will be inaccessible."),
        (2, 1, "Removing this node leaves 1 managers out of 3. Without a Raft quorum your swarm will be inaccessible."),
        (3, 0, "The only way to restore a swarm that has lost consensus is to reinitialize it"),
    ],
)
def test_a_manager_that_leaves_gets_swarms_warning(reachable, unreachable, words):
    text = leave_warning(reachable, unreachable)
    assert text.startswith(
        "You are attempting to leave the swarm on a node that is participating as a manager. " + words
    )
    assert "--force" in text


def test_a_leader_whose_disk_fails_hands_over_unless_all_disks_fail():
    def failing(id_):
        return replace(node(id_), faults=[Fault(check="storage")])

    assert plan([failing(1), failing(2), node(3, availability="drain")], THREE).successor == 3
    assert plan([failing(1), failing(2), failing(3)], THREE).successor == 0
    assert plan([node(1, availability="drain"), failing(2), failing(3)], THREE).successor == 0
