"""A host that starts with another address: how its node detects the change and updates its state."""

import pytest

from swarm_agent.identity import address_change
from swarm_agent.identity.addresses import Resolved
from swarm_agent.identity.state import SavedState, state_at
from swarm_agent.model.session import ManagerPeer
from swarm_agent.pki.authority import Identity
from swarm_agent.rpc.raft_transport import PeerTransport
from swarm_agent.system.engine import EngineGone

GONE = "192.0.2.7"  # for documentation (RFC 5737): no host has it


class NoEngine:
    """An engine that is not running yet."""

    async def network_subnets(self):
        raise EngineGone("no engine")


def state(advertise=GONE, own=True, others=("127.0.0.1:2377",), **changes):
    managers = [ManagerPeer("me", f"{advertise}:2377"), *(ManagerPeer(f"m{n}", a) for n, a in enumerate(others))]
    values = {"listen": "0.0.0.0", "data_path": advertise, **changes}
    return SavedState(
        node_id="me", cluster_id="c", role="manager", listen_port=2377, advertise=advertise, advertise_port=2377,
        managers=managers, raft_id=5, advertise_own=own, **values,
    )  # fmt: skip


async def test_a_lost_address_is_replaced_by_the_one_that_reaches_the_managers():
    assert await address_change.new_address(state(), NoEngine()) == "127.0.0.1"


@pytest.mark.parametrize(
    "kept",
    [
        pytest.param(state(advertise="127.0.0.1"), id="still here"),
        pytest.param(state(own=False), id="never was here: of a NAT in front"),
        pytest.param(state(others=("[fe80::1]:2377",)), id="no way to the managers now"),
        pytest.param(state(others=()), id="alone, and the engine cannot tell which addresses are its own"),
    ],
)
async def test_an_address_is_kept(kept):
    assert await address_change.new_address(kept, NoEngine()) == ""


def test_all_uses_of_the_old_address_are_updated():
    after = address_change.moved(state(listen=GONE), "10.0.0.9")
    assert (after.advertise_addr, after.data_path, after.listen) == ("10.0.0.9:2377", "10.0.0.9", "10.0.0.9")
    assert after.managers == [ManagerPeer("me", "10.0.0.9:2377"), ManagerPeer("m0", "127.0.0.1:2377")]
    assert (after.node_id, after.raft_id) == ("me", 5)


def test_a_separate_data_path_address_is_kept():
    after = address_change.moved(state(data_path="172.16.0.1"), "10.0.0.9")
    assert (after.data_path, after.listen) == ("172.16.0.1", "0.0.0.0")


@pytest.mark.parametrize(("advertise", "own"), [("127.0.0.1", True), (GONE, False)])
def test_the_state_records_whether_the_address_is_local(advertise, own):
    where = Resolved("0.0.0.0", 2377, advertise, 2377, advertise)
    made = state_at(where, Identity("n", "worker", "c"), ManagerPeer("m", "127.0.0.1:2377"))
    assert made.advertise_own is own


def test_the_address_that_a_member_announces_is_used_until_the_log_changes():
    log = {7: "10.0.0.1:2377"}
    transport = PeerTransport(1, "10.0.0.2:2377", lambda member: log.get(member, ""), lambda: None)
    assert transport.address_of(7) == "10.0.0.1:2377"
    transport.introduced(7, "10.0.0.9:2377")
    assert transport.address_of(7) == "10.0.0.9:2377"
    log[7] = "10.0.0.9:2377"
    assert transport.address_of(7) == "10.0.0.9:2377"
    log[7] = "10.0.0.11:2377"  # the member moved again, and the leader learned of that first
    assert transport.address_of(7) == "10.0.0.11:2377"
    transport.introduced(8, "10.0.0.3:2377")
    assert transport.address_of(8) == "10.0.0.3:2377"
    assert transport.address_of(9) == ""
