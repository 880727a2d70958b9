"""A task that has outlived its engine gets the stop signal that the engine would have sent."""

import signal

import pytest

from swarm_agent.worker.survivors import parse_signal


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("2", signal.SIGINT),
        ("INT", signal.SIGINT),
        ("sigquit", signal.SIGQUIT),
        ("SIGUSR1", signal.SIGUSR1),
        ("SIGRTMIN+3", signal.SIGRTMIN + 3),
        ("RTMAX-1", signal.SIGRTMAX - 1),
        ("", signal.SIGTERM),
        ("SIGNOTHING", signal.SIGTERM),
    ],
)
def test_each_form_of_the_engine_is_read(text, number):
    assert parse_signal(text) == number
