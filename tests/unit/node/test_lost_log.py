"""A manager that lost its raft log must not return as the same member, because it has forgotten its promises."""

import datetime
import re
import socket
from pathlib import Path

import pytest

from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState, StateFolder
from swarm_agent.node.local_node import Host
from swarm_agent.node.membership import Membership
from swarm_agent.pki import authority
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.worker.engine_calls import Engine

NOW = datetime.datetime.now(datetime.UTC)


@pytest.fixture
async def resumed(tmp_path):
    """A factory that loads a manager's membership from disk and resumes it, as a new process does."""
    root, key = Authority.create(NOW), authority.new_key()
    cert = root.issue(
        authority.new_signing_request(key), Identity("n", "manager", "cluster1"), NOW, datetime.timedelta(days=1)
    )
    folder = StateFolder(tmp_path)
    engine = Engine(str(tmp_path / "no.sock"))
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    folder.save(
        SavedState(
            node_id="n",
            cluster_id="cluster1",
            role="manager",
            listen="127.0.0.1",
            listen_port=port,
            advertise="127.0.0.1",
            advertise_port=port,
            data_path="127.0.0.1",
            managers=[],
            raft_id=5,
        )
    )
    running = []

    async def make(*, bootstrap=False) -> Membership:
        while running:
            await running.pop().manager.stop()
        settings = Settings(run_dir=Path(tmp_path / "run"), state_dir=tmp_path)
        host = Host(settings, folder, engine, lambda role: None, lambda error: pytest.fail(str(error)))
        membership = Membership(host, folder.load(), NodeCertificate(root.cert, cert, key))
        await (membership.role.start_manager(bootstrap=True) if bootstrap else membership.role.resume_manager())
        running.append(membership)
        return membership

    make.folder = folder
    yield make
    while running:
        await running.pop().manager.stop()
    await engine.close()


async def test_a_manager_with_its_log_returns_as_the_same_member(resumed):
    await resumed(bootstrap=True)
    again = await resumed()
    assert again.state.raft_id == again.manager.raft.id == 5 and again.manager.is_member


async def test_a_manager_without_its_log_returns_as_a_new_member(resumed, caplog):
    first = await resumed(bootstrap=True)
    await first.manager.stop()
    resumed.folder.forget_raft()
    again = await resumed()
    assert again.state.raft_id == again.manager.raft.id != 5 and not again.manager.is_member
    assert resumed.folder.load().raft_id == again.state.raft_id
    assert re.search(r"no raft log .*new member", caplog.text)
