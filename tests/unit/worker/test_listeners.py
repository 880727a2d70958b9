"""A wrong address fails a start early, and a slow start does not."""

import contextlib
import socket

import pytest

from swarm_agent.model.objects import StartRecord
from swarm_agent.worker.listeners import ListenerWatch
from swarm_agent.worker.sockets import Probe, Socket

QUICK = StartRecord(seconds=1)


def start(spans, usual=QUICK):
    """Return the second of the failure, or else the record. `spans`: the seconds in which each address listens."""
    watch = ListenerWatch()
    for second in range(180):
        present = [address.split(":") for address, span in spans.items() if second in span] + [("127.0.0.11", "5353")]
        sockets = [Socket(10, int(port), host.startswith("127."), address=host) for host, port in present]
        if watch.judge(sockets, {8000}, usual, second):
            return second
    return watch.record


@pytest.mark.parametrize("address", ["127.0.0.1:8000", "127.0.0.1:5000", "0.0.0.0:3000"])
def test_a_new_wrong_address_fails(address):
    assert start({address: range(2, 180)}) == 12


@pytest.mark.parametrize("first", [{}, {"127.0.0.1:8000": range(8)}, {"0.0.0.0:40123": range(180)}])
def test_a_late_server_passes(first):
    assert start(first | {"0.0.0.0:8000": range(30, 180)}).seconds == 30


@pytest.mark.parametrize("address", ["127.0.0.1:8000", "0.0.0.0:9090"])
def test_what_the_last_start_opened_first_may_stay_alone_for_long(address):
    usual = start({address: range(1), "0.0.0.0:8000": range(2, 180)})
    assert start({address: range(90), "0.0.0.0:8000": range(90, 180)}, usual) == StartRecord(90, [address])


def test_a_slow_program_may_get_a_new_port():
    spans = {"0.0.0.0:9090": range(180), "0.0.0.0:8000": range(40, 180)}
    assert start(spans, StartRecord(seconds=30)).seconds == 40


def test_the_error_has_the_kernels_address_and_the_label():
    with socket.create_server(("127.0.0.1", 0)) as server, contextlib.closing(Probe()) as probe:
        port, watch = server.getsockname()[1], ListenerWatch()
        own = [found for found in probe.servers() if found.port == port]
    assert not watch.judge(own, {port}, QUICK, 0)
    fault = watch.judge(own, {port}, QUICK, 10)
    assert all(text in fault for text in (f"127.0.0.1:{port}", f"0.0.0.0:{port}", "swarm.task.start_within"))
