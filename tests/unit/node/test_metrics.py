"""Metrics: the text format, the families, the engine's metrics and the port. Also task explanations on a manager."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path

import pytest
from msgspec.structs import replace

from swarm_agent.api.metrics_port import serve_metrics
from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.gossip import GossipNode
from swarm_agent.manager.counts import Counts
from swarm_agent.manager.gossip_keys import encode_meta
from swarm_agent.model.network.rows import ENDPOINTS
from swarm_agent.model.objects import Network, NetworkAttachment, Node, NodeStatus, Service, Task, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.node import metrics
from swarm_agent.node.introspection import Introspection, explain_task
from swarm_agent.node.metrics import LoopLag, counters, gauge
from swarm_agent.raft.settings import MemberStatus, Status
from swarm_agent.system.histogram import BOUNDS
from tests.memory_store import memory_store
from tests.sim.gossip_world import World
from tests.unit.api.kit import raw_engine

LINE = re.compile(r'[a-z_]+(\{[a-z]+="[^"]*"\})? -?[0-9.e+-]+')


def values(families: list[str]) -> dict[str, float]:
    """name{label} → value, as Prometheus would read the text."""
    found = {}
    for line in "".join(families).splitlines():
        if not line.startswith("#"):
            assert LINE.fullmatch(line), line
            name, _, value = line.rpartition(" ")
            found[name] = float(value)
    return found


def test_metrics_are_rendered_in_the_prometheus_text_format() -> None:
    text = "".join([gauge("a", "Some\nthing.", 1.5), counters("b_total", "Others.", "reason", {'say "x"': 2})])
    assert text == (
        "# HELP a Some\\nthing.\n# TYPE a gauge\na 1.5\n"
        '# HELP b_total Others.\n# TYPE b_total counter\nb_total{reason="say \\"x\\""} 2\n'
    )


def test_every_name_appears_once_and_gossip_has_its_states_as_labels() -> None:
    world = World(1)
    world.cluster(3)
    world.kill("n2")
    world.run(5)
    stats = world.nodes["n0"].core.stats()
    families = metrics.gossip({**stats, "refused_replayed": 3, "health": 2})
    names = [family.split()[2] for family in families]
    assert len(names) == len(set(names))
    found = values(families)
    assert found['swarm_gossip_members{state="dead"}'] == 1 and found['swarm_gossip_members{state="alive"}'] == 1
    assert found['swarm_gossip_refused_total{reason="replayed"}'] == 3
    assert found["swarm_gossip_deaths_total"] == 1 and found["swarm_gossip_probes_total"] == stats["probes"] > 0
    assert 'swarm_gossip_queue{class="own"}' in found and found["swarm_gossip_health"] == 2


def test_every_gossip_counter_is_exported() -> None:
    world = World(1)
    world.cluster(2)
    stats = world.nodes["n0"].core.stats()
    marked = {name: 1000 + number for number, name in enumerate(stats)}
    exported = set(values(metrics.gossip(marked)).values())
    assert [name for name, mark in marked.items() if mark not in exported] == []


def test_the_histogram_of_loop_lag_adds_up() -> None:
    lag = LoopLag()
    for late in (0.0005, 0.02, 0.02, 9.0):
        lag.note(late)
    found = values(lag.families())
    assert found['swarm_loop_lag_seconds_bucket{le="0.001"}'] == 1
    assert found['swarm_loop_lag_seconds_bucket{le="0.05"}'] == 3
    assert found['swarm_loop_lag_seconds_bucket{le="+Inf"}'] == found["swarm_loop_lag_seconds_count"] == 4
    assert found["swarm_loop_lag_seconds_worst"] == 9.0 and found["swarm_loop_lag_seconds_sum"] == 9.0405


def test_raft_metrics_report_term_indexes_and_active_members() -> None:
    members = (MemberStatus(1, "a", True, True, 7), MemberStatus(2, "b", True, False, 3))
    found = values(metrics.raft(Status(1, 4, 1, True, 2, 9, 8, 7, members)))
    assert (found["swarm_raft_term"], found["swarm_raft_last_index"]) == (4, 9)
    assert found["swarm_raft_leads"] == 1
    assert found["swarm_raft_members_active"] == 1 and found["swarm_raft_log_entries"] == 8


async def test_a_manager_has_the_metrics_of_docker_swarm() -> None:
    """Names, types, labels and buckets are those in SwarmKit (manager/metrics, manager/state, manager/dispatcher)."""
    times = iter(f"2026-01-01T00:00:{second:02}.000000000Z" for second in range(60))
    store, leads = memory_store(clock=lambda: next(times)), [False]
    counts = Counts(store, lambda: leads[0])
    tasks = [Task(id=f"t{n}") for n in range(4)]
    await store.update(lambda tx: [tx.create(obj) for obj in (*tasks, Service(id="s"))] and None)
    await store.update(lambda tx: tx.create(Node(id="n", status=NodeStatus(state="ready"))))

    async def reach(id: str, state: TaskState) -> None:
        await store.update(lambda tx: tx.update(replace(tx.get(Task, id), status=TaskStatus(state=state))))

    await reach("t0", TaskState.RUNNING)  # another manager leads and counts this start
    leads[0] = True
    await reach("t1", TaskState.RUNNING)  # 3 s after the task was created
    await reach("t2", TaskState.FAILED)
    await store.update(lambda tx: tx.delete(Task, "t3"))
    await store.read()
    found = values([*metrics.cluster(store.counts(), counts, True), *metrics.store(store)])
    of_tasks = {name: value for name, value in found.items() if name.startswith("swarm_manager_tasks_total")}
    assert len(of_tasks) == len(TaskState) and sum(of_tasks.values()) == 3
    assert of_tasks['swarm_manager_tasks_total{state="running"}'] == 2
    assert found['swarm_tasks{state="running"}'] == 2 and 'swarm_tasks{state="new"}' not in found
    objects = {name.split('"')[1]: value for name, value in found.items() if name.startswith("swarm_store_objects")}
    absent = ("cluster", "network", "secret", "config", "certificate", "volume")
    assert objects == {"node": 1, "service": 1, "task": 3, **dict.fromkeys(absent, 0)}
    assert found['swarm_manager_nodes{state="ready"}'] == 1 and found['swarm_manager_nodes{state="down"}'] == 0
    assert found["swarm_manager_services_total"] == found["swarm_manager_leader"] == 1
    assert found["swarm_manager_secrets_total"] == found["swarm_manager_configs_total"] == 0
    assert found["swarm_task_failures_total"] == found["swarm_dispatcher_scheduling_delay_seconds_count"] == 1
    assert found['swarm_dispatcher_scheduling_delay_seconds_bucket{le="2.5"}'] == 0
    assert found['swarm_dispatcher_scheduling_delay_seconds_bucket{le="5"}'] == 1
    assert found["swarm_store_write_tx_latency_seconds_count"] == found["swarm_raft_transaction_latency_seconds_count"]
    assert found["swarm_store_read_tx_latency_seconds_count"] == 1
    assert len([name for name in found if name.startswith("swarm_store_read_tx_latency_seconds_b")]) == len(BOUNDS) + 1


async def test_the_engines_own_metrics_are_relayed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the engine is down, hangs or returns garbage, the scrape only omits the engine's metrics."""
    body = b"# HELP engine_daemon_a A.\n# TYPE engine_daemon_a gauge\nengine_daemon_a 1\n# TYPE go_b gauge\ngo_b 2\n"
    answers = {
        "well": b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body),
        "refuses": b"HTTP/1.1 500 No\r\nContent-Length: 17\r\n\r\nengine_daemon_a 1",
        "nonsense": b"\xff" * 100,
        "hangs": b"",
    }
    for name, answer in answers.items():
        monkeypatch.setattr(metrics, "ENGINE_TIMEOUT", 0.05 if name == "hangs" else 30)

        async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, answer: bytes = answer) -> None:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(answer)
            await (writer.drain() if answer else asyncio.sleep(60))

        async with raw_engine(tmp_path / name, talk):
            relayed = await metrics.engine(tmp_path / name)
        assert relayed == (body[: body.index(b"# TYPE go_b")].decode() if name == "well" else ""), name
    assert await metrics.engine(tmp_path / "absent") == ""


async def test_outside_a_cluster_there_are_metrics_of_the_process() -> None:
    text = await Introspection(lambda: None, lambda: "inactive").metrics()
    assert 'swarm_node_state{state="inactive"} 1' in text and "process_resident_memory_bytes" in text


async def test_the_port_serves_metrics_and_nothing_else() -> None:
    server = await serve_metrics(lambda: asyncio.sleep(0, "a 1\n"), "127.0.0.1:0")

    async def ask(head: bytes) -> bytes:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.write(head)
        writer.write_eof()
        answer = await reader.read()
        writer.close()
        return answer

    try:
        answer = await ask(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
        assert answer.startswith(b"HTTP/1.1 200") and answer.endswith(b"\r\n\r\na 1\n")
        answer = await ask(b"HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
        assert b"Content-Length: 4\r\n" in answer and answer.endswith(b"\r\n\r\n")
        assert (await ask(b"GET /containers/json HTTP/1.1\r\nHost: x\r\n\r\n")).startswith(b"HTTP/1.1 404")
        assert (await ask(b"rubbish\r\n\r\n")).startswith(b"HTTP/1.1 400")
        assert await ask(b"") == b""
    finally:
        server.close()


@pytest.mark.parametrize("address", ["9323", "host:", ":1", "host:99999"])
async def test_an_invalid_address_is_refused_with_an_example(address: str) -> None:
    with pytest.raises(ValueError, match=r"metrics_addr .*HOST:PORT"):
        await serve_metrics(lambda: asyncio.sleep(0, ""), address)


async def test_a_task_is_explained_by_its_state_and_its_row() -> None:
    gossip = GossipNode("n1", ("127.0.0.1", 0), ("127.0.0.1", 0), "lab", [bytes(32)])
    await gossip.start()
    try:
        store = memory_store()
        tasks = [
            Task(id="here", node_id="n1", status=TaskStatus(state=TaskState.RUNNING)),
            Task(id="alone", node_id="n9"),
            Task(
                id="there",
                node_id="n9",
                networks_attachments=[NetworkAttachment(network=Network())],
                status=TaskStatus(state=TaskState.FAILED, err="no such image"),
            ),
            Task(id="waits", status=TaskStatus(state=TaskState.PENDING, message="no suitable node")),
        ]
        await store.update(lambda tx: [tx.create(task) for task in tasks])
        gossip.publish(ENDPOINTS, "here", b"row")
        view = store.view()
        assert "is visible" in " ".join(explain_task(gossip, view, "here"))
        assert explain_task(gossip, view, "there")[0] == ("Task there is failed on node n9, wanted new: no such image.")
        assert "n9 is not a known member" in explain_task(gossip, view, "there")[1]
        assert "on no cluster network" in explain_task(gossip, view, "alone")[1]
        assert "on no node yet" in explain_task(gossip, view, "waits")[0]
        assert "only running tasks have one" in explain_task(gossip, None, "nothing")[0]
    finally:
        await gossip.stop()


def test_a_removed_host_does_not_block_key_rotation() -> None:
    """It never confirms new keys and keeps using the old one. Waiting for it would keep it in the gossip forever."""
    world = World(2)
    world.cluster(3)
    old, new = [bytes(32)], [bytes([7]) * 32]
    for id, keys in (("n0", new), ("n1", new), ("n2", old)):
        world.do(id, lambda core, keys=keys: core.context.announce(meta=encode_meta("10.0.0.1", keys)))
    world.settle()

    class Parts:
        class gossip:
            members = staticmethod(world.nodes["n0"].core.members)

    plane = DataPlane.__new__(DataPlane)
    plane.parts = Parts  # type: ignore[assignment]
    assert not plane.all_hold(new, {"n0", "n1", "n2"})
    assert plane.all_hold(new, {"n0", "n1"}), "n2 is no node of the cluster any more"
