"""Each way to a process's output leads through the agent of its host, which marks the end."""

import pytest
from msgspec.structs import replace

from swarm_agent.api.process_output import END_MARK
from swarm_agent.system.engine import connect

from .keyed_kit import EXEC_ID, Keyed, request
from .kit import NODE_ID, make_node, open_door


@pytest.fixture(params=[NODE_ID, "other"])
async def cluster(keyed: Keyed, tmp_path, monkeypatch, request):
    """The task runs on the manager, or on another host. That host has a real agent before its engine."""
    task, engine = replace(keyed.tasks["shop"], node_id=request.param), keyed.admin.node.engines[NODE_ID]
    await keyed.admin.store.update(lambda tx: [tx.create(make_node("other", "other")), tx.update(task)])
    (tmp_path / "host").mkdir()
    async with open_door(tmp_path / "host", engine) as door:
        ways = {True: str(door.path), False: str(engine)}
        monkeypatch.setattr(keyed.admin.node, "connect_engine", lambda _node_id, agent=False: connect(ways[agent]))
        yield keyed


@pytest.mark.parametrize(("query", "mark"), [("?end_mark=1", END_MARK), ("", b"")])
async def test_an_exec_of_a_key_has_the_mark_if_it_asks(cluster: Keyed, query, mark):
    await cluster.call("POST", "/containers/shop_web.1/exec", {"Cmd": ["id"]})
    answer = await cluster.raw(request("POST", f"/exec/{EXEC_ID}/start{query}", {}) + b"input")
    assert answer.endswith(b"\r\n\r\nhello input" + mark)


async def test_an_administrator_gets_the_mark_once(cluster: Keyed):
    path = f"/containers/{cluster.tasks['shop'].id}/attach?end_mark=1"
    head = f"POST {path} HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
    answer = await cluster.admin.raw(head.encode() + b"input", end=True)
    assert answer.endswith(b"\r\n\r\nhello input" + END_MARK)
