"""When a membership cannot be resumed, every request reports the cause and the remedy."""

import asyncio
import datetime
import re
from pathlib import Path

import pytest

from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState, StateFolder
from swarm_agent.model.errors import BadRequest, Unavailable
from swarm_agent.model.requests import InitRequest, JoinRequest
from swarm_agent.node import joining
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.node.membership import Membership
from swarm_agent.node.role_switch import RoleSwitch
from swarm_agent.pki import authority
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.raft.errors import REJOIN
from swarm_agent.worker.engine_calls import Engine
from tests.support.waiting import until

NOW = datetime.datetime.now(datetime.UTC)
HOUR = datetime.timedelta(hours=1)


@pytest.fixture
async def host(tmp_path):
    """A host outside any cluster. `host.member(role, at)` saves a membership that is valid for ten hours from `at`."""
    folder = StateFolder(tmp_path)
    engine = Engine(str(tmp_path / "no.sock"))
    node = ClusterNode(
        Settings(run_dir=Path(tmp_path / "run"), state_dir=tmp_path), engine, api=lambda role: None, on_fatal=print
    )

    def member(role: str, at: datetime.datetime = NOW) -> StateFolder:
        root, key = Authority.create(at), authority.new_key()
        cert = root.issue(authority.new_signing_request(key), Identity("n", role, "cluster1"), at, 10 * HOUR)
        NodeCertificate(root.cert, cert, key).save(folder.certificates)
        folder.save(
            SavedState(
                node_id="n",
                cluster_id="cluster1",
                role=role,
                listen="127.0.0.1",
                listen_port=0,
                advertise="127.0.0.1",
                advertise_port=1,
                data_path="127.0.0.1",
                managers=[],
                raft_id=5 if role == "manager" else 0,
            )
        )
        return folder

    node.member = member
    yield node
    await node.stop()
    await engine.close()


async def failure(node: ClusterNode) -> str:
    return await until(lambda: node.error)


async def test_a_damaged_log_is_reported_with_recovery_steps(host):
    folder = host.member("manager")
    folder.raft.mkdir()
    (folder.raft / "0000000000000001.wal").write_bytes(b"something else" * 100)
    await host.start()
    text = await failure(host)
    assert "log header" in text
    assert REJOIN in text
    assert host.local_state == "error"
    with pytest.raises(Unavailable, match="join again"):
        host.manager()
    with pytest.raises(Unavailable, match="Doing so may lose the consensus of your cluster"):
        await host.leave(force=False)
    await host.leave(force=True)
    assert host.local_state == "inactive" and not folder.raft.exists()


async def test_a_missing_certificate_is_reported(host, monkeypatch):
    cleaned = []

    async def clean(host, state):
        cleaned.append(state.node_id)

    monkeypatch.setattr(joining, "remove_leftovers", clean)
    folder = host.member("worker")
    (folder.certificates / "node.key").unlink()
    await host.start()
    assert re.search(r"certificate .*missing", await failure(host))
    with pytest.raises(Unavailable, match=r"certificate .*missing"):
        host.manager()
    for enter in (host.init(InitRequest()), host.join(JoinRequest(remote_addrs=["127.0.0.1:1"]))):
        with pytest.raises(Unavailable, match="already part of a swarm"):
            await enter
    await host.leave(force=True)
    assert host.local_state == "inactive" and folder.load() is None
    assert cleaned == ["n"], "its tasks would run on without a cluster"


async def test_expired_certificates_are_reported_with_swarms_message(host):
    host.member("worker", NOW - 20 * HOUR)
    await host.start()
    text = "Swarm certificates have expired. "
    assert (await failure(host)).startswith(text)
    assert host.local_state == "error"
    with pytest.raises(Unavailable, match=text):  # also on a worker, where "not a manager" would not help
        host.manager()


async def test_force_new_cluster_is_ignored_outside_a_cluster(host):
    """As in Swarm, the request is validated like any other init request."""
    await host.start()
    with pytest.raises(BadRequest, match="Datapath port number is not in valid range"):
        await host.init(InitRequest(force_new_cluster=True, data_path_port=80))


async def test_valid_certificates_cause_no_error(host):
    host.member("worker")
    await host.start()
    assert host.error == "" and host.local_state == "pending"


async def test_leaving_ends_a_membership_that_is_still_being_resumed(host, monkeypatch):
    """Regression: the membership kept running after the node left. It held the port and looked for the old leader."""
    host.member("manager")
    looking, found, started = asyncio.Event(), asyncio.Event(), []

    async def slowly(role):
        looking.set()
        await found.wait()

    async def start(membership):
        started.append(membership)

    monkeypatch.setattr(RoleSwitch, "resume_manager", slowly)
    monkeypatch.setattr(Membership, "start", start)
    await host.start()
    await looking.wait()
    await host.leave(force=True)
    found.set()
    for _ in range(10):
        await asyncio.sleep(0)
    assert started == [] and host.local_state == "inactive"
