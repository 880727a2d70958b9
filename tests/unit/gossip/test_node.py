"""The driver: real sockets on loopback, real time."""

from __future__ import annotations

import asyncio
import random
import socket
import time
from collections.abc import AsyncIterator, Callable

import pytest

from swarm_agent.gossip import GossipConfig, GossipNode, Member, RowTooLarge, State, inspect, streams
from swarm_agent.gossip import messages as m
from swarm_agent.gossip.seal import HELLO_SIZE
from swarm_agent.gossip.streams import MAX_OF_SOURCE, MAX_UNAUTHENTICATED
from swarm_agent.gossip.timers import ROUNDING
from tests.sim.gossip_watch import watch_members
from tests.support.waiting import until
from tests.unit.ports import free_port

KEY = bytes(32)
ANY = ("127.0.0.1", 0)


Maker = Callable[..., "asyncio.Future[GossipNode]"]


@pytest.fixture
async def make() -> AsyncIterator[Callable[..., object]]:
    nodes: list[GossipNode] = []

    async def start(id: str, to: GossipNode | None = None, **options: object) -> GossipNode:
        node = GossipNode(id, ANY, ANY, options.pop("label", "lab"), options.pop("keys", [KEY]), **options)  # type: ignore[arg-type]
        await node.start()
        nodes.append(node)
        node.on_change(lambda: node.mark_applied(node.snapshot()))
        if to is not None:
            assert await node.join([to.address]) == 1
        return node

    yield start
    for node in nodes:
        await node.stop()


def states(node: GossipNode) -> dict[str, State]:
    return {member.id: member.state for member in node.members()}


async def test_three_nodes_find_each_other_share_rows_and_notice_a_death(make: Callable[..., object]) -> None:
    config = GossipConfig(suspicion_away=0.0)  # treat a stopped process like a dead host
    a = await make("a", config=config)
    b = await make("b", a, meta=b"worker", config=config)
    c = await make("c", a, config=config)
    await until(lambda: all(len(n.members()) == 3 for n in (a, b, c)))
    assert next(m.meta for m in a.members() if m.id == "b") == b"worker"
    assert [a.member(member.id) for member in a.members()] == a.members()
    assert a.member("nobody") is None
    changes: list[tuple[str, State | None, State]] = []
    watch_members(a, lambda member, old: changes.append((member.id, old, member.state)))

    version = b.publish("endpoints", "task", b"10.0.0.5")
    assert await b.wait_applied(version, 5) == set()
    assert [(row.owner, row.key, row.value) for row in c.rows("endpoints")] == [("b", "task", b"10.0.0.5")]
    assert c.snapshot()["b"] == version
    gone = b.withdraw("endpoints", "task")
    assert gone > version and await b.wait_applied(gone, 5) == set()
    assert a.rows("endpoints") == []
    kept = b.publish("endpoints", "other", b"x")
    assert await b.wait_applied(kept, 5) == set()

    await b.stop()
    await until(lambda: states(a)["b"] is State.DEAD and states(c)["b"] is State.DEAD)
    # The callback runs shortly after the change. If a learns of the death from c, it never suspects b.
    await until(lambda: [(id, new) for id, _, new in changes if new is State.DEAD] == [("b", State.DEAD)])
    assert a.rows("endpoints") == []
    assert "hidden" in inspect.explain_row(a.core, "endpoints", "other", "b")


async def test_the_callback_runs_when_a_member_without_rows_joins_or_leaves(make: Callable[..., object]) -> None:
    a = await make("a")
    seen: list[State | None] = []
    a.on_change(lambda: seen.append(states(a).get("b")))
    b = await make("b", a)
    await until(lambda: State.ALIVE in seen)
    await b.leave()
    await until(lambda: State.LEFT in seen)


async def test_a_leave_is_not_a_death_and_the_member_can_rejoin(make: Callable[..., object]) -> None:
    a = await make("a")
    b = await make("b", a)
    await until(lambda: len(a.members()) == 2)
    await b.leave()
    await b.stop()
    await until(lambda: states(a)["b"] is State.LEFT)
    await make("b", a)
    await until(lambda: states(a)["b"] is State.ALIVE)


async def test_wait_applied_returns_a_host_that_never_applies(make: Callable[..., object]) -> None:
    a = await make("a")
    deaf = GossipNode("deaf", ANY, ANY, "lab", [KEY])
    await deaf.start()
    try:
        await deaf.join([a.address])
        await until(lambda: len(a.members()) == 2)
        version = a.publish("t", "k", b"v")
        assert await a.wait_applied(version, 0.5) == {"deaf"}
        deaf.mark_applied(deaf.snapshot())
        assert await a.wait_applied(version, 5) == set()
    finally:
        await deaf.stop()


async def test_a_member_is_waited_for_until_it_is_declared_dead(make: Callable[..., object]) -> None:
    a = await make("a", config=GossipConfig(suspicion_away=0.0))
    deaf = GossipNode("deaf", ANY, ANY, "lab", [KEY])
    await deaf.start()
    await deaf.join([a.address])
    await until(lambda: len(a.members()) == 2)
    waiting = asyncio.create_task(a.wait_applied(a.publish("t", "k", b"v"), 60))
    await deaf.stop()
    assert await waiting == set()
    assert states(a)["deaf"] is State.DEAD


async def test_rows_larger_than_a_packet_are_replicated(make: Callable[..., object]) -> None:
    a = await make("a")
    b = await make("b", a)
    value = random.Random(1).randbytes(60_000)
    version = a.publish("t", "big", value)
    assert await a.wait_applied(version, 5) == set()
    assert b.rows("t")[0].value == value
    with pytest.raises(RowTooLarge, match=r"bigger.* 70000 .* 65536"):
        a.publish("t", "bigger", bytes(70_000))


async def test_a_joining_node_gets_all_rows(make: Callable[..., object]) -> None:
    a = await make("a")
    for number in range(400):
        a.publish("t", f"k{number}", bytes(1000))
    b = await make("b", a)
    await until(lambda: len(b.rows("t")) == 400)


async def test_keys_are_replaced_at_run_time(make: Callable[..., object]) -> None:
    new = bytes([7]) * 32
    a = await make("a")
    b = await make("b", a)
    for ring in ([KEY, new], [new, KEY], [new]):
        for node in (a, b):
            node.set_keys(ring)
            assert await node.wait_applied(node.publish("t", "ring", repr(ring).encode()), 5) == set()
    assert a.stats().get("refused_undecryptable", 0) == b.stats().get("refused_undecryptable", 0) == 0
    stranger = GossipNode("s", ANY, ANY, "lab", [KEY])
    await stranger.start()
    assert await stranger.join([a.address], timeout=30) == 0  # returns when a has refused the stream
    await stranger.stop()
    assert a.stats()["streams_refused_undecryptable"] == 1
    assert "s" not in states(a)


async def test_a_node_of_another_cluster_cannot_join(make: Callable[..., object]) -> None:
    a = await make("a")
    other = await make("o", label="other cluster")
    assert await other.join([a.address], timeout=2) == 0
    assert len(a.members()) == len(other.members()) == 1


async def test_a_seed_that_starts_later_is_found(make: Callable[..., object]) -> None:
    address = ("127.0.0.1", free_port())
    config = GossipConfig(seed_interval=0.2)
    a = GossipNode("a", ANY, ANY, "lab", [KEY], config=config)
    await a.start()
    late = GossipNode("late", address, address, "lab", [KEY], config=config)
    try:
        assert await a.join([address], timeout=2) == 0
        await late.start()
        await until(lambda: "late" in states(a) and "a" in states(late))
    finally:
        await a.stop()
        await late.stop()


async def test_garbage_on_both_sockets_only_increments_counters(make: Callable[..., object]) -> None:
    a = await make("a")
    b = await make("b", a)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for size in (0, 1, 40, 1400):
            sock.sendto(random.Random(size).randbytes(size), a.address)
    for rubbish in (
        b"GET / HTTP/1.1\r\n\r\n",
        b"\1" + bytes(16) + b"\xff" * 64,
        b"\1" + bytes(16) + b"\0\0\0\x20" + bytes(32),
    ):
        reader, writer = await asyncio.open_connection(*a.address)
        writer.write(rubbish)
        writer.write_eof()
        await reader.read()
        writer.close()
    stats = a.stats
    await until(lambda: stats().get("refused_foreign", 0) + stats().get("refused_undecryptable", 0) >= 4)
    await until(
        lambda: stats().get("streams_refused_foreign", 0) + stats().get("streams_refused_undecryptable", 0) >= 3
    )
    assert await a.wait_applied(a.publish("t", "k", b"v"), 5) == set()
    assert b.rows("t")[0].value == b"v"


async def test_idle_connections_do_not_block_joins(make: Callable[..., object]) -> None:
    a = await make("a")
    writers = []
    for number in range(MAX_UNAUTHENTICATED + 20):
        _, writer = await asyncio.open_connection(*a.address, local_addr=(f"127.0.1.{number % 200 + 1}", 0))
        writers.append(writer)
    await until(lambda: a.stats().get("streams_too_many", 0) >= 20)
    b = await make("b", a)  # joins by a stream
    await until(lambda: len(a.members()) == len(b.members()) == 2)
    for _ in range(MAX_OF_SOURCE + 5):
        writers.append((await asyncio.open_connection(*a.address))[1])
    await make("c", a)
    for writer in writers:
        writer.close()


async def test_an_unauthenticated_connection_is_closed_soon(
    make: Callable[..., object], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams, "PROOF_TIMEOUT", 0.2)
    a = await make("a")
    for said in (b"", bytes(HELLO_SIZE)):
        reader, writer = await asyncio.open_connection(*a.address)
        writer.write(said)
        async with asyncio.timeout(5):
            await reader.read()  # until it is closed
        writer.close()


async def test_the_bind_error_names_the_address_in_use(make: Callable[..., object]) -> None:
    a = await make("a")
    with pytest.raises(OSError, match=f"bind 127.0.0.1:{a.address[1]}"):
        await GossipNode("b", a.address, a.address, "lab", [KEY]).start()


async def test_a_blocked_loop_accuses_nobody(make: Callable[..., object]) -> None:
    a = await make("a")
    b = await make("b", a)
    await until(lambda: len(a.members()) == 2)
    events: list[tuple[Member, State | None]] = []
    watch_members(a, lambda member, old: events.append((member, old)))
    watch_members(b, lambda member, old: events.append((member, old)))
    for _ in range(3):
        # A node notices a pause only if a timer is late, and each pause stretches its timers.
        seconds = max(1.0, a.core.next_deadline() - time.monotonic() + 2 * a.core.context.config.stall)
        time.sleep(seconds)  # noqa: ASYNC251 - on purpose: the timers are late, and replies wait in the sockets
        await asyncio.sleep(0.3)
    assert events == []
    assert a.stats()["pauses"] >= 3


async def test_a_command_updates_the_clock_of_an_idle_node(make: Callable[..., object]) -> None:
    """Otherwise the command's timer is set in the past. The node takes that for a pause and delays its packets."""
    a = await make("a")
    timers = a.core.context.timers
    for command in (
        lambda: a.publish("t", "k", b"v"),
        a.baseline,
        lambda: a.set_meta(b"m"),
        lambda: a.mark_applied({}),
    ):
        before = time.monotonic()
        command()
        assert timers.now + timers.offset >= before - ROUNDING


async def test_a_member_whose_host_accepts_connections_but_does_not_reply_gets_more_time(
    make: Callable[..., object],
) -> None:
    """Its process is paused: the kernel accepts connections, and packets wait unread in the socket."""
    a = await make("a")
    address = ("127.0.0.1", free_port())
    with socket.create_server(address) as listener, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as mute:
        mute.bind(listener.getsockname())
        core, config = a.core, a.core.context.config
        core.membership.alive(m.Alive("stopped", 1, *listener.getsockname(), 1, b""))
        peer = core.context.members.get("stopped")
        await until(lambda: peer.suspicion is not None and peer.suspicion.low >= config.suspicion_unresponsive)
        assert any("accepts connections" in sentence for sentence in inspect.explain_member(a.core, "stopped"))


async def test_a_member_whose_host_refuses_connections_gets_time_to_restart(
    make: Callable[..., object],
) -> None:
    """Its agent is down: no process listens, so the kernel refuses the connection."""
    a = await make("a")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as gone:
        gone.bind(("127.0.0.1", free_port()))
        core, config = a.core, a.core.context.config
        core.membership.alive(m.Alive("restarting", 1, *gone.getsockname(), 1, b""))
        peer = core.context.members.get("restarting")
        await until(lambda: peer.suspicion is not None and peer.suspicion.low > config.suspicion_unresponsive)
        assert any("is not running" in sentence for sentence in inspect.explain_member(a.core, "restarting"))


async def test_rows_published_before_the_start_are_replicated_after_it(make: Callable[..., object]) -> None:
    a = await make("a")
    early = GossipNode("early", ANY, ANY, "lab", [KEY])
    early.publish("t", "k", b"v")
    await early.start()
    await early.join([a.address])
    await until(lambda: [row.value for row in a.rows("t")] == [b"v"])
    await early.stop()


async def test_a_row_can_be_replaced_at_the_size_limit(make: Callable[..., object]) -> None:
    a = await make("a", config=GossipConfig(own_bytes_limit=1500))
    a.publish("t", "k", bytes(1000))
    a.publish("t", "k", bytes(900))
    with pytest.raises(RowTooLarge, match="1500 bytes"):
        a.publish("t", "other", bytes(900))
