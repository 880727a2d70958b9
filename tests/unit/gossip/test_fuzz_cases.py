"""Runs the fuzzer's checks (tests/fuzz/gossip_packets.py) on its seeds, on mutations of them and on its findings."""

from __future__ import annotations

import random

import pytest

from swarm_agent.gossip.seal import Keyring, Refused, StreamSealer
from tests.fuzz.gossip_packets import judge, seeds

FOUND: list[bytes] = []
"""Inputs that once broke something. None so far."""


def test_every_message_type_on_every_transport_stays_within_limits() -> None:
    for data in [*seeds(), *FOUND]:
        judge(data)


@pytest.mark.parametrize("seed", range(4))
def test_mutated_messages_stay_within_limits(seed: int) -> None:
    rng = random.Random(seed)
    kinds = seeds()
    for _ in range(100):
        data = bytearray(rng.choice(kinds))
        for _ in range(rng.randrange(1, 6)):
            place = rng.randrange(1, len(data))
            if rng.random() < 0.7:
                data[place] = rng.randrange(256)
            else:
                data[place:place] = rng.randbytes(rng.randrange(1, 9))
        judge(bytes(data))


def test_empty_frames_do_not_accumulate() -> None:
    """Regression: a key holder could send any number of empty frames, and the receiver stored them all."""
    client = StreamSealer(Keyring(b"lab", [bytes(32)]), client=True)
    server = StreamSealer(Keyring(b"lab", [bytes(32)]), client=False)
    client.greet(server.hello)
    server.greet(client.hello)
    cipher = client._cipher
    assert cipher is not None
    with pytest.raises(Refused):
        server.open(cipher.encrypt(client._nonce(True, 0), b"", b"lab"))
    hello, server = server.hello, StreamSealer(Keyring(b"lab", [bytes(32)]), client=False)
    server.hello = hello  # the client's key depends on it
    server.greet(client.hello)
    for number in range(3):
        assert server.open(cipher.encrypt(client._nonce(True, number), b"\0", b"lab")) is None
    assert server._size == 3, "they count towards the limit"
