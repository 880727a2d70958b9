"""A command's output waits in a file for a slow reader."""

import threading

import pytest

from swarm_cli.project import spool
from swarm_client.api.errors import ClientError

FRAMES = [(1 + number % 2, bytes([number]) * number) for number in range(1, 50)]


def test_all_output_is_taken_while_the_reader_waits():
    taken = threading.Event()

    def produce():
        yield from FRAMES
        taken.set()

    frames = spool.spooled(produce())
    first = next(frames)
    assert taken.wait(30)
    assert [first, *frames] == FRAMES


def test_a_reused_file_keeps_the_frames_and_the_error_comes_last(monkeypatch):
    def produce():
        yield from FRAMES
        raise ClientError("lost")

    monkeypatch.setattr(spool, "MOST_FRAMES", 3)
    frames = spool.spooled(produce())
    assert [next(frames) for _frame in FRAMES] == FRAMES
    with pytest.raises(ClientError):
        next(frames)
