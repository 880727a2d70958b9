"""The sockets in a container's namespace decide when it gets traffic and when it may be stopped."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence

import pytest

from swarm_agent.worker.sockets import (
    QUIET,
    ROUTED_QUIET,
    Probe,
    Socket,
    busy,
    listening,
    until_drained,
    until_listening,
)

LISTEN, ESTABLISHED, SYN_RECEIVED, FIN_WAIT2, CLOSE_WAIT = 10, 1, 3, 5, 8
LONG = QUIET * 10
IDLE = Socket(ESTABLISHED, 80, False, received=LONG, sent=LONG)


def test_only_externally_reachable_ports_count_as_listening() -> None:
    found = [Socket(LISTEN, 80, False), Socket(LISTEN, 41000, True), Socket(ESTABLISHED, 443, False)]
    assert listening(found) == {80}


@pytest.mark.parametrize(
    ("connection", "under_way"),
    [
        (IDLE, False),
        (Socket(SYN_RECEIVED, 80, False), True),
        (Socket(ESTABLISHED, 80, False, unread=1, received=LONG, sent=LONG), True),
        (Socket(ESTABLISHED, 80, False, unsent=1, received=LONG, sent=LONG), True),
        (Socket(ESTABLISHED, 80, False, received=LONG, sent=2 * LONG), True),  # request not answered yet
        (Socket(CLOSE_WAIT, 80, False, received=LONG, sent=2 * LONG), True),  # the same, but half-closed
        (Socket(ESTABLISHED, 80, False, received=2 * LONG, sent=LONG), False),  # answered
        (Socket(ESTABLISHED, 80, False, received=0.01, sent=0.01), True),  # recent traffic
        (Socket(ESTABLISHED, 80, False, received=1, sent=1, new=True), True),  # slow client, no request yet
        (Socket(ESTABLISHED, 80, False, received=LONG, sent=LONG, new=True), False),  # connected in advance
        (Socket(FIN_WAIT2, 80, False, received=LONG, sent=2 * LONG), False),  # the server has closed its side
        (Socket(ESTABLISHED, 80, True, unread=1), False),  # loopback inside the container
        (Socket(ESTABLISHED, 5432, False, unread=1), False),  # an outgoing connection
        (Socket(LISTEN, 80, False, unread=3), False),
    ],
)
def test_a_connection_is_busy_while_an_answer_may_be_due(connection: Socket, under_way: bool) -> None:
    assert busy([connection], {80}) == ([connection] if under_way else [])


def test_on_a_routed_port_an_answer_may_pause_for_long() -> None:
    forgotten = Socket(ESTABLISHED, 80, False, received=ROUTED_QUIET, sent=ROUTED_QUIET)
    closed, elsewhere = (Socket(*one, False, received=LONG, sent=LONG) for one in ((CLOSE_WAIT, 80), (ESTABLISHED, 81)))
    assert busy([IDLE, forgotten, closed, elsewhere], {80, 81}, routed={80}) == [IDLE]


class Shown:
    """A fake probe that returns the given socket lists in order and then repeats the last."""

    def __init__(self, *looks: Sequence[Socket]) -> None:
        self.looks = list(looks)
        self.closed = False

    def sockets(self) -> Sequence[Socket]:
        return self.looks.pop(0) if len(self.looks) > 1 else self.looks[0]

    def close(self) -> None:
        self.closed = True


@pytest.fixture
def look_at(monkeypatch: pytest.MonkeyPatch) -> Callable[[Shown | None], None]:
    """Make `Probe.open` return the given fake probe."""
    return lambda shown: monkeypatch.setattr(Probe, "open", lambda pid: shown)


SERVER, ASKED = Socket(LISTEN, 80, False), Socket(ESTABLISHED, 80, False, unread=5)


async def test_draining_ends_after_two_consecutive_idle_checks(
    look_at: Callable[[Shown | None], None],
) -> None:
    shown = Shown([SERVER, ASKED], [SERVER], [SERVER, ASKED], [SERVER, IDLE], [SERVER, IDLE], [SERVER, ASKED])
    look_at(shown)
    assert await until_drained(7, 60)
    assert len(shown.looks) == 1 and shown.closed


async def test_a_connection_whose_first_packet_comes_late_is_seen(look_at: Callable[[Shown | None], None]) -> None:
    class Late(Shown):
        """A client's packet arrives 0.1 s after the first check. The server answers it after the next check."""

        began = 0.0

        def sockets(self) -> Sequence[Socket]:
            self.began = self.began or time.monotonic()
            late = time.monotonic() - self.began > 0.1
            return self.looks.pop() if late and self.looks else [SERVER]

    shown = Late([SERVER, ASKED])
    look_at(shown)
    assert await until_drained(7, 60)
    assert not shown.looks


async def test_a_server_that_closed_its_listener_still_has_its_connections(
    look_at: Callable[[Shown | None], None],
) -> None:
    shown = Shown([SERVER, ASKED], [ASKED], [], [])
    look_at(shown)
    assert await until_drained(7, 60)
    assert len(shown.looks) == 1


async def test_draining_and_waiting_for_a_listener_are_bounded(look_at: Callable[[Shown | None], None]) -> None:
    look_at(Shown([SERVER, ASKED]))
    assert not await until_drained(7, 0.01)
    look_at(Shown([SERVER]))
    assert not await until_listening(7, {443}, 0.01)


async def test_one_listening_port_is_enough(look_at: Callable[[Shown | None], None]) -> None:
    shown = Shown([], [Socket(LISTEN, 9, False)], [SERVER], [])
    look_at(shown)
    assert await until_listening(7, {80, 443}, 60)
    assert len(shown.looks) == 1


async def test_there_is_no_wait_if_the_sockets_cannot_be_inspected(look_at: Callable[[Shown | None], None]) -> None:
    assert await until_drained(0, 60)
    assert await until_listening(os.getpid(), {80}, 60)  # it shares our own network namespace
    look_at(None)
    assert await until_drained(7, 60)


PROGRAM = """
import socket, sys
server = socket.create_server(("::", 80), family=socket.AF_INET6, dualstack_ipv6=True)
inner = socket.create_server(("127.0.0.1", 81))
client = socket.create_connection(("10.1.2.3", 80))
accepted, _ = server.accept()
print("ready", flush=True)
for line in sys.stdin:
    exec(line)
    print("done", flush=True)
"""


@pytest.fixture
def program() -> Iterator[subprocess.Popen[str]]:
    """A server with one connection, in a network namespace of its own."""
    inside = "ip link set lo up && ip address add 10.1.2.3/32 dev lo && exec " + sys.executable + ' -c "$0"'
    process = subprocess.Popen(
        ["unshare", "--net", "sh", "-c", inside, PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    try:
        assert process.stdout is not None and process.stdout.readline() == "ready\n"
        yield process
    finally:
        process.kill()
        process.wait()


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
async def test_the_kernel_shows_a_containers_sockets(program: subprocess.Popen[str]) -> None:
    def do(line: str) -> None:
        assert program.stdin and program.stdout
        program.stdin.write(line + "\n")
        program.stdin.flush()
        assert program.stdout.readline() == "done\n"

    own = os.stat("/proc/self/ns/net").st_ino
    probe = Probe.open(program.pid)
    assert probe is not None
    assert os.stat("/proc/thread-self/ns/net").st_ino == own
    try:
        assert listening(probe.sockets()) == {80}
        assert [one.new for one in probe.sockets() if one.port == 80 and one.state == ESTABLISHED] == [True]
        do("client.send(b'question')")
        [asked] = [one for one in probe.sockets() if one.port == 80 and one.unread]
        assert asked.unread == 8 and busy(probe.sockets(), {80})
        assert not asked.new
        do("accepted.recv(100)")
        assert busy(probe.sockets(), {80})
        do("accepted.send(b'answer'); client.recv(100)")
        assert await until_drained(program.pid, 60)
        do("client.close(); accepted.close(); server.close()")
        assert listening(probe.sockets()) == set()
        assert [one.state for one in probe.sockets() if one.port == 80] == []
    finally:
        probe.close()
