"""Coverage-guided fuzzing of all gossip code that handles network input. Run `make fuzz` (FUZZ_SECONDS=120).

    python tests/fuzz/gossip_packets.py CORPUS [-max_total_time=120] [libFuzzer options]

The first byte selects the entry point: a raw datagram, a payload sealed with the right key, a TCP message, the reply to
one of our TCP exchanges, or the frames of a stream. A node with members, rows and an open suspicion receives the input
and then runs for a few seconds.

`judge` checks the invariants. Only exceptions that the driver expects may escape. Input without the key changes
nothing. Memory and packets stay within their bounds. A crash saves its input to a file. Add that input to `FOUND` in
tests/unit/gossip/test_fuzz_cases.py as a regression test.
"""

from __future__ import annotations

import random
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
sys.path[:0] = [str(ROOT), str(ROOT / "agent")]

try:
    import atheris
except ImportError:  # the regression tests run without atheris
    atheris = None

if atheris is not None:
    with atheris.instrument_imports(include=["swarm_agent.gossip"]):
        from swarm_agent.gossip import messages as m
        from swarm_agent.gossip.config import GossipConfig
        from swarm_agent.gossip.context import GossipContext
        from swarm_agent.gossip.core import GossipCore
        from swarm_agent.gossip.seal import Keyring, PacketSealer, Refused, StreamSealer
        from swarm_agent.gossip.types import OpenExchange
else:
    from swarm_agent.gossip import messages as m
    from swarm_agent.gossip.config import GossipConfig
    from swarm_agent.gossip.context import GossipContext
    from swarm_agent.gossip.core import GossipCore
    from swarm_agent.gossip.seal import Keyring, PacketSealer, Refused, StreamSealer
    from swarm_agent.gossip.types import OpenExchange

KEY = bytes(32)
LABEL = b"fuzz"
PEER = ("10.0.0.1", 7946)
HEADER = m.begin(m.Header("n1", 5, 5, 3, 99))
MOST_MEMBERS = 70_000  # the most that one input may add; a Sync of 64 KiB cannot list more


def node() -> GossipCore:
    """A node with state to corrupt: alive, suspect and dead members, its own row and another node's row."""
    me = m.Alive("me", 100, "10.0.0.9", 7946, 100, b"")
    core = GossipCore(GossipContext(me, Keyring(LABEL, [KEY]), GossipConfig(), random.Random(1), 0.0))
    core.start(0.0)
    for number in range(1, 5):
        core.membership.alive(m.Alive(f"n{number}", 5, f"10.0.0.{number}", 7946, 5, b"meta"))
    core.membership.accuse(m.Suspect("n2", 5, "n1"))
    core.membership.accuse(m.Dead("n3", 5, "n1"))
    core.rows.publish("t", "own", b"v")
    core.rows.on_record(m.Record("n1", 5, 1, "t", "k", b"v"), "n1")
    core.take()
    return core


def sealer() -> PacketSealer:
    return PacketSealer(Keyring(LABEL, [KEY]))


def picture(core: GossipCore) -> object:
    logs = [(log.owner, log.version, log.highest, sorted(log.entries)) for log in core.rows.logs()]
    return core.members(), logs, core.context.digest.value, core.context.queue.lengths()


def stream_frames(data: bytes) -> None:
    """Feed two frames to the server: the input sealed with the key, then the raw input."""
    client = StreamSealer(Keyring(LABEL, [KEY]), client=True)
    server = StreamSealer(Keyring(LABEL, [KEY]), client=False)
    try:
        server.greet(data[:17])
    except Refused:
        server.greet(client.hello)
    client.greet(server.hello)
    sealed = client.seal(data)
    for frame in (sealed[4:], data[17:]):
        try:
            server.open(frame)
        except Refused:
            return


def judge(data: bytes) -> None:
    """Check one input. Raises AssertionError, or any exception that escapes from the gossip code."""
    way, data = (data[0] % 5, data[1:]) if data else (0, data)
    core = node()
    before = picture(core)
    core.context.timers.wake(0.1)
    if way == 0:
        core.receive(0.1, PEER, data)
        assert core.context.counters["packets_received"] == 1
        assert picture(core) == before, "bytes without the key changed something"
        assert core.take() == [], "bytes without the key were answered"
        return
    if way == 1:
        core.receive(0.1, PEER, sealer().seal(data[:1400]))
    elif way == 4:
        stream_frames(data)
        return
    else:
        try:
            if way == 2:
                core.serve(data)
            else:
                request = OpenExchange("sync", PEER, "n1", b"")
                core.stream_reply(request, data)
        except m.Malformed:
            assert picture(core) == before, "a malformed message changed something"
    live_on(core)


def live_on(core: GossipCore) -> None:
    """Run the node for a few seconds after the input, and check its bounds."""
    now = 0.1
    for _ in range(25):
        deadline = core.next_deadline()
        if deadline > 3.0:
            break
        now = max(now, deadline)
        core.tick(now)
        for effect in core.take():
            packet = getattr(effect, "data", b"")
            assert len(packet) <= core.context.config.packet_size, "a packet over its budget"
    config = core.context.config
    assert max(core.context.queue.lengths().values()) <= config.queue_limit
    assert len(core.context.members) <= MOST_MEMBERS
    assert len(core.rows.logs()) <= len(core.context.members) + config.unknown_limit + 2
    assert core.members()[0].incarnation >= 100, "somebody lowered this node's incarnation"
    core.stats()


def seeds() -> list[bytes]:
    """The initial corpus: one input per entry point and message type."""
    said: list[m.Message] = [
        m.Ping(1, "me"), m.PingReq(2, "n3", "10.0.0.3", 7946), m.Ack(3), m.Nack(4),
        m.Alive("n9", 5, "10.0.0.1", 7946, 5, b"meta", 20), m.Alive("me", 500, "10.0.0.2", 7946, 500, b""),
        m.Suspect("n1", 5, "n4"), m.Suspect("me", 2**62, "n1"), m.Dead("n1", 9, "n1"), m.Dead("n4", 9, "n2"),
        m.Record("n1", 5, 2, "t", "k", b"w", (1,)), m.Record("me", 900, 8, "t", "k", None),
        m.Applied("n1", "me", 100, 1), m.AskApplied("me", "n1", 5, 1), m.Pull("me", 100, 0),
        m.Delta("n1", 5, 0, 8, (m.DeltaRow(8, "t", "k", b"v"),)),
        m.TooBig("n1"), m.Who(), m.Sync((m.SyncEntry("n7", 5, 5, 0, 5, 8), m.SyncEntry("me", 1, 1, 2, 1, 1))),
        m.Want((m.SyncEntry("me", 5, 5, 0, 5, 8),), True),
    ]  # fmt: skip
    encoded = [m.encode(message) for message in said]
    packets = [m.pack(HEADER, [one]) for one in encoded] + [m.pack(HEADER, encoded)]
    streams = [m.pack(HEADER, [one], m.STREAM_FRAME) for one in encoded] + [m.pack(HEADER, encoded, m.STREAM_FRAME)]
    return (
        [b"\0" + sealer().seal(packet)[:-1] for packet in packets[:3]]
        + [b"\1" + packet for packet in packets]
        + [bytes((way,)) + stream for way in (2, 3) for stream in streams]
        + [b"\4" + bytes(17), b"\4\1" + bytes(40)]
    )


def main() -> None:
    if atheris is None:
        sys.exit("atheris is not installed: run make fuzz")
    folder = Path(next((argument for argument in sys.argv[1:] if not argument.startswith("-")), ".cache/fuzz"))
    folder.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(seeds()):
        (folder / f"seed{number}").write_bytes(seed)
    atheris.Setup(sys.argv, judge)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
