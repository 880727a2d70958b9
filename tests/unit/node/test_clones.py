"""A copy of a host's state folder runs on a second host. The original keeps its place."""

import shutil

import pytest
from msgspec.structs import replace

from swarm_agent.identity import clones
from swarm_agent.identity.state import StateFolder
from swarm_agent.model.errors import BadRequest, Unavailable
from swarm_agent.model.objects import Node
from swarm_agent.model.requests import JoinRequest
from tests.support.waiting import until
from tests.unit.node.whole_node import init_request

COPY = "127.0.0.9"  # the data path of copies that have lost their address; on loopback no address is ever lost


@pytest.fixture
async def cluster(hosts, tmp_path, monkeypatch):
    """The manager "m" and the worker "w". `copy(name)` copies a host's state to the host "copy"."""
    monkeypatch.setattr(clones, "has_lost_address", lambda state: state.data_path == COPY)

    class Two:
        request = init_request()

        def copy(self, name, **changes):
            shutil.copytree(tmp_path / name / "state", tmp_path / "copy" / "state")
            folder = StateFolder(tmp_path / "copy" / "state")
            folder.save(replace(folder.load(), **changes))

        async def join(self, node):
            token = self.manager.manager().cluster.join_tokens.worker
            await node.join(JoinRequest(remote_addrs=[self.request.listen_addr], join_token=token))

        def session(self, node_id):
            return self.manager.manager().dispatcher._sessions.get(node_id)

    two = Two()
    two.manager, two.worker = await hosts.make("m"), await hosts.make("w")
    await two.manager.init(two.request)
    await two.join(two.worker)
    return two


async def refused(node):
    await until(lambda: node.error and not node.node_id)
    assert node.local_state == "error" and node.error.startswith("this host is a clone of node ")
    assert node.fault[1] == "clone"
    with pytest.raises(Unavailable, match=r"clone .*swarm\.cluster\.site"):
        node.manager()


@pytest.mark.parametrize("changes", [{"data_path": COPY}, {}], ids=["other address", "behind the same NAT"])
async def test_a_cloned_worker_is_refused_for_good_and_can_join_as_a_new_node(hosts, cluster, changes):
    original = cluster.worker.node_id
    session = cluster.session(original)
    cluster.copy("w", **changes)
    await refused(await hosts.make("copy"))
    clone = await hosts.restarted("copy")
    await refused(clone)
    await clone.leave(force=True)
    await cluster.join(clone)
    assert clone.local_state == "active" and clone.node_id != original
    assert cluster.session(original) is session and not cluster.worker.error


async def test_the_original_gets_its_place_back_from_a_clone_that_started_first(hosts, cluster):
    await hosts.stop("w")
    cluster.copy("w", data_path=COPY)
    clone = await hosts.make("copy")
    await until(lambda: clone.local_state == "active")
    original = await hosts.make("w")
    await refused(clone)
    await until(lambda: original.local_state == "active")


async def test_a_cloned_manager_never_opens_its_log_and_leaves_without_demoting_the_original(hosts, cluster, tmp_path):
    def log():
        return {path.name: path.read_bytes() for path in (tmp_path / "copy/state/raft").iterdir()}

    cluster.copy("m", data_path=COPY)
    before = log()
    clone = await hosts.make("copy")
    await refused(clone)
    assert log() == before
    await clone.leave(force=True)
    node = (await cluster.manager.manager().store.read()).get(Node, cluster.manager.node_id)
    assert (node.spec.role, node.status.state, clone.local_state) == ("manager", "ready", "inactive")


async def test_a_manager_that_lost_its_address_starts_when_nobody_answers_there(hosts, cluster):
    await hosts.stop("m")
    cluster.copy("m", data_path=COPY)
    moved = await hosts.make("copy")
    await until(lambda: moved.local_state == "active")


async def test_a_worker_is_told_where_its_only_manager_has_moved(hosts, cluster):
    await hosts.stop("w")
    moved = init_request(force_new_cluster=True)
    await cluster.manager.init(moved)
    worker = await hosts.make("w")
    await until(lambda: worker.membership.session._last_error)
    assert worker.local_state == "pending"
    for wrong in ([], [""], ["a b/c"], ["host:99999"]):
        with pytest.raises(BadRequest):
            worker.try_managers(wrong)
    worker.try_managers([moved.listen_addr])
    await until(lambda: worker.local_state == "active")
    assert [peer.addr for peer in worker.folder.load().managers] == [moved.listen_addr]
