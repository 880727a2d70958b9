"""Init, join, restart and unlock of a whole node: what works when the call returns."""

import asyncio
import contextlib
import datetime
import os
import random
import socket
import time

import pytest

from swarm_agent.identity import address_change
from swarm_agent.model.errors import Unauthorized, Unavailable
from swarm_agent.model.requests import JoinRequest
from swarm_agent.node import founding, joining, lifecycle
from swarm_agent.pki.authority import Authority
from swarm_agent.pki.locking import format_unlock_key
from swarm_agent.pki.tokens import new_token
from swarm_agent.rpc import management_client
from tests.support.waiting import until
from tests.unit.node.whole_node import init_request
from tests.unit.ports import free_port

ELSEWHERE = "203.0.113.7"  # for documentation (RFC 5737): this host cannot reach it


async def test_a_manager_does_not_need_to_reach_its_advertised_address(hosts):
    """Example: behind NAT, only other hosts can reach the floating IP."""
    node = await hosts.make()
    await node.init(init_request(advertise_addr=ELSEWHERE))
    assert (node.local_state, node.node_addr) == ("active", ELSEWHERE)
    assert node.manager().leader_addr.startswith(ELSEWHERE)
    await node.membership.node.leader.renew(node.manager().cluster.ca_cert)


async def test_a_restarted_manager_answers_once_it_is_settled(hosts):
    node = await hosts.make()
    await node.init(init_request())
    node = await hosts.restarted()
    await node.settled()
    assert node.local_state == "active"
    assert node.manager().count_managers() == (1, 0)


async def test_an_unlocked_manager_is_active_when_the_call_returns(hosts):
    node = await hosts.make()
    await node.init(init_request(auto_lock_managers=True))
    key = node.manager().cluster.unlock_key
    node = await hosts.restarted()
    await node.settled()
    assert node.local_state == "locked"
    for wrong in ("nonsense", format_unlock_key(bytes(32))):
        with pytest.raises(Unauthorized):
            await node.unlock(wrong)
        assert node.local_state == "locked"
    await node.unlock(key)
    assert node.local_state == "active"
    assert node.manager().cluster.unlock_key == key


async def test_a_manager_without_its_certificate_stays_locked_until_the_file_is_back(hosts):
    node = await hosts.make()
    await node.init(init_request(auto_lock_managers=True))
    key, file = node.manager().cluster.unlock_key, node.folder.certificates / "node.crt"
    node = await hosts.restarted()
    aside = file.rename(file.with_suffix(".aside"))
    with pytest.raises(Unavailable, match=r"certificate .*missing"):
        await node.unlock(key)
    assert node.local_state == "locked"
    aside.rename(file)
    await node.unlock(key)
    assert node.local_state == "active"


async def test_a_worker_whose_promotion_failed_says_that_it_is_no_manager(hosts):
    manager, worker, request = await hosts.make("m"), await hosts.make("w"), init_request()
    await manager.init(request)
    token = manager.manager().cluster.join_tokens.worker
    await worker.join(JoinRequest(remote_addrs=[request.listen_addr], join_token=token))
    worker.membership.node.save_state(role="manager")  # a promotion saves this before it opens the manager's port
    with pytest.raises(Unavailable, match="Worker nodes"):
        worker.manager()


async def test_a_node_can_leave_while_the_search_for_a_new_address_hangs(hosts, monkeypatch):
    searching = asyncio.Event()

    async def new_address(state, engine):
        searching.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(lifecycle, "ADDRESS_INTERVAL", 0.01)
    monkeypatch.setattr(address_change, "new_address", new_address)
    node = await hosts.make()
    await node.init(init_request())
    await searching.wait()
    async with asyncio.timeout(20):
        await node.leave(force=True)
    assert node.local_state == "inactive"


async def test_a_node_moves_when_three_checks_in_a_row_find_the_same_new_address(hosts, monkeypatch):
    answers = ["127.0.0.3", "127.0.0.3", "", "127.0.0.3", "127.0.0.2", "127.0.0.2", "127.0.0.2"]

    async def new_address(state, engine):
        assert not answers or state.advertise == "127.0.0.1"
        return answers.pop(0) if answers else ""

    monkeypatch.setattr(lifecycle, "ADDRESS_INTERVAL", 0.01)
    monkeypatch.setattr(address_change, "new_address", new_address)
    node = await hosts.make()
    await node.init(init_request())
    await until(lambda: node.node_addr != "127.0.0.1" and node.local_state == "active")
    assert node.node_addr == node.folder.load().advertise == "127.0.0.2"


async def test_a_join_on_a_slow_disk_does_not_save_its_state_concurrently(hosts, monkeypatch):
    """The first Welcome saves the state too."""
    manager, worker, request = await hosts.make("m"), await hosts.make("w"), init_request()
    await manager.init(request)
    rename, delays = os.replace, [1.0]

    def slow(source, target):
        if str(target).endswith("state.json") and delays:
            time.sleep(delays.pop())
        rename(source, target)

    monkeypatch.setattr(os, "replace", slow)
    token = manager.manager().cluster.join_tokens.worker
    await worker.join(JoinRequest(remote_addrs=[request.listen_addr], join_token=token))
    assert [peer.node_id for peer in worker.folder.load().managers] == [manager.node_id]


@pytest.fixture
def impatient(monkeypatch):
    """Shorten the timeouts for managers that do not answer."""
    for module in (founding, joining, lifecycle):
        monkeypatch.setattr(module, "READY_TIMEOUT", 1.0)
    monkeypatch.setattr(management_client, "JOIN_CONNECT_TIMEOUT", 0.3)


async def test_a_join_continues_in_the_background_until_the_manager_answers(hosts, impatient):
    manager = await hosts.make("m")
    request = init_request()
    await manager.init(request)
    asked = JoinRequest(remote_addrs=[request.listen_addr], join_token=manager.manager().cluster.join_tokens.worker)
    await hosts.stop("m")
    worker = await hosts.make("w")
    with silence(request.listen_addr):
        with pytest.raises(Unavailable, match="Timeout was reached before node joined"):
            await worker.join(asked)
        assert worker.local_state == "pending"
        with pytest.raises(Unavailable, match="already part of a swarm"):
            await worker.join(asked)
    await asyncio.sleep(0.5)  # the port is closed for a moment, as it is while a host starts
    await hosts.make("m")
    await until(lambda: worker.local_state == "active")


async def test_a_node_that_is_still_joining_can_leave(hosts, impatient):
    root = Authority.create(datetime.datetime.now(datetime.UTC))
    node, address = await hosts.make(), f"127.0.0.1:{free_port()}"
    with silence(address):
        with pytest.raises(Unavailable, match="will continue in the background"):
            await node.join(JoinRequest(remote_addrs=[address], join_token=new_token(root.cert, random.Random(1))))
        await node.leave(force=False)
    assert node.local_state == "inactive"
    await node.init(init_request())


@contextlib.contextmanager
def silence(address):
    """Listen on the address, but never answer."""
    host, port = address.split(":")
    with socket.create_server((host, int(port))):
        yield
